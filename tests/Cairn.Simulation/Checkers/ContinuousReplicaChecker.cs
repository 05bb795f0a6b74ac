using System.Globalization;
using Cairn.Maps;
using Cairn.Pg;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks throughout the run that whenever a primary considers its PG clean and has no write in flight, all replicas in
/// its interval are identical. A divergence in the middle of a run may have been overwritten by its end.
/// </summary>
public sealed class ContinuousReplicaChecker : IChecker
{
    private const long PollIntervalUs = 5_000_000;

    private readonly List<Violation> _violations = [];

    public void Start(SimCluster simCluster) => simCluster.Events.Schedule(PollIntervalUs, () => Poll(simCluster));

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    private void Poll(SimCluster simCluster)
    {
        if (_violations.Count == 0)
        {
            CheckCleanPgs(simCluster);
        }

        Start(simCluster);
    }

    private void CheckCleanPgs(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            foreach (PgHost host in osd.Process?.Pgs ?? [])
            {
                PgCore pg = host.Group.Core;
                if (!IsCleanIdlePrimary(pg))
                {
                    continue;
                }

                if (pg.Id.Shard.IsValid)
                {
                    CompareShards(simCluster, pg);
                }
                else
                {
                    CompareReplicas(simCluster, osd, pg);
                }
            }
        }
    }

    private static bool IsCleanIdlePrimary(PgCore pg) =>
        pg.IsPrimary && pg.IsActive && pg.IsClean && pg.WriteReplicator.InFlightCount == 0;

    /// <summary>
    /// Checks an erasure-coded PG if all its shards are in the primary's interval and have no pending write.
    /// </summary>
    private void CompareShards(SimCluster simCluster, PgCore primary)
    {
        List<PgCore> shards = [];
        foreach ((OsdId osd, ShardId shardId) in primary.Interval.Acting)
        {
            PgHost? host = simCluster.Osds[osd.Value].Process?.Find(primary.Id with { Shard = shardId });
            PgCore? shard = host?.Group.Core;
            if (shard is not null && shard.Interval.Since == primary.Interval.Since)
            {
                shards.Add(shard);
            }
        }

        if (shards.Count != primary.Pool.Size || shards.Exists(static shard => shard.Backend.PendingVersions.Count > 0))
        {
            return;
        }

        ModelCollection[] stored = [.. shards.Select(GetStored)];
        _violations.AddRange(ShardChecker.Check(primary.Pool, primary.Id, stored));

        ModelCollection GetStored(PgCore shard) => simCluster.Osds[shard.Whoami.Osd.Value].Disk.Store.Content[shard.Id];
    }

    /// <summary>Reports the first replica in the primary's interval that differs from the primary's own.</summary>
    private void CompareReplicas(SimCluster simCluster, SimOsd primary, PgCore pg)
    {
        ModelCollection primaryCopy = primary.Disk.Store.Content[pg.Id];
        foreach ((OsdId replica, _) in pg.Replicas)
        {
            SimOsd osd = simCluster.Osds[replica.Value];
            PgHost? host = osd.Process?.Find(pg.Id);
            bool isInSameInterval = host is not null && host.Group.Interval.Since == pg.Interval.Since;
            if (!isInSameInterval || !osd.Disk.Store.Content.TryGetValue(pg.Id, out ModelCollection? copy))
            {
                continue;
            }

            string? difference = ReplicaChecker.FindDifference(primaryCopy, copy);
            if (difference is not null)
            {
                string text = string.Create(
                    CultureInfo.InvariantCulture,
                    $"after {simCluster.Events.NowUs / 1e6} s, pg {pg.Id} is clean, "
                        + $"but {primary.Id} and {replica} differ: {difference}"
                );
                _violations.Add(new Violation("replicas are equal", text));
                return;
            }
        }
    }
}
