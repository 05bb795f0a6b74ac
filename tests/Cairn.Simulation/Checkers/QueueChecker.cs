using Cairn.Pg;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>Checks that queues stay bounded throughout the run and are empty at the end.</summary>
public sealed class QueueChecker : IChecker
{
    private const long PollIntervalUs = 1_000_000;

    /// <summary>More than the workloads can have in flight, including all resends.</summary>
    private const int WaitingMax = 2_000;

    private readonly List<Violation> _violations = [];

    public void Start(SimCluster simCluster) => simCluster.Events.Schedule(PollIntervalUs, () => Poll(simCluster));

    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        foreach (var (osd, host) in GetHostedPgs(simCluster))
        {
            PgCore pg = host.Group.Core;
            if (pg.Clients.WaitingCount + pg.WriteReplicator.InFlightCount + pg.Recovery.Count > 0)
            {
                _violations.Add(
                    new Violation(
                        "queues drain",
                        $"{osd.Id} pg {pg.Id}: {pg.Clients.WaitingCount} operations are waiting, "
                            + $"{pg.WriteReplicator.InFlightCount} writes "
                            + $"and {pg.Recovery.Count} recoveries are in flight"
                    )
                );
            }
        }

        return _violations;
    }

    private void Poll(SimCluster simCluster)
    {
        foreach (var (osd, host) in GetHostedPgs(simCluster))
        {
            CheckBounds(osd, host.Group.Core);
        }

        Start(simCluster);
    }

    private void CheckBounds(SimOsd osd, PgCore pg)
    {
        int dupsMax = pg.Options.DupsTracked + pg.Options.LogTrimBatch;
        bool areQueuesBounded = pg.Clients.WaitingCount < WaitingMax && pg.Durability.Count < WaitingMax;
        bool areDupsBounded = pg.Log.DupCount <= dupsMax || pg.Log.Count + pg.Log.DupCount <= 2 * dupsMax;
        bool isBounded = areQueuesBounded && areDupsBounded;
        if (!isBounded && _violations.Count == 0)
        {
            _violations.Add(
                new Violation(
                    "queues are bounded",
                    $"{osd.Id} pg {pg.Id}: {pg.Clients.WaitingCount} operations, "
                        + $"{pg.Durability.Count} transactions, {pg.Log.Count} log entries, {pg.Log.DupCount} dups"
                )
            );
        }
    }

    private static IEnumerable<(SimOsd Osd, PgHost Host)> GetHostedPgs(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            foreach (PgHost host in osd.Process?.Pgs ?? [])
            {
                yield return (osd, host);
            }
        }
    }
}
