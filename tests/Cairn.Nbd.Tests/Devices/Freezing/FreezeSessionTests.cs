using System.Diagnostics;
using Cairn.Nbd.Devices.Freezing;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Nbd.Tests.Devices.Freezing;

/// <summary>Freezes a real file system and verifies that it is always thawed.</summary>
public sealed class FreezeSessionTests : IDisposable
{
    private readonly DirectoryInfo _directory;
    private readonly FakeTimeProvider _time = new();

    public FreezeSessionTests()
    {
        Assert.SkipUnless(
            Environment.UserName == "root" && File.Exists("/dev/loop-control"),
            "requires root and loop devices"
        );
        _directory = Directory.CreateTempSubdirectory("cairn-freeze-");
        Directory.CreateDirectory(Mount);
        using (FileStream image = File.Create(Path.Combine(_directory.FullName, "image")))
        {
            image.SetLength(8 << 20);
        }

        Run("mkfs.ext4", "-q", Path.Combine(_directory.FullName, "image"));
        Run("mount", "-o", "loop", Path.Combine(_directory.FullName, "image"), Mount);
    }

    private string Mount => Path.Combine(_directory.FullName, "mounted");

    private string Record => Path.Combine(_directory.FullName, "record");

    [Fact]
    public async Task A_file_system_is_thawed_after_the_timeout_and_this_is_reported()
    {
        using FreezeSession frozen = FreezeSession.Freeze([Mount], Record, _time);
        using Process writing = StartBlockedWrite();

        // This shows that it is frozen.
        Assert.Throws<IOException>(() => FreezeSession.Freeze([Mount], Record + "2", _time));
        Assert.False(writing.HasExited);
        _time.Advance(TimeSpan.FromSeconds(10));
        await writing.WaitForExitAsync().WaitAsync(Hang.Limit);
        Assert.Equal(0, writing.ExitCode);
        Assert.False(frozen.Thaw());
        Assert.False(File.Exists(Record));
    }

    [Fact]
    public async Task Thawing_in_time_reports_that_the_file_system_stayed_frozen()
    {
        FreezeSession frozen = FreezeSession.Freeze([Mount], Record, _time);
        Assert.True(frozen.Thaw());
        frozen.Dispose();
        await Task.Run(Write).WaitAsync(Hang.Limit);
    }

    [Fact]
    public async Task After_a_crash_the_next_process_thaws_the_file_system()
    {
        _ = FreezeSession.Freeze([Mount], Record, _time);
        using Process writing = StartBlockedWrite();
        FreezeSession.ThawAfterCrash(Record);
        await writing.WaitForExitAsync().WaitAsync(Hang.Limit);
        Assert.Equal(0, writing.ExitCode);
        Assert.False(File.Exists(Record));
        FreezeSession.ThawAfterCrash(Record);
    }

    public void Dispose()
    {
        Run("umount", Mount);
        _directory.Delete(recursive: true);
    }

    private void Write() => File.WriteAllText(Path.Combine(Mount, "file"), "x");

    /// <summary>Returns when the writer is in uninterruptible sleep. Fails if the write completes instead.</summary>
    private Process StartBlockedWrite()
    {
        Process writer = Process.Start(
            new ProcessStartInfo("/bin/sh", ["-c", "echo started; echo x >\"$0/file\"", Mount])
            {
                RedirectStandardOutput = true,
            }
        )!;
        writer.StandardOutput.ReadLine();
        Assert.True(
            SpinWait.SpinUntil(
                () =>
                    writer.HasExited
                    || File.ReadAllText($"/proc/{writer.Id}/stat").Contains(") D ", StringComparison.Ordinal),
                Hang.Limit
            )
        );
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
