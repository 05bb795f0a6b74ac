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
    public static DfReply Build(OsdMap map, ClusterStats stats, IReadOnlyList<PgView> pgs, long nowMs)
    {
        DfReply reply = new();
        uint[] pgCounts = new uint[map.Osds.Length];
        foreach (OsdId osd in pgs.SelectMany(v => v.Mapping.Acting).Where(o => o.IsValid && o.Value < pgCounts.Length))
        {
            pgCounts[osd.Value]++;
        }

        for (int i = 0; i < map.Osds.Length; i++)
        {
            if (map.Osds[i] is { } state)
            {
                AddOsd(reply, map, i, state, stats.GetOsdStat(new OsdId(i)), pgCounts[i]);
            }
        }

        foreach (Pool pool in map.Pools.Values)
        {
            reply.Pools.Add(BuildPoolUsage(map, pool, stats, [.. pgs.Where(v => v.Pg.Pool == pool.Id)], nowMs));
        }

        return reply;
    }

    private static void AddOsd(DfReply reply, OsdMap map, int id, Maps.OsdState state, OsdStat? stat, uint pgs)
    {
        reply.Osds.Add(
            new DfReply.Types.Osd
            {
                Osd_ = id,
                Up = state.Up,
                In = state.In,
                Stat = stat,
                CrushWeight = FixedPoint.ToDouble(map.Crush.Tree.GetWeight(id) ?? 0),
                Reweight = FixedPoint.ToDouble(state.Weight),
                Pgs = pgs,
                DeviceClass = map.Crush.Devices.GetValueOrDefault(id)?.Class ?? "",
            }
        );
        if (state.In && stat is not null)
        {
            reply.CapacityBytes += stat.CapacityBytes;
            reply.UsedBytes += stat.UsedBytes;
            reply.AvailableBytes += stat.AvailableBytes;
        }
    }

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
