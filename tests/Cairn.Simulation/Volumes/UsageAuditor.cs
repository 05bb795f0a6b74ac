using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Stores;
using Cairn.Volumes;

namespace Cairn.Simulation.Volumes;

/// <summary>Compares the space that the product reports for a volume with a count of what the disks hold.</summary>
internal sealed class UsageAuditor(VolumeWorld world, ClientProcess process)
{
    private const long TimeoutUs = 120_000_000;
    private const long PollIntervalUs = 2_000_000;

    private static readonly TimeSpan QueryTimeout = TimeSpan.FromSeconds(10);

    private SimCluster Cluster => world.Cluster;

    /// <summary>
    /// Waits until the figures are right. They may be unknown or change until recovery and trimming end.
    /// </summary>
    public async Task VerifyAsync(VolumePool pool, VolumeInfo volume)
    {
        long untilUs = Cluster.Events.NowUs + TimeoutUs;
        while (true)
        {
            Figures? reported = await QueryAsync(pool, volume);
            Figures counted = Count(volume);
            if (reported == counted)
            {
                return;
            }

            if (Cluster.Events.NowUs > untilUs)
            {
                world.Model.Report("the used space is exact", $"{volume} reports [{reported}], but has [{counted}]");
                return;
            }

            await process.DelayAsync(PollIntervalUs);
        }
    }

    /// <returns>Null if the product does not know the figures.</returns>
    private static async Task<Figures?> QueryAsync(VolumePool pool, VolumeInfo volume)
    {
        NamespaceUsage? usage = await pool.Space.GetAsync(volume, QueryTimeout);
        IReadOnlyList<long>? totals = await pool.Space.GetTotalsAsync([volume], QueryTimeout);
        if (usage is null || totals is null)
        {
            return null;
        }

        return new Figures(usage.CurrentBytes, usage.BytesBySnapshot.Values.Sum(), totals[0]);
    }

    private Figures Count(VolumeInfo volume)
    {
        Pool pool = Cluster.Monitor.Map.Pools[volume.PoolId];
        string nspace = VolumeNamespace.GetName(volume.Id);
        long current = 0;
        long snapshots = 0;
        for (uint seed = 0; seed < pool.PgNum; seed++)
        {
            ModelCollection copy = FindCopyToCount(pool, new PgId(pool.Id, seed));
            foreach ((ObjectId id, ModelObject stored) in copy.Objects)
            {
                if (id.Namespace == nspace && id.Snapshot == ObjectId.Head)
                {
                    current += stored.IsStored.AsSpan().Count(true);
                    snapshots += CountClones(copy, id);
                }
            }
        }

        int shards = Math.Max(1, pool.DataShards);
        return new Figures(current * shards, snapshots * shards, (current + snapshots) * shards);
    }

    private static long CountClones(ModelCollection copy, ObjectId head)
    {
        long bytes = 0;
        ModelObject newer = copy.Objects[head];
        while (newer.Older != 0)
        {
            ModelObject clone = copy.Objects[head.AtSnapshot(newer.Older)];
            bytes += clone.CountBytesNotSharedWith(newer);
            newer = clone;
        }

        return bytes;
    }

    /// <summary>
    /// Returns a replica other than the one that answers the query. Shards differ, so of those it returns the primary.
    /// </summary>
    private ModelCollection FindCopyToCount(Pool pool, PgId pg)
    {
        OsdMap map = Cluster.Monitor.Map;
        OsdId primary = map.MapPg(pg).ActingPrimary;
        bool wantsPrimary = pool.DataShards > 0 || pool.Size == 1;
        foreach ((OsdId osd, PgId copy) in Cluster.PlacementCache.GetActing(map, pg))
        {
            bool isPrimary = osd == primary;
            if (isPrimary == wantsPrimary)
            {
                return Cluster.Osds[osd.Value].Disk.Store.Content.GetValueOrDefault(copy) ?? ModelCollection.Empty;
            }
        }

        return ModelCollection.Empty;
    }

    private sealed record Figures(long CurrentBytes, long SnapshotBytes, long TotalBytes);
}
