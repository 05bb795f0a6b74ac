using System.Formats.Tar;
using System.IO.Compression;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Rescue;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.Tests;

/// <summary>
/// Opens data directories that the executable of release 0.1 wrote. Each comes with the output of
/// <c>cairn mon backup</c> from just before its monitor was killed. The archive must never be recreated with a later
/// release.
/// </summary>
public sealed class GoldenDirectoryTests : IDisposable
{
    private readonly DirectoryInfo _root = Directory.CreateTempSubdirectory("cairn-golden-");

    public GoldenDirectoryTests()
    {
        using FileStream archive = File.OpenRead(
            Path.Combine(AppContext.BaseDirectory, "Golden", "monitors-0.1.tar.gz")
        );
        using GZipStream tar = new(archive, CompressionMode.Decompress);
        TarFile.ExtractToDirectory(tar, _root.FullName, overwriteFiles: false);
    }

    public void Dispose() => _root.Delete(recursive: true);

    [Theory]
    [InlineData("new", 18u)]
    [InlineData("rebuilt", 15u)]
    [InlineData("provisional", 3u)]
    public async Task A_directory_replays_to_the_state_that_its_monitor_had(string name, uint firstLevel)
    {
        List<MonitorState> states = await ReplayAsync(name);

        byte[] backup = await File.ReadAllBytesAsync(Path.Combine(_root.FullName, name, "backup"));
        Assert.Equal(firstLevel, states[0].ActiveFeatureLevel);
        Assert.Contains(states, state =>
            SkipHeader(BackupFile.Encode(state, default)).SequenceEqual(SkipHeader(backup))
        );
    }

    [Fact]
    public async Task A_directory_of_an_older_feature_level_is_refused_and_left_unchanged()
    {
        Dictionary<string, byte[]> before = ReadFiles("level17");

        Exception failure = await Assert.ThrowsAnyAsync<Exception>(() => ReplayAsync("level17"));

        var refusal = Assert.IsType<UnsupportedFeatureLevelException>(failure.GetBaseException());
        ErrorAssert.Is(ErrorCode.NotSupported, refusal, "level 17", "older than 0.1");
        Dictionary<string, byte[]> after = ReadFiles("level17");
        Assert.Equal(before.Keys.Order(), after.Keys.Order());
        Assert.All(before.Keys, file => Assert.True(before[file].AsSpan().SequenceEqual(after[file]), file));
    }

    private static ReadOnlySpan<byte> SkipHeader(ReadOnlySpan<byte> backup) => backup[backup.IndexOf((byte)'\n')..];

    private Dictionary<string, byte[]> ReadFiles(string name) =>
        Directory
            .GetFiles(Path.Combine(_root.FullName, name), "*", SearchOption.AllDirectories)
            .ToDictionary(static file => file, File.ReadAllBytes);

    private async Task<List<MonitorState>> ReplayAsync(string name)
    {
        string directory = Path.Combine(_root.FullName, name);
        List<MonitorState> states = [];
        DirectoryInfo snapshots = new(MonitorStateMachine.GetSnapshotDirectory(directory));
        await using MonitorStateMachine machine = new(snapshots, applied => states.Add(applied.State), static _ => { });
        await machine.RestoreAsync(CancellationToken.None);
        await using DurableRaftLog log = await DurableRaftLog.OpenAsync(directory, machine, CancellationToken.None);
        await log.CommitAsync(log.LastEntryIndex);
        await machine.WaitForApplyAsync(log, log.LastEntryIndex, CancellationToken.None);
        return states;
    }
}
