using Cairn.Linux;
using Cairn.Provisioning;
using Cairn.Provisioning.Monitors;
using Cairn.Setup;

namespace Cairn.Admin.Tests.Provisioning;

/// <summary>Tests the lock, the observation of files that a daemon owns, and the programs that a command runs.</summary>
public sealed class HostFileTests : IDisposable
{
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-setup-");
    private readonly List<string> _notices = [];

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    public void Dispose() => _directory.Delete(recursive: true);

    [Fact]
    public async Task The_lock_is_private_and_inherited_and_a_command_that_waits_for_it_says_so()
    {
        await File.WriteAllTextAsync(GetPath(".lock"), "", Token);
        await using ContainerHost host = CreateHost();

        Task<IDisposable> waiting;
        using (await host.LockAsync(Token))
        {
            Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(GetPath(".lock")));
            Assert.Contains(GetPath(".lock"), await Tool.RunAsync(["ls", "-l", "/proc/self/fd/"], Token));
            waiting = host.LockAsync(Token);
            Assert.Contains("waiting for another command", Assert.Single(_notices));
        }

        (await waiting).Dispose();
    }

    [Fact]
    public async Task Only_a_small_regular_file_counts_as_the_cluster_ID_of_a_monitor()
    {
        Guid fsid = Guid.NewGuid();
        await File.WriteAllTextAsync(GetPath("cairn.conf"), $"[global]\nfsid = {fsid}\n", Token);
        foreach (string name in new[] { "regular", "large", "link", "fifo" })
        {
            _directory.CreateSubdirectory($"mon.{name}");
        }

        await File.WriteAllTextAsync(GetPath("mon.regular/fsid"), $"{fsid}\n", Token);
        await File.WriteAllTextAsync(GetPath("mon.large/fsid"), $"{fsid}".PadRight(4096), Token);
        File.CreateSymbolicLink(GetPath("mon.link/fsid"), GetPath("mon.regular/fsid"));
        await Tool.RunAsync(["mkfifo", GetPath("mon.fifo/fsid")], Token);
        await using ContainerHost host = CreateHost();

        HostState state = await host.ObserveAsync(new PrepareMonitor("a", IsNewCluster: false), Token);

        MonitorData complete = Assert.Single(state.MonitorDirectories, static monitor => monitor.Fsid is not null);
        Assert.Equal(("regular", fsid), (complete.Name, complete.Fsid));
    }

    [Fact]
    public async Task Cancellation_also_kills_the_children_of_a_program()
    {
        string fifo = GetPath("fifo");
        await Tool.RunAsync(["mkfifo", fifo], Token);
        using CancellationTokenSource cancellation = new();
        string[] command = ["sh", "-c", "(sleep 60; echo survived) >\"$0\" & wait", fifo];
        Task running = Tool.RunAsync(command, cancellation.Token);

        // The FIFO opens when the child has started, and ends when it has exited.
        using StreamReader reader = new(fifo);
        await cancellation.CancelAsync();

        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => running);
        Assert.Empty(await reader.ReadToEndAsync(Token));
    }

    private string GetPath(string name) => Path.Combine(_directory.FullName, name);

    private ContainerHost CreateHost() =>
        new(GetPath("cairn.conf"), _directory.FullName, new SetupOptions(_notices.Add, _notices.Add));
}
