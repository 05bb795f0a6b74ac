using Cairn.Volumes.Writing;
using CsCheck;

namespace Cairn.Volumes.Tests.Writing;

public sealed class RateLimiterTests
{
    /// <summary>
    /// For any arrival pattern, no interval admits more than the limit plus a burst. A client that is always busy gets
    /// the full rate.
    /// </summary>
    [Fact]
    public void No_interval_exceeds_the_limits() =>
        Gen.Select(
                Gen.Long[0, 2000],
                Gen.Long[0, 1 << 20],
                Gen.Select(Gen.Int[0, 30], Gen.Long[0, 64 << 10]).Array[1, 200]
            )
            .Sample(
                (operations, bytes, asked) =>
                {
                    RateLimiter limit = new(new VolumeLimits(operations, bytes));
                    TimeSpan now = TimeSpan.Zero;
                    List<(double Seconds, long Bytes)> passed = [];
                    foreach ((int pauseMs, long size) in asked)
                    {
                        now += TimeSpan.FromMilliseconds(pauseMs);
                        TimeSpan delay = limit.AcquireOrGetDelay(now, size);
                        while (delay > TimeSpan.Zero)
                        {
                            now += delay;
                            delay = limit.AcquireOrGetDelay(now, size);
                        }

                        passed.Add((now.TotalSeconds, size));
                    }

                    for (int from = 0; from < passed.Count; from++)
                    {
                        double span = passed[^1].Seconds - passed[from].Seconds + 0.1001;
                        long between = passed[from..^1].Sum(static p => p.Bytes);
                        Assert.True(operations == 0 || passed.Count - 1 - from <= span * operations);
                        Assert.True(bytes == 0 || between <= span * bytes);
                    }
                }
            );

    [Fact]
    public void A_client_that_is_always_busy_gets_the_full_rate()
    {
        RateLimiter limit = new(new VolumeLimits(100, 0));
        TimeSpan now = TimeSpan.Zero;
        int passed = 0;
        while (now < TimeSpan.FromSeconds(10))
        {
            TimeSpan delay = limit.AcquireOrGetDelay(now, 4096);
            now += delay;
            passed += delay == TimeSpan.Zero ? 1 : 0;
        }

        Assert.InRange(passed, 1000, 1011);
    }
}
