using Cairn.Common;
using Cairn.Daemons;
using Cairn.Maps.Records;

namespace Cairn.Monitor.Tests;

public sealed class CrashReporterTests : IDisposable
{
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-crash-");

    public void Dispose() => _directory.Delete(recursive: true);

    [Fact]
    public async Task An_unhandled_exception_is_reported_once_with_its_stack_trace()
    {
        using (CrashReporter crashing = StartDaemon())
        {
            try
            {
                throw new InvalidOperationException("two and two are five");
            }
            catch (InvalidOperationException bug)
            {
                crashing.Write(bug);
            }
        }

        using CrashReporter next = StartDaemon();
        CrashReport report = Assert.Single(await SendAsync(next));
        Assert.Equal(
            ("osd.3", "InvalidOperationException: two and two are five", 1u),
            (report.Daemon, report.Reason, report.CrashCount)
        );
        Assert.Contains(
            nameof(An_unhandled_exception_is_reported_once_with_its_stack_trace),
            report.Stack,
            StringComparison.Ordinal
        );
        Assert.Empty(await SendAsync(next));
    }

    [Fact]
    public async Task Unclean_exits_are_detected_and_counted_at_the_next_start()
    {
        using CrashReporter killed = StartDaemon();
        using CrashReporter killedToo = StartDaemon();
        using CrashReporter next = StartDaemon();
        CrashReport report = Assert.Single(await SendAsync(next));
        Assert.Contains("exited unexpectedly", report.Reason, StringComparison.Ordinal);
        Assert.Equal(2u, report.CrashCount);
    }

    [Fact]
    public async Task An_exception_at_startup_is_reported_even_if_the_next_run_was_killed()
    {
        using (CrashReporter crashing = StartDaemon())
        {
            crashing.Write(new InvalidOperationException("at the start"));
        }

        using CrashReporter killed = StartDaemon();
        using CrashReporter next = StartDaemon();
        CrashReport report = Assert.Single(await SendAsync(next));
        Assert.Equal(("InvalidOperationException: at the start", 2u), (report.Reason, report.CrashCount));
    }

    [Fact]
    public async Task Neither_a_clean_exit_nor_a_host_reboot_produces_a_report()
    {
        StartDaemon().Dispose();
        using CrashReporter lostPower = StartDaemon();
        string marker = Path.Combine(_directory.FullName, "running");
        await File.WriteAllLinesAsync(marker, [$"{Guid.NewGuid()}", .. (await File.ReadAllLinesAsync(marker))[1..]]);
        using CrashReporter next = StartDaemon();
        Assert.Empty(await SendAsync(next));
    }

    /// <summary>A full disk or a power failure can leave a truncated report.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(20)]
    public async Task A_truncated_report_does_not_hide_later_reports(int bytes)
    {
        using (CrashReporter crashing = StartDaemon())
        {
            crashing.Write(new InvalidOperationException("first"));
        }

        string path = Path.Combine(_directory.FullName, "crash");
        await File.WriteAllBytesAsync(path, (await File.ReadAllBytesAsync(path))[..bytes]);
        using (CrashReporter crashing = StartDaemon())
        {
            Assert.Empty(await SendAsync(crashing));
            crashing.Write(new InvalidOperationException("second"));
        }

        using CrashReporter next = StartDaemon();
        Assert.Equal("InvalidOperationException: second", Assert.Single(await SendAsync(next)).Reason);
    }

    private CrashReporter StartDaemon() =>
        CrashReporter.Start(_directory.FullName, EntityName.Osd(3), TimeProvider.System);

    private static async Task<List<CrashReport>> SendAsync(CrashReporter keeper)
    {
        List<CrashReport> sent = [];
        await keeper.SendAsync(
            (report, _) =>
            {
                sent.Add(report);
                return Task.CompletedTask;
            },
            TestContext.Current.CancellationToken
        );
        return sent;
    }
}
