using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// An administrator marks OSDs out and in, reweights them, and marks them down while they are alive, so that PGs move
/// while data is being written.
/// </summary>
public sealed class OsdAdminFault(long meanGapUs) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            // Each OSD gets a separate command, because a destroyed OSD would cause the entire command to be
            // rejected.
            simCluster.Monitor.Submit(SimCommands.MarkIn(osd.Id));

            // Marking an OSD in does not reset its weight, and CRUSH might then find too few OSDs for a PG.
            simCluster.Monitor.Submit(SimCommands.Reweight(osd.Id, 1));
            simCluster.Monitor.Submit(SimCommands.SetPrimaryAffinity(osd.Id, 1));
        }
    }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        OsdId osd = random.Pick(simCluster.Osds).Id;
        Command command = random.NextBelow(10) switch
        {
            0 or 1 => SimCommands.MarkDown(osd),
            2 => SimCommands.Reweight(osd, 0.5),
            3 => SimCommands.SetPrimaryAffinity(osd, random.NextBool(0.5) ? 0 : 1),
            4 or 5 or 6 => SimCommands.MarkOut(osd),
            _ => SimCommands.MarkIn(osd),
        };
        simCluster.Monitor.Submit(command);
    }
}
