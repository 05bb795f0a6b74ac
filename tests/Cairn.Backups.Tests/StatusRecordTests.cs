namespace Cairn.Backups.Tests;

public sealed class StatusRecordTests
{
    [Theory]
    [InlineData("FF")] // This is a truncated tag.
    [InlineData("08FFFFFFFFFFFFFFFF7F")] // The time of the last success is beyond the last date.
    public void An_invalid_status_counts_as_that_of_a_job_that_has_never_run(string hex)
    {
        Dictionary<string, byte[]> records = new() { ["job"] = Convert.FromHexString(hex) };

        Assert.Equal(0, BackupScheduler.ParseStatus(records, "job").SuccessUnixMs);
    }
}
