using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.Service;

/// <summary>Builds the space usage report, by OSD and by pool.</summary>
internal static class DfReplyBuilder
{
    /// <summary>Reports the space usage of each OSD and each pool.</summary>
    public static DfReply Build(OsdMap map, ClusterStats stats, IReadOnlyList<PgView> pgs, long nowMs)
    {
        DfReply reply = new();
        uint[] pgCounts = CountPgsPerOsd(map, pgs);
        for (int id = 0; id < map.Osds.Length; id++)
        {
            Maps.OsdState? state = map.Osds[id];
            if (state is not null)
            {
                OsdStat? stat = stats.GetOsdStat(new OsdId(id));
                AddOsd(reply, map, id, state, stat, pgCounts[id]);
            }
        }

        foreach (Pool pool in map.Pools.Values)
        {
            PgView[] poolPgs = [.. pgs.Where(view => view.Pg.Pool == pool.Id)];
            reply.Pools.Add(BuildPoolUsage(map, pool, stats, poolPgs, nowMs));
        }

        return reply;
    }

    /// <summary>Lists the hosts that may still add disks.</summary>
    public static IEnumerable<DfReply.Types.DiskAllowance> ListDiskAllowances(MonitorState state) =>
        state
            .DiskAllowances.ListUsable(state.ClockMs)
            .Select(allowance => new DfReply.Types.DiskAllowance
            {
                Host = allowance.Host,
                Disks = allowance.Disks,
                RemainingMs = (ulong)(allowance.UntilMs - state.ClockMs),
            });

    /// <summary>Returns the number of acting sets that each OSD belongs to, indexed by OSD ID.</summary>
    private static uint[] CountPgsPerOsd(OsdMap map, IReadOnlyList<PgView> pgs)
    {
        uint[] counts = new uint[map.Osds.Length];
        foreach (OsdId osd in pgs.SelectMany(view => view.Mapping.Acting))
        {
            if (osd.IsValid && osd.Value < counts.Length)
            {
                counts[osd.Value]++;
            }
        }

        return counts;
    }

    /// <summary>Adds an OSD's row. Its space counts toward the cluster's totals only if it is in.</summary>
    private static void AddOsd(DfReply reply, OsdMap map, int id, Maps.OsdState state, OsdStat? stat, uint pgs)
    {
        DfReply.Types.Osd row = new()
        {
            Osd_ = id,
            Up = state.Up,
            In = state.In,
            Stat = stat,
            CrushWeight = FixedPoint.ToDouble(map.Crush.Tree.GetWeight(id) ?? 0),
            Reweight = FixedPoint.ToDouble(state.Weight),
            Pgs = pgs,
            DeviceClass = map.Crush.Devices.GetValueOrDefault(id)?.Class ?? "",
        };
        reply.Osds.Add(row);

        if (state.In && stat is not null)
        {
            reply.CapacityBytes += stat.CapacityBytes;
            reply.UsedBytes += stat.UsedBytes;
            reply.AvailableBytes += stat.AvailableBytes;
        }
    }

    /// <summary>Builds a pool's row from the statistics of its PGs and its I/O rates.</summary>
    private static DfReply.Types.Pool BuildPoolUsage(
        OsdMap map,
        Pool pool,
        ClusterStats stats,
        IReadOnlyList<PgView> pgs,
        long nowMs
    )
    {
        PgSummary sum = PgSummary.Compute(pgs);
        IoRates? rates = stats.GetPoolRates(pool.Id);
        return new DfReply.Types.Pool
        {
            Id = pool.Id,
            Name = pool.Name,
            Objects = sum.Objects,
            Bytes = sum.Bytes,
            SnapshotBytes = sum.SnapshotBytes,
            MetadataBytes = sum.MetadataBytes,
            UsedBytes = (ulong)pool.EstimateRawBytes(sum.Bytes, sum.Objects),
            StripeBytes = (uint)(pool.DataShards * pool.StripeUnitBytes),
            AvailableBytes = PoolCapacityEstimator.GetAvailableBytes(map, stats, pgs) ?? 0,
            Pgs = sum.Pgs,
            ReadOpsPerSecond = rates?.ReadOps.GetRate(nowMs) ?? 0,
            WriteOpsPerSecond = rates?.WriteOps.GetRate(nowMs) ?? 0,
            ReadBytesPerSecond = rates?.ReadBytes.GetRate(nowMs) ?? 0,
            WriteBytesPerSecond = rates?.WriteBytes.GetRate(nowMs) ?? 0,
        };
    }
}
