using Cairn.S3.Limits;

namespace Cairn.S3.Tests.Limits;

public sealed class TrimScheduleTests
{
    private const long Mebibyte = 1 << 20;

    [Theory]
    [InlineData(256, 230, false)]
    [InlineData(256, 250, true)]
    [InlineData(1024, 400, false)]
    public void A_gateway_pauses_only_near_its_memory_target(int maxRequests, long residentMebibytes, bool isDue) =>
        Assert.Equal(isDue, new TrimSchedule(maxRequests).IsDue(residentMebibytes * Mebibyte, nowMs: 0));

    [Theory]
    [InlineData(300, 1100, false)]
    [InlineData(270, 9000, false)]
    [InlineData(300, 1250, true)]
    public void Memory_that_is_in_use_does_not_make_it_pause_all_the_time(
        long residentMebibytes,
        long nowMs,
        bool isDue
    )
    {
        TrimSchedule schedule = new(maxRequests: 256);
        schedule.OnTrimmed(260 * Mebibyte, startedMs: 1000, endedMs: 1050);

        Assert.Equal(isDue, schedule.IsDue(residentMebibytes * Mebibyte, nowMs));
    }
}
