using Cairn.Pg;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// An administrator pauses recovery and backfill for a while so that replicas fall behind. An OSD with a partially
/// backfilled replica or missing objects is then killed, or its PG is split.
/// </summary>
public sealed class InterruptedRecoveryFault(long meanGapUs, long pauseMaxUs) : RepeatedFault(meanGapUs)
{
    private const long PollIntervalUs = 4_000;
    private const int PollsMax = 1_000;
    private static readonly string[] Flags = ["norecover", "nobackfill"];

    private bool _isHealed;

    public override void Heal(SimCluster simCluster)
    {
        _isHealed = true;
        simCluster.Monitor.Submit(SimCommands.UnsetFlags(Flags));
        foreach (SimOsd osd in simCluster.Osds)
        {
            osd.Start();
        }
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (random.NextBool(0.5))
        {
            string flag = random.Pick(Flags);
            simCluster.Monitor.Submit(SimCommands.SetFlag(flag));
            simCluster.Events.Schedule(random.NextInRange(500_000, pauseMaxUs), () =>
                simCluster.Monitor.Submit(SimCommands.UnsetFlags(flag))
            );
        }

        InterruptWhenBehind(simCluster, random, random.NextBool(0.4), PollsMax);
    }

    private void InterruptWhenBehind(SimCluster simCluster, SeededRandom random, bool split, int pollsLeft)
    {
        var behind = simCluster
            .Osds.Where(o => !o.IsPaused && o.Process?.Pgs.Any(p => IsBehind(p.Group.Core, split)) == true)
            .ToList();
        if (_isHealed || pollsLeft == 0)
        {
            return;
        }

        if (behind.Count == 0)
        {
            simCluster.Events.Schedule(PollIntervalUs, () =>
                InterruptWhenBehind(simCluster, random, split, pollsLeft - 1)
            );
        }
        else if (split && simCluster.Monitor.Map.Pools.GetValueOrDefault(Simulation.PoolId) is { } pool)
        {
            simCluster.Coverage.Count("fault", "split while objects are missing");
            simCluster.Monitor.Submit(
                SimCommands.SetPool(pool.Name, "pg_num", Math.Min(12, pool.PgNum + random.NextInRange(1, 3)))
            );
        }
        else
        {
            SimOsd victim = random.Pick(behind);
            simCluster.Coverage.Count("fault", "killed while recovering");
            victim.Kill();
            simCluster.Events.Schedule(random.NextInRange(10_000, 1_500_000), victim.Start);
        }
    }

    private static bool IsBehind(PgCore pg, bool split) =>
        !pg.Missing.IsEmpty || (!split && pg.LastBackfill is { IsComplete: false, IsAtStart: false });
}
