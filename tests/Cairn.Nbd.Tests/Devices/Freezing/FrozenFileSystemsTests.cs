using System.Diagnostics;
using Cairn.Nbd.Devices.Freezing;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Nbd.Tests.Devices.Freezing;

/// <summary>A real file system pauses, and goes on whatever happens.</summary>
public sealed class FrozenFileSystemsTests : IDisposable
{
    private readonly DirectoryInfo _folder;
    private readonly FakeTimeProvider _time = new();

    public FrozenFileSystemsTests()
    {
        Assert.SkipUnless(Environment.UserName == "root" && File.Exists("/dev/loop-control"), "needs root and loop devices");
        _folder = Directory.CreateTempSubdirectory("cairn-freeze-");
        Directory.CreateDirectory(Mount);
        using (FileStream image = File.Create(Path.Combine(_folder.FullName, "image")))
        {
            image.SetLength(8 << 20);
        }

        Run("mkfs.ext4", "-q", Path.Combine(_folder.FullName, "image"));
        Run("mount", "-o", "loop", Path.Combine(_folder.FullName, "image"), Mount);
    }

    private string Mount => Path.Combine(_folder.FullName, "mounted");

    private string Record => Path.Combine(_folder.FullName, "record");

    [Fact]
    public async Task It_goes_on_when_its_time_is_over_and_then_says_so()
    {
        using FrozenFileSystems frozen = FrozenFileSystems.Freeze([Mount], Record, _time);
        using Process writing = StartBlockedWrite();
        Assert.Throws<IOException>(() => FrozenFileSystems.Freeze([Mount], Record + "2", _time)); // It does pause.
        Assert.False(writing.HasExited);
        _time.Advance(TimeSpan.FromSeconds(10));
        await writing.WaitForExitAsync().WaitAsync(Hang.Limit);
        Assert.Equal(0, writing.ExitCode);
        Assert.False(frozen.Thaw());
        Assert.False(File.Exists(Record));
    }

    [Fact]
    public async Task Who_thaws_in_time_is_told_that_all_was_still()
    {
        FrozenFileSystems frozen = FrozenFileSystems.Freeze([Mount], Record, _time);
        Assert.True(frozen.Thaw());
        frozen.Dispose();
        await Task.Run(Write).WaitAsync(Hang.Limit);
    }

    [Fact]
    public async Task After_a_crash_the_next_process_has_it_go_on()
    {
        _ = FrozenFileSystems.Freeze([Mount], Record, _time);
        using Process writing = StartBlockedWrite();
        FrozenFileSystems.Recover(Record);
        await writing.WaitForExitAsync().WaitAsync(Hang.Limit);
        Assert.Equal(0, writing.ExitCode);
        Assert.False(File.Exists(Record));
        FrozenFileSystems.Recover(Record);
    }

    public void Dispose()
    {
        Run("umount", Mount);
        _folder.Delete(recursive: true);
    }

    private void Write() => File.WriteAllText(Path.Combine(Mount, "file"), "x");

    /// <summary>Returns when the writer is in uninterruptible sleep. Fails if the write completes instead.</summary>
    private Process StartBlockedWrite()
    {
        Process writer = Process.Start(
            new ProcessStartInfo("/bin/sh", ["-c", "echo started; echo x >\"$0/file\"", Mount]) { RedirectStandardOutput = true })!;
        writer.StandardOutput.ReadLine();
        Assert.True(SpinWait.SpinUntil(
            () => writer.HasExited || File.ReadAllText($"/proc/{writer.Id}/stat").Contains(") D ", StringComparison.Ordinal), Hang.Limit));
        Assert.False(writer.HasExited);
        return writer;
    }

    private static void Run(string program, params string[] arguments)
    {
        using Process process = Process.Start(program, arguments);
        process.WaitForExit();
        Assert.Equal(0, process.ExitCode);
    }
}
