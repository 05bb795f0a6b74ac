using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

/// <summary>Backfill as OSDs do it: each sends one PG and receives one at a time, and reports every five seconds.</summary>
public sealed class RecoveryForecastTests
{
    private const ulong MiB = 1 << 20;

    private readonly RecoveryForecast _forecast = new();
    private readonly List<PgStat> _pgs = [];

    [Fact]
    public void The_estimate_holds_within_a_third_when_all_OSDs_share_the_work()
    {
        Random random = new(1);
        for (int i = 0; i < 400; i++)
        {
            int from = random.Next(10);
            Add(from, to: (from + 1 + random.Next(9)) % 10, objects: 500, objectBytes: MiB);
        }

        AssertHolds();
    }

    [Fact]
    public void It_holds_when_one_OSD_goes_on_alone_after_the_others()
    {
        for (int i = 0; i < 200; i++)
        {
            Add(from: i % 10, to: 10 + Math.Max(0, (i % 20) - 10), objects: 500, objectBytes: MiB);
        }

        AssertHolds();
    }

    [Fact]
    public void It_holds_when_many_small_objects_come_before_few_large_ones()
    {
        for (int i = 0; i < 40; i++)
        {
            Add(from: i % 2, to: 2, objects: i < 20 ? 10_000u : 200u, objectBytes: i < 20 ? 4096 : 4 * MiB);
        }

        AssertHolds();
    }

    [Fact]
    public void Copies_that_have_no_OSD_to_go_to_are_no_work()
    {
        PgStat pg = new() { Objects = 100, ObjectsDegraded = 100, Up = { 0, 1 } };
        _forecast.Note(new PgId(1, 0), pg, size: 3, isActive: true, nowMs: 0);
        Assert.Null(_forecast.Estimate(0));
    }

    [Fact]
    public void No_time_is_promised_while_it_stands_still_and_peering_is_no_progress()
    {
        Add(from: 0, to: 1, objects: 1000, objectBytes: MiB);
        Report(_pgs[0], 0);
        _forecast.Note(new PgId(1, 0), new PgStat { Up = { 0, 1 } }, size: 2, isActive: false, nowMs: 15_000);
        Assert.Equal(new RecoveryOutlook(1000 * MiB, null), _forecast.Estimate(15_000));

        _pgs[0].ObjectsMisplaced = 800;
        Report(_pgs[0], 20_000);
        Assert.Equal(new RecoveryOutlook(800 * MiB, 80_000), _forecast.Estimate(20_000));
        Assert.Null(_forecast.Estimate(90_000)!.LeftMs);
    }

    private void Add(int from, int to, ulong objects, ulong objectBytes) => _pgs.Add(new PgStat
    {
        Seed = (uint)_pgs.Count,
        ActingPrimary = from,
        Up = { from, to },
        WholeCopies = { from },
        Objects = objects,
        Bytes = objects * objectBytes,
        ObjectsMisplaced = objects,
    });

    private void Report(PgStat pg, long nowMs) => _forecast.Note(new PgId(1, pg.Seed), pg.Clone(), size: 2, isActive: true, nowMs);

    /// <summary>Lets all be copied, and holds the estimates from a tenth to four fifths of the time against what it really took.</summary>
    private void AssertHolds()
    {
        _pgs.ForEach(pg => Report(pg, 0));
        List<PgStat> running = [];
        List<(long AtMs, long? LeftMs)> told = [];
        long now = 0;
        while (_pgs.Count + running.Count > 0)
        {
            foreach (PgStat pg in _pgs.ToArray().Where(pg => !running.Exists(r => r.Up[0] == pg.Up[0] || r.Up[1] == pg.Up[1])))
            {
                _pgs.Remove(pg);
                running.Add(pg);
            }

            now += 1000;
            foreach (PgStat pg in running)
            {
                pg.ObjectsMisplaced -= Math.Min(pg.ObjectsMisplaced, 50 * MiB / ((pg.Bytes / pg.Objects) + 50_000));
                if (pg.ObjectsMisplaced == 0 || ((now / 1000) + pg.ActingPrimary) % 5 == 0)
                {
                    Report(pg, now);
                }
            }

            running.RemoveAll(static pg => pg.ObjectsMisplaced == 0);
            told.Add((now, _forecast.Estimate(now)?.LeftMs));
        }

        Assert.Null(_forecast.Estimate(now));
        Assert.All(
            told.Where(t => t.AtMs > now / 10 && t.AtMs < now * 4 / 5),
            t => Assert.InRange((double)t.LeftMs!.Value / (now - t.AtMs), 2.0 / 3, 4.0 / 3));
    }
}
