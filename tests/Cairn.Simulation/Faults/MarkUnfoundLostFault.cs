using Cairn.Pg;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// An administrator reverts or deletes unfound objects whenever a PG reports any (<c>mark_unfound_lost</c>).
/// </summary>
public sealed class MarkUnfoundLostFault : IFault
{
    private const long PollIntervalUs = 1_500_000;

    public void Start(SimCluster simCluster, SeededRandom random, long untilUs) =>
        simCluster.Events.Schedule(PollIntervalUs, () => Poll(simCluster, random));

    /// <summary>Keeps running, because objects that are unfound when the faults end are never found.</summary>
    public void Heal(SimCluster simCluster) { }

    private static void Poll(SimCluster simCluster, SeededRandom random)
    {
        foreach (PgStats stats in simCluster.Stats.Values.Where(static s => s.Unfound > 0).ToList())
        {
            SimOsd osd = simCluster.Osds[stats.ReportedBy.Value];
            bool delete = random.NextBool(0.5);
            osd.Run(() =>
            {
                if (osd.Process!.Find(stats.Pg) is { } host && host.Group.IsPrimary)
                {
                    simCluster.Coverage.Count("fault", delete ? "unfound deleted" : "unfound reverted");
                    osd.Process.Post(stats.Pg, new MarkUnfoundLost(delete));
                }
            });
        }

        simCluster.Events.Schedule(PollIntervalUs, () => Poll(simCluster, random));
    }
}
