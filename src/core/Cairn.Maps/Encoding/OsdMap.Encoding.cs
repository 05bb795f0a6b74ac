using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Monitors;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    // `with` copies the field; the next map takes over what it has in common with this one.
    private MapEncoding? _encoding;

    private MapEncoding Encoding =>
        _encoding is { } known && ReferenceEquals(known.Map, this) ? known : _encoding = new MapEncoding(this, _encoding);

    /// <summary>The canonical encoding: equal maps, equal bytes.</summary>
    public byte[] Encode() => Encoding.ToArray();

    /// <summary>
    /// The CRC-32C by which programs of every age check what an incremental gave: of the part of the encoding that all know.
    /// </summary>
    public uint ComputeCrc() => Encoding.ComputeCrc();

    /// <exception cref="MapFormatException">The bytes are no OSDMap.</exception>
    public static OsdMap Decode(ReadOnlySpan<byte> bytes) =>
        MapFormatException.Guard(
            "OSDMap", bytes.ToArray(), static b => FromWire(Wire.OsdMapFull.Parser.ParseFrom(b)).Named(MapEncoding.DigestOf(b)));

    /// <summary>
    /// As the other, of a map that a program encoded which may not have known all of it: its digest is that of the whole.
    /// </summary>
    /// <exception cref="MapFormatException">The bytes are no OSDMap.</exception>
    public static OsdMap Decode(ReadOnlySpan<byte> bytes, ulong digest) => Decode(bytes).Named(digest);

    private static OsdMap FromWire(Wire.OsdMapFull wire)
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
            Snapshots = SnapshotCodec.Apply(ImmutableSortedDictionary<NamespaceId, SnapshotSet>.Empty, wire.Snapshots),
            NewestSnapshot = wire.NewestSnapshot,
            SnapshotsMadeIn = new Epoch(wire.SnapshotsMadeIn),
            SnapshotTrims = ApplyTrims(ImmutableSortedDictionary<long, Epoch>.Empty, wire.SnapshotTrims),
            SnapshotSchedules = ScheduleCodec.Apply(ImmutableSortedDictionary<NamespaceId, SnapshotSchedule>.Empty, wire.SnapshotSchedules),
            Keys = KeyBook.FromWire(wire.Keys),
        };
    }
}
