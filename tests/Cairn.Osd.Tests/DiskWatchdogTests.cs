namespace Cairn.Osd.Tests;

public sealed class DiskWatchdogTests
{
    [Fact]
    public void A_disk_is_hung_if_no_pending_write_completes_within_the_timeout()
    {
        var disk = new DiskWatchdog(3);
        Assert.Equal(4, CountTicksUntilHung(disk, durable: 0));
        Assert.False(disk.IsHung(8, hasPending: true, isLocked: false)); // A slow disk is not hung.
        Assert.False(disk.IsHung(8, hasPending: false, isLocked: false));
        Assert.Equal(4, CountTicksUntilHung(disk, durable: 8));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)] // The transaction that hangs under the lock was the first to arrive.
    public void The_timeout_is_ten_times_as_long_while_the_store_is_locked(bool hasPending) =>
        Assert.Equal(31, CountTicksUntilHung(new DiskWatchdog(3), durable: 0, hasPending, isLocked: true));

    private static int CountTicksUntilHung(DiskWatchdog disk, ulong durable, bool hasPending = true, bool isLocked = false) =>
        Enumerable.Range(1, 100).First(_ => disk.IsHung(durable, hasPending, isLocked));
}
