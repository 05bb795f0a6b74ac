using Cairn.Maps;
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
    private const long PauseMinUs = 500_000;
    private const long DowntimeMinUs = 10_000;
    private const long DowntimeMaxUs = 1_500_000;
    private const long PgNumMax = 12;

    private static readonly string[] Flags = ["norecover", "nobackfill"];

    private bool _isHealed;

    private enum Interruption
    {
        KillOsd,
        SplitPgs,
    }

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
            PauseRecovery(simCluster, random);
        }

        Interruption interruption = random.NextBool(0.4) ? Interruption.SplitPgs : Interruption.KillOsd;
        InterruptWhenBehind(simCluster, random, interruption, PollsMax);
    }

    private void PauseRecovery(SimCluster simCluster, SeededRandom random)
    {
        string flag = random.Pick(Flags);
        simCluster.Monitor.Submit(SimCommands.SetFlag(flag));

        long pauseUs = random.NextInRange(PauseMinUs, pauseMaxUs);
        simCluster.Events.Schedule(pauseUs, () => simCluster.Monitor.Submit(SimCommands.UnsetFlags(flag)));
    }

    /// <summary>Polls until some OSD has a replica that is behind, and then interrupts its recovery.</summary>
    private void InterruptWhenBehind(
        SimCluster simCluster,
        SeededRandom random,
        Interruption interruption,
        int pollsLeft
    )
    {
        if (_isHealed || pollsLeft == 0)
        {
            return;
        }

        List<SimOsd> behind = [.. simCluster.Osds.Where(osd => HasReplicaBehind(osd, interruption))];
        if (behind.Count == 0)
        {
            simCluster.Events.Schedule(PollIntervalUs, () =>
                InterruptWhenBehind(simCluster, random, interruption, pollsLeft - 1)
            );
            return;
        }

        Pool? pool = simCluster.Monitor.Map.Pools.GetValueOrDefault(Simulation.PoolId);
        if (interruption == Interruption.SplitPgs && pool is not null)
        {
            Split(simCluster, random, pool);
            return;
        }

        SimOsd victim = random.Pick(behind);
        KillAndRestart(simCluster, random, victim);
    }

    private static void Split(SimCluster simCluster, SeededRandom random, Pool pool)
    {
        simCluster.Coverage.Count("fault", "split while objects are missing");
        long addedPgs = random.NextInRange(1, 3);
        long pgNum = Math.Min(PgNumMax, pool.PgNum + addedPgs);
        simCluster.Monitor.Submit(SimCommands.SetPool(pool.Name, "pg_num", pgNum));
    }

    private static void KillAndRestart(SimCluster simCluster, SeededRandom random, SimOsd victim)
    {
        simCluster.Coverage.Count("fault", "killed while recovering");
        victim.Kill();

        long downtimeUs = random.NextInRange(DowntimeMinUs, DowntimeMaxUs);
        simCluster.Events.Schedule(downtimeUs, victim.Start);
    }

    private static bool HasReplicaBehind(SimOsd osd, Interruption interruption)
    {
        if (osd.IsPaused || osd.Process is null)
        {
            return false;
        }

        return osd.Process.Pgs.Any(host => IsBehind(host.Group.Core, interruption));
    }

    /// <summary>A split waits for missing objects, while a kill also accepts a partially backfilled replica.</summary>
    private static bool IsBehind(PgCore pg, Interruption interruption)
    {
        if (!pg.Missing.IsEmpty)
        {
            return true;
        }

        return interruption == Interruption.KillOsd && pg.LastBackfill is { IsComplete: false, IsAtStart: false };
    }
}
