using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// Simulates backfill as OSDs perform it: each sends one PG and receives one at a time, and reports every five seconds.
/// </summary>
public sealed class RecoveryEstimatorTests
{
    private const ulong MiB = 1 << 20;

    private readonly RecoveryEstimator _estimator = new();
    private readonly List<PgStat> _pgs = [];

    [Fact]
    public void The_estimate_is_within_a_third_when_all_OSDs_share_the_work()
    {
        Random random = new(1);
        for (int i = 0; i < 400; i++)
        {
            int from = random.Next(10);
            AddPg(from, to: (from + 1 + random.Next(9)) % 10, objects: 500, objectBytes: MiB);
        }

        AssertAccurate();
    }

    [Fact]
    public void The_estimate_is_accurate_when_one_OSD_continues_after_the_others_finish()
    {
        for (int i = 0; i < 200; i++)
        {
            AddPg(from: i % 10, to: 10 + Math.Max(0, (i % 20) - 10), objects: 500, objectBytes: MiB);
        }

        AssertAccurate();
    }

    [Fact]
    public void The_estimate_is_accurate_when_many_small_objects_precede_a_few_large_ones()
    {
        for (int i = 0; i < 40; i++)
        {
            AddPg(from: i % 2, to: 2, objects: i < 20 ? 10_000u : 200u, objectBytes: i < 20 ? 4096 : 4 * MiB);
        }

        AssertAccurate();
    }

    [Fact]
    public void Replicas_without_a_target_OSD_do_not_count_as_work()
    {
        PgStat pg = new()
        {
            Objects = 100,
            ObjectsDegraded = 100,
            Up = { 0, 1 },
        };
        _estimator.Record(new PgId(1, 0), pg, size: 3, isActive: true, nowMs: 0);
        Assert.Null(_estimator.Estimate(0));
    }

    [Fact]
    public void A_stalled_recovery_has_no_time_estimate_and_peering_does_not_count_as_progress()
    {
        AddPg(from: 0, to: 1, objects: 1000, objectBytes: MiB);
        Report(_pgs[0], 0);
        _estimator.Record(new PgId(1, 0), new PgStat { Up = { 0, 1 } }, size: 2, isActive: false, nowMs: 15_000);
        Assert.Equal(new RecoveryEstimate(1000 * MiB, null), _estimator.Estimate(15_000));

        _pgs[0].ObjectsMisplaced = 800;
        Report(_pgs[0], 20_000);
        Assert.Equal(new RecoveryEstimate(800 * MiB, 80_000), _estimator.Estimate(20_000));
        Assert.Null(_estimator.Estimate(90_000)!.RemainingMs);
    }

    private void AddPg(int from, int to, ulong objects, ulong objectBytes) =>
        _pgs.Add(
            new PgStat
            {
                Seed = (uint)_pgs.Count,
                ActingPrimary = from,
                Up = { from, to },
                CompleteReplicas = { from },
                Objects = objects,
                Bytes = objects * objectBytes,
                ObjectsMisplaced = objects,
            }
        );

    private void Report(PgStat pg, long nowMs) =>
        _estimator.Record(new PgId(1, pg.Seed), pg.Clone(), size: 2, isActive: true, nowMs);

    /// <summary>
    /// Runs the backfill to completion, and compares the estimates made between a tenth and four fifths of the way with
    /// the actual time.
    /// </summary>
    private void AssertAccurate()
    {
        foreach (PgStat pg in _pgs)
        {
            Report(pg, 0);
        }

        List<PgStat> running = [];
        List<(long AtMs, long? LeftMs)> estimates = [];
        long now = 0;
        while (_pgs.Count + running.Count > 0)
        {
            foreach (
                PgStat pg in _pgs.ToArray()
                    .Where(pg => !running.Exists(r => r.Up[0] == pg.Up[0] || r.Up[1] == pg.Up[1]))
            )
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
            estimates.Add((now, _estimator.Estimate(now)?.RemainingMs));
        }

        Assert.Null(_estimator.Estimate(now));
        Assert.All(estimates.Where(t => t.AtMs > now / 10 && t.AtMs < now * 4 / 5), t =>
            Assert.InRange((double)t.LeftMs!.Value / (now - t.AtMs), 2.0 / 3, 4.0 / 3)
        );
    }
}
