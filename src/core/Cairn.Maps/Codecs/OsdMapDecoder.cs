using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.History;
using Cairn.Maps.Losses;
using Cairn.Maps.Monitors;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Maps.Codecs;

/// <summary>Builds a map from its wire form. <see cref="MapEncoding"/> is the inverse.</summary>
internal static class OsdMapDecoder
{
    /// <summary>
    /// Converts a full map from its protobuf message, field by field. Some parts are encoded as lists of changes, and
    /// are decoded by applying those to an empty collection.
    /// </summary>
    public static OsdMap FromWire(Wire.OsdMapFull wire)
    {
        ImmutableArray<OsdState?> osds = DecodeOsds(wire);
        return new OsdMap
        {
            Fsid = new Guid(wire.Fsid.Span, bigEndian: true),
            Epoch = new Epoch(wire.Epoch),
            ModifiedUnixMs = wire.ModifiedUnixMs,
            Flags = (OsdMapFlags)wire.Flags,
            Osds = osds,
            Pools = wire.Pools.ToImmutableSortedDictionary(p => p.Id, PoolCodec.FromWire),
            PoolIdentities = wire.PoolIdentities.ToImmutableSortedDictionary(
                static p => p.Pool,
                static p => p.Identity
            ),
            MaxPoolId = wire.MaxPoolId,
            Crush = CrushCodec.Decode(wire.Crush),
            PgTemp = wire.PgTemp.ToImmutableSortedDictionary(PoolCodec.DecodePg, PoolCodec.DecodeOsds),
            PrimaryTemp = wire.PrimaryTemp.ToImmutableSortedDictionary(PoolCodec.DecodePg, PoolCodec.DecodeOsd),
            PgUpmap = wire.PgUpmap.ToImmutableSortedDictionary(PoolCodec.DecodePg, PoolCodec.DecodeOsds),
            PgUpmapItems = wire.PgUpmapItems.ToImmutableSortedDictionary(
                PoolCodec.DecodePg,
                PoolCodec.DecodeUpmapItems
            ),
            Blocklist = wire.Blocklist.ToImmutableSortedDictionary(
                b => b.Entity,
                b => b.UntilUnixMs,
                StringComparer.Ordinal
            ),
            Auth = wire.Auth.ToImmutableSortedDictionary(
                a => a.Entity,
                a => new ClientCaps(a.Mon, a.Osd),
                StringComparer.Ordinal
            ),
            ErasureProfiles = wire.ErasureProfiles.ToImmutableSortedDictionary(
                p => p.Name,
                p => PoolCodec.FromWire(p.Options),
                StringComparer.Ordinal
            ),
            FullRatio = wire.FullRatio,
            NearfullRatio = wire.NearfullRatio,
            BackfillfullRatio = wire.BackfillfullRatio,
            Parent = wire.Parent,
            Milestone = wire.Milestone,
            RemovedPools = IdRangeSet.FromWire(wire.RemovedPools),
            Monitors = MonitorMap.FromWire(wire.Monitors),
            Namespaces = NamespaceCodec.Apply(
                ImmutableSortedDictionary<NamespaceId, NamespaceState>.Empty,
                wire.Namespaces
            ),
            NamespacesPrunedIn = new Epoch(wire.NamespacesPrunedIn),
            Snapshots = SnapshotSetCodec.Apply(
                ImmutableSortedDictionary<NamespaceId, SnapshotSet>.Empty,
                wire.Snapshots
            ),
            NewestSnapshot = wire.NewestSnapshot,
            LastSnapshotEpoch = new Epoch(wire.LastSnapshotEpoch),
            SnapshotTrims = OsdMap.ApplySnapshotTrims(ImmutableSortedDictionary<long, Epoch>.Empty, wire.SnapshotTrims),
            SnapshotSchedules = SnapshotScheduleCodec.Apply(
                ImmutableSortedDictionary<NamespaceId, SnapshotSchedule>.Empty,
                wire.SnapshotSchedules
            ),
            VolumeFences = Volumes.VolumeFences.Apply(old: null, wire.VolumeFences),
            Losses = LossTable.FromWire(wire.Losses),
            Revocations = RevocationList.FromWire(wire.Keys),
        };
    }

    /// <summary>Returns the OSD states, indexed by ID. An unused ID has a null entry.</summary>
    private static ImmutableArray<OsdState?> DecodeOsds(Wire.OsdMapFull wire)
    {
        var osds = new OsdState?[MapLimits.ValidateMaxOsd(wire.MaxOsd)];
        foreach (Wire.OsdState osd in wire.Osds)
        {
            osds[osd.Id] = OsdStateCodec.Decode(osd, from: null);
        }

        return ImmutableArray.Create(osds);
    }
}
