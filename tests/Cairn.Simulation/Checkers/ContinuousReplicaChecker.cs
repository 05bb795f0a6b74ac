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

    public void Start(SimCluster simCluster) => simCluster.Events.Schedule(PollIntervalUs, () =>
        {
            if (_violations.Count == 0)
            {
                CheckCleanPgs(simCluster);
            }

            Start(simCluster);
        });

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    private void CheckCleanPgs(SimCluster simCluster)
    {
        foreach (SimOsd osd in simCluster.Osds)
        {
            foreach (PgHost host in osd.Process?.Pgs ?? [])
            {
                PgCore pg = host.Group.Core;
                if (pg is { IsPrimary: true, IsActive: true, IsClean: true, WriteReplicator.InFlightCount: 0 })
                {
                    Compare(simCluster, osd, pg);
                }
            }
        }
    }

    private void Compare(SimCluster simCluster, SimOsd primary, PgCore pg)
    {
        if (pg.Id.Shard.IsValid)
        {
            PgCore[] shards =
            [
                .. pg
                    .Interval.Acting.Select(o =>
                        simCluster.Osds[o.Osd.Value].Process?.Find(pg.Id with { Shard = o.Shard })
                    )
                    .Select(static host => host?.Group.Core)
                    .OfType<PgCore>()
                    .Where(core => core.Interval.Since == pg.Interval.Since),
            ];
            if (shards.Length == pg.Pool.Size && shards.All(static core => core.Backend.PendingVersions.Count == 0))
            {
                _violations.AddRange(
                    ShardChecker.Check(
                        pg.Pool,
                        pg.Id,
                        [.. shards.Select(core => simCluster.Osds[core.Whoami.Osd.Value].Disk.Store.Content[core.Id])]
                    )
                );
            }

            return;
        }

        ModelCollection first = primary.Disk.Store.Content[pg.Id];
        foreach ((OsdId replica, _) in pg.Replicas)
        {
            SimOsd osd = simCluster.Osds[replica.Value];
            bool isInSameInterval =
                osd.Process?.Find(pg.Id) is { } host && host.Group.Interval.Since == pg.Interval.Since;
            if (
                isInSameInterval
                && osd.Disk.Store.Content.TryGetValue(pg.Id, out ModelCollection? copy)
                && ReplicaChecker.FindDifference(first, copy) is { } difference
            )
            {
                _violations.Add(
                    new Violation(
                        "replicas are equal",
                        FormattableString.Invariant(
                            $"after {simCluster.Events.NowUs / 1e6} s, pg {pg.Id} is clean, but {primary.Id} and {replica} differ: "
                        ) + difference
                    )
                );
                return;
            }
        }
    }
}
