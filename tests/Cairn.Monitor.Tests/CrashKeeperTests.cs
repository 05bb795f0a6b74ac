using Cairn.Common;
using Cairn.Daemons;
using Cairn.Maps.Records;

namespace Cairn.Monitor.Tests;

public sealed class CrashKeeperTests : IDisposable
{
    private readonly DirectoryInfo _folder = Directory.CreateTempSubdirectory("cairn-crash-");

    public void Dispose() => _folder.Delete(recursive: true);

    [Fact]
    public async Task A_bug_is_told_once_with_its_stack()
    {
        using (CrashKeeper crashing = Begin())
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

        using CrashKeeper next = Begin();
        CrashReport report = Assert.Single(await SendAsync(next));
        Assert.Equal(("osd.3", "InvalidOperationException: two and two are five", 1u), (report.Daemon, report.Reason, report.Times));
        Assert.Contains(nameof(A_bug_is_told_once_with_its_stack), report.Stack, StringComparison.Ordinal);
        Assert.Empty(await SendAsync(next));
    }

    [Fact]
    public async Task Who_did_not_come_to_its_end_is_found_out_at_the_next_start_and_counted()
    {
        using CrashKeeper killed = Begin();
        using CrashKeeper killedToo = Begin();
        using CrashKeeper next = Begin();
        CrashReport report = Assert.Single(await SendAsync(next));
        Assert.Contains("ended without a word", report.Reason, StringComparison.Ordinal);
        Assert.Equal(2u, report.Times);
    }

    [Fact]
    public async Task A_bug_at_the_start_is_told_although_the_next_run_was_killed()
    {
        using (CrashKeeper crashing = Begin())
        {
            crashing.Write(new InvalidOperationException("at the start"));
        }

        using CrashKeeper killed = Begin();
        using CrashKeeper next = Begin();
        CrashReport report = Assert.Single(await SendAsync(next));
        Assert.Equal(("InvalidOperationException: at the start", 2u), (report.Reason, report.Times));
    }

    [Fact]
    public async Task Who_comes_to_its_end_has_nothing_to_tell_nor_has_one_whose_host_went_down()
    {
        Begin().Dispose();
        using CrashKeeper lostPower = Begin();
        string mark = Path.Combine(_folder.FullName, "running");
        await File.WriteAllLinesAsync(mark, [$"{Guid.NewGuid()}", .. (await File.ReadAllLinesAsync(mark))[1..]]);
        using CrashKeeper next = Begin();
        Assert.Empty(await SendAsync(next));
    }

    /// <summary>As a full disk leaves it, or one that lost power.</summary>
    [Theory]
    [InlineData(0)]
    [InlineData(20)]
    public async Task A_report_that_was_cut_off_hides_none_that_comes_later(int bytes)
    {
        using (CrashKeeper crashing = Begin())
        {
            crashing.Write(new InvalidOperationException("first"));
        }

        string path = Path.Combine(_folder.FullName, "crash");
        await File.WriteAllBytesAsync(path, (await File.ReadAllBytesAsync(path))[..bytes]);
        using (CrashKeeper crashing = Begin())
        {
            Assert.Empty(await SendAsync(crashing));
            crashing.Write(new InvalidOperationException("second"));
        }

        using CrashKeeper next = Begin();
        Assert.Equal("InvalidOperationException: second", Assert.Single(await SendAsync(next)).Reason);
    }

    private CrashKeeper Begin() => CrashKeeper.Begin(_folder.FullName, EntityName.Osd(3), TimeProvider.System);

    private static async Task<List<CrashReport>> SendAsync(CrashKeeper keeper)
    {
        List<CrashReport> told = [];
        await keeper.SendAsync(
            (report, _) =>
            {
                told.Add(report);
                return Task.CompletedTask;
            },
            TestContext.Current.CancellationToken);
        return told;
    }
}
