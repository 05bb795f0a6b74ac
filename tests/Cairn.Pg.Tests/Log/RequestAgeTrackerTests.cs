using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Tests.Log;

public sealed class RequestAgeTrackerTests
{
    /// <summary>
    /// For any sequence of writes, trims and exchanges between replicas, a dropped request never looks older than it
    /// is, nor much younger.
    /// </summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void Dropped_requests_look_slightly_younger_than_they_are(int seed)
    {
        var random = new Random(seed);
        var madeAtMs = new List<long> { 0 };
        long nowMs = 1_000_000;
        long offsetMs = 0;
        RequestAgeTracker times = CreateTracker(nowMs);
        for (int version = 1; version <= 20_000; version++)
        {
            nowMs += random.Next(100) == 0 ? random.Next(60_000) : random.Next(20);
            if (random.Next(2_000) == 0)
            {
                IReadOnlyList<RequestAge> reported = times.ListAges();
                offsetMs = random.Next(1_000_000); // Another replica with a different clock adopts the log.
                times = CreateTracker(nowMs + offsetMs);
                times.Merge(new LogSegment(Eversion.Zero, Eversion.Zero, [], []) { Ages = reported });
            }

            times.Now = new PgTime(nowMs + offsetMs, 0);
            times.Record((ulong)version);
            madeAtMs.Add(nowMs);
            if (version > 3_000 && version % 100 == 0)
            {
                times.Trim((ulong)version - 3_000);
                long ageMs = nowMs - madeAtMs[version - 3_000];
                Assert.False(times.CanDetectDupsWithin(ageMs));
                Assert.True(times.CanDetectDupsWithin((ageMs / 2) - 200), $"{ageMs} ms");
            }
        }
    }

    [Fact]
    public void Rolled_back_versions_do_not_affect_later_requests_that_reuse_their_numbers()
    {
        RequestAgeTracker times = CreateTracker(0);
        times.Record(10);
        times.RewindTo(8);
        times.Now = new PgTime(60_000, 0);
        times.Record(10);
        times.Trim(9);
        Assert.False(times.CanDetectDupsWithin(1_000));
    }

    private static RequestAgeTracker CreateTracker(long nowMs) => new() { Now = new PgTime(nowMs, 0) };
}
