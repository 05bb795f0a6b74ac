using Cairn.Maps;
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
        List<PgStats> pgsWithUnfound = [.. simCluster.Stats.Values.Where(static stats => stats.Unfound > 0)];
        foreach (PgStats stats in pgsWithUnfound)
        {
            SimOsd osd = simCluster.Osds[stats.ReportedBy.Value];
            bool delete = random.NextBool(0.5);
            osd.Run(() => MarkLost(simCluster, osd.Process!, stats.Pg, delete));
        }

        simCluster.Events.Schedule(PollIntervalUs, () => Poll(simCluster, random));
    }

    /// <summary>Sends the command to a PG, provided that the process is still its primary.</summary>
    private static void MarkLost(SimCluster simCluster, SimOsdProcess process, PgId pg, bool delete)
    {
        PgHost? host = process.Find(pg);
        if (host is null || !host.Group.IsPrimary)
        {
            return;
        }

        simCluster.Coverage.Count("fault", delete ? "unfound deleted" : "unfound reverted");
        process.Post(pg, new MarkUnfoundLost(delete));
    }
}
