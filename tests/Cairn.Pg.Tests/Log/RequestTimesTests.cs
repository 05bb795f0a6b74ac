using Cairn.Objects;
using Cairn.Pg.Log;

namespace Cairn.Pg.Tests.Log;

public sealed class RequestTimesTests
{
    /// <summary>
    /// For any course of writes, trims and talks among copies: what was forgotten never looks older than it is, nor much younger.
    /// </summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void Forgotten_requests_look_a_little_younger_than_they_are(int seed)
    {
        var random = new Random(seed);
        var madeAtMs = new List<long> { 0 };
        long nowMs = 1_000_000;
        long offsetMs = 0;
        RequestTimes times = At(nowMs);
        for (int version = 1; version <= 20_000; version++)
        {
            nowMs += random.Next(100) == 0 ? random.Next(60_000) : random.Next(20);
            if (random.Next(2_000) == 0)
            {
                IReadOnlyList<RequestAge> told = times.List();
                offsetMs = random.Next(1_000_000); // Another copy takes the log over, whose clock shows something else.
                times = At(nowMs + offsetMs);
                times.Learn(new LogSegment(Eversion.Zero, Eversion.Zero, [], []) { Ages = told });
            }

            times.Now = new PgTime(nowMs + offsetMs, 0);
            times.Note((ulong)version);
            madeAtMs.Add(nowMs);
            if (version > 3_000 && version % 100 == 0)
            {
                times.Forget((ulong)version - 3_000);
                long ageMs = nowMs - madeAtMs[version - 3_000];
                Assert.False(times.AreAllRememberedSince(ageMs));
                Assert.True(times.AreAllRememberedSince((ageMs / 2) - 200), $"{ageMs} ms");
            }
        }
    }

    [Fact]
    public void What_was_undone_says_nothing_of_later_requests_with_its_numbers()
    {
        RequestTimes times = At(0);
        times.Note(10);
        times.RewindTo(8);
        times.Now = new PgTime(60_000, 0);
        times.Note(10);
        times.Forget(9);
        Assert.False(times.AreAllRememberedSince(1_000));
    }

    [Fact]
    public void Of_an_older_programs_log_the_wall_clock_counts_less_what_clocks_may_differ_by()
    {
        const long Day = 86_400_000;
        RequestTimes times = At(0, unixMs: Day);
        times.Learn(new LogSegment(Eversion.Zero, Eversion.Zero, [], []) { ForgottenUnixMs = Day - 60_000 });
        Assert.True(times.AreAllRememberedSince(40_000));
        Assert.False(times.AreAllRememberedSince(50_000));

        times = At(0, unixMs: Day);
        times.Learn(new LogSegment(Eversion.Zero, Eversion.Zero, [], []) { ForgottenUnixMs = Day + 60_000 });
        Assert.False(times.AreAllRememberedSince(1));
    }

    private static RequestTimes At(long nowMs, long unixMs = 0) => new() { Now = new PgTime(nowMs, unixMs) };
}
