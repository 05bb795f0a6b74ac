using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Changes a host's wall clock, slightly as NTP does or by hours as a dead battery or an administrator does. Monotonic
/// clocks are unaffected.
/// </summary>
public sealed class ClockSkewFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster) { }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (random.NextBool(0.2))
        {
            // Another monitor becomes the leader.
            simCluster.Monitor.WallClockOffsetMs = SimOsd.PickWallClockOffsetMs(random);
            return;
        }

        SimOsd victim = random.Pick(simCluster.Osds);
        victim.WallClockOffsetMs = SimOsd.PickWallClockOffsetMs(random);
        simCluster.Trace($"{victim.Id}: its wall clock is {victim.WallClockOffsetMs} ms ahead");
    }
}
