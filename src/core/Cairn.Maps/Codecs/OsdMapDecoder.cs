using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Maps.Codecs;

/// <summary>Builds a map from its wire form. <see cref="MapEncoding"/> goes the other way.</summary>
internal static class OsdMapDecoder
{
    public static OsdMap FromWire(Wire.OsdMapFull wire)
    {
        var osds = new OsdState?[MapLimits.RequireMaxOsd(wire.MaxOsd)];
        foreach (Wire.OsdState osd in wire.Osds)
        {
            osds[osd.Id] = OsdStateCodec.Decode(osd, from: null);
        }

        return new OsdMap
        {
            Fsid = new Guid(wire.Fsid.Span, bigEndian: true),
            Epoch = new Epoch(wire.Epoch),
            ModifiedUnixMs = wire.ModifiedUnixMs,
            Flags = (OsdMapFlags)wire.Flags,
            Osds = ImmutableArray.Create(osds),
            Pools = wire.Pools.ToImmutableSortedDictionary(p => p.Id, PoolCodec.FromWire),
            MaxPoolId = wire.MaxPoolId,
            Crush = CrushCodec.Decode(wire.Crush),
            PgTemp = wire.PgTemp.ToImmutableSortedDictionary(PoolCodec.PgOf, PoolCodec.OsdsOf),
            PrimaryTemp = wire.PrimaryTemp.ToImmutableSortedDictionary(PoolCodec.PgOf, PoolCodec.OsdOf),
            PgUpmap = wire.PgUpmap.ToImmutableSortedDictionary(PoolCodec.PgOf, PoolCodec.OsdsOf),
            PgUpmapItems = wire.PgUpmapItems.ToImmutableSortedDictionary(PoolCodec.PgOf, PoolCodec.ItemsOf),
            Blocklist = wire.Blocklist.ToImmutableSortedDictionary(b => b.Entity, b => b.UntilUnixMs, StringComparer.Ordinal),
            Auth = wire.Auth.ToImmutableSortedDictionary(a => a.Entity, a => new ClientCaps(a.Mon, a.Osd), StringComparer.Ordinal),
            ErasureProfiles = wire.ErasureProfiles.ToImmutableSortedDictionary(
                p => p.Name, p => PoolCodec.FromWire(p.Options), StringComparer.Ordinal),
            FullRatio = wire.FullRatio,
            NearfullRatio = wire.NearfullRatio,
            BackfillfullRatio = wire.BackfillfullRatio,
            Parent = wire.Parent,
            Milestone = wire.Milestone,
            RemovedPools = IdRanges.FromWire(wire.RemovedPools),
            Monitors = MonitorMap.FromWire(wire.Monitors),
            Namespaces = NamespaceCodec.Apply(ImmutableSortedDictionary<NamespaceId, NamespaceState>.Empty, wire.Namespaces),
            NamespacesForgottenIn = new Epoch(wire.NamespacesForgottenIn),
            Snapshots = SnapshotSetCodec.Apply(ImmutableSortedDictionary<NamespaceId, SnapshotSet>.Empty, wire.Snapshots),
            NewestSnapshot = wire.NewestSnapshot,
            SnapshotsMadeIn = new Epoch(wire.SnapshotsMadeIn),
            SnapshotTrims = OsdMap.ApplyTrims(ImmutableSortedDictionary<long, Epoch>.Empty, wire.SnapshotTrims),
            SnapshotSchedules = ScheduleCodec.Apply(ImmutableSortedDictionary<NamespaceId, SnapshotSchedule>.Empty, wire.SnapshotSchedules),
            Keys = KeyBook.FromWire(wire.Keys),
        };
    }
}
