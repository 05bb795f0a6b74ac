using Cairn.Pg.Inputs;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// Fills a disk for a while, so that its OSD accepts no backfill and usually no writes. Sometimes the monitors stop
/// writes in the entire cluster.
/// </summary>
public sealed class FullDiskFault(long meanGapUs, long lengthMaxUs) : RepeatedFault(meanGapUs)
{
    private const string Flag = "full";
    private const long LengthMinUs = 500_000;

    public override void Heal(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            osd.SetFullness(StoreFullness.Normal);
        }

        simCluster.Monitor.Submit(SimCommands.UnsetFlags(Flag));
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        SimOsd osd = random.Pick(simCluster.Osds);
        StoreFullness fullness = random.NextBool(0.3) ? StoreFullness.BackfillFull : StoreFullness.Full;
        osd.SetFullness(fullness);

        bool stopsAllWrites = random.NextBool(0.2);
        if (stopsAllWrites)
        {
            simCluster.Monitor.Submit(SimCommands.SetFlag(Flag));
        }

        long lengthUs = random.NextInRange(LengthMinUs, lengthMaxUs);
        simCluster.Events.Schedule(lengthUs, () =>
        {
            osd.SetFullness(StoreFullness.Normal);
            if (stopsAllWrites)
            {
                simCluster.Monitor.Submit(SimCommands.UnsetFlags(Flag));
            }
        });
    }
}
