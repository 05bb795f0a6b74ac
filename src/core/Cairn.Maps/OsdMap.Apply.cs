using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Codecs;
using Cairn.Maps.History;
using Cairn.Maps.Monitors;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    /// <summary>Applies an incremental and returns the map of the next epoch.</summary>
    /// <exception cref="OsdMapMismatchException">
    /// The incremental belongs to another cluster or epoch, or its CRC does not match the result. The caller must fetch
    /// the full map.
    /// </exception>
    /// <exception cref="DivergentMapException">
    /// The incremental belongs to a divergent history: its parent is a different map of this epoch.
    /// </exception>
    /// <exception cref="MapFormatException">The incremental contains invalid data.</exception>
    public OsdMap Apply(OsdMapIncremental incremental) => Apply(incremental, verifyCrc: true);

    /// <summary>
    /// Applies consecutive incrementals. Only the last CRC is verified, because computing one encodes the whole map.
    /// </summary>
    /// <inheritdoc cref="Apply(OsdMapIncremental)"/>
    public OsdMap ApplyAll(IEnumerable<OsdMapIncremental> incrementals)
    {
        (OsdMap map, OsdMapIncremental? last) = (this, null);
        foreach (OsdMapIncremental next in incrementals)
        {
            (map, last) = (last is null ? map : map.Apply(last, verifyCrc: false), next);
        }

        return last is null ? map : map.Apply(last);
    }

    private OsdMap Apply(OsdMapIncremental incremental, bool verifyCrc)
    {
        if (incremental.Fsid != Fsid)
        {
            throw new OsdMapMismatchException(
                $"incremental {incremental.Epoch} belongs to cluster {incremental.Fsid}, but the map belongs to cluster {Fsid}"
            );
        }

        if (incremental.Epoch != Epoch.Next)
        {
            throw new OsdMapMismatchException($"incremental {incremental.Epoch} does not follow epoch {Epoch}");
        }

        if (incremental.Parent != 0 ? incremental.Parent != Digest : Parent != 0)
        {
            throw new DivergentMapException($"incremental {incremental.Epoch} is not based on the local map {Version}");
        }

        OsdMap next = MapFormatException.DecodeOrThrow("OSDMap incremental", incremental.Wire, Apply);
        if (verifyCrc && next.ComputeCrc() is var crc && crc != incremental.FullCrc)
        {
            throw new OsdMapMismatchException(
                $"incremental {incremental.Epoch} produced a map with CRC {crc:x8}, expected {incremental.FullCrc:x8}"
            );
        }

        return next.WithDigest(incremental.Digest);
    }

    private OsdMap Apply(Wire.OsdMapDelta delta) =>
        this with
        {
            Epoch = new Epoch(delta.Epoch),
            ModifiedUnixMs = delta.ModifiedUnixMs,
            Flags = delta.HasFlags ? (OsdMapFlags)delta.Flags : Flags,
            Osds = ApplyOsdChanges(delta),
            Pools = Pools
                .RemoveRange(delta.RemovedPools)
                .SetItems(delta.Pools.Select(p => KeyValuePair.Create(p.Id, PoolCodec.FromWire(p)))),
            PoolIdentities = PoolIdentities
                .RemoveRange(delta.RemovedPools)
                .SetItems(delta.PoolIdentities.Select(static p => KeyValuePair.Create(p.Pool, p.Identity))),
            MaxPoolId = delta.HasMaxPoolId ? delta.MaxPoolId : MaxPoolId,
            Crush = delta.HasCrush ? CrushCodec.Decode(delta.Crush) : Crush,
            PgTemp = ApplyPgOverrides(PgTemp, delta.PgTemp, PoolCodec.DecodeOsds),
            PrimaryTemp = ApplyPgOverrides(PrimaryTemp, delta.PrimaryTemp, PoolCodec.DecodeOsd),
            PgUpmap = ApplyPgOverrides(PgUpmap, delta.PgUpmap, PoolCodec.DecodeOsds),
            PgUpmapItems = ApplyPgOverrides(PgUpmapItems, delta.PgUpmapItems, PoolCodec.DecodeUpmapItems),
            Blocklist = Blocklist
                .RemoveRange(delta.RemovedBlocklist)
                .SetItems(delta.Blocklist.Select(b => KeyValuePair.Create(b.Entity, b.UntilUnixMs))),
            Auth = Auth.RemoveRange(delta.RemovedAuth)
                .SetItems(delta.Auth.Select(a => KeyValuePair.Create(a.Entity, new ClientCaps(a.Mon, a.Osd)))),
            ErasureProfiles = ErasureProfiles
                .RemoveRange(delta.RemovedErasureProfiles)
                .SetItems(
                    delta.ErasureProfiles.Select(p => KeyValuePair.Create(p.Name, PoolCodec.FromWire(p.Options)))
                ),
            FullRatio = delta.HasFullRatio ? delta.FullRatio : FullRatio,
            NearfullRatio = delta.HasNearfullRatio ? delta.NearfullRatio : NearfullRatio,
            BackfillfullRatio = delta.HasBackfillfullRatio ? delta.BackfillfullRatio : BackfillfullRatio,
            Parent = delta.Parent,
            Milestone = delta.HasMilestone ? delta.Milestone : Milestone,
            RemovedPools =
                delta.RemovedPoolRanges.Count > 0 ? IdRangeSet.FromWire(delta.RemovedPoolRanges) : RemovedPools,
            Monitors = delta.Monitors is { } monitors ? MonitorMap.FromWire(monitors) : Monitors,
            Namespaces = NamespaceCodec.Apply(Namespaces, delta.Namespaces),
            NamespacesPrunedIn = delta.HasNamespacesPrunedIn ? new Epoch(delta.NamespacesPrunedIn) : NamespacesPrunedIn,
            Snapshots = SnapshotSetCodec.Apply(Snapshots, delta.Snapshots),
            NewestSnapshot = delta.HasNewestSnapshot ? delta.NewestSnapshot : NewestSnapshot,
            LastSnapshotEpoch = delta.HasLastSnapshotEpoch ? new Epoch(delta.LastSnapshotEpoch) : LastSnapshotEpoch,
            SnapshotTrims = ApplySnapshotTrims(SnapshotTrims, delta.SnapshotTrims),
            SnapshotSchedules = SnapshotScheduleCodec.Apply(SnapshotSchedules, delta.SnapshotSchedules),
            VolumeFences = Volumes.VolumeFences.Apply(VolumeFences, delta.VolumeFences),
            Revocations = delta.Keys is { } keys ? RevocationList.FromWire(keys) : Revocations,
        };

    internal static ImmutableSortedDictionary<long, Epoch> ApplySnapshotTrims(
        ImmutableSortedDictionary<long, Epoch> old,
        IReadOnlyCollection<Wire.SnapshotTrim> changes
    ) =>
        changes.Count == 0
            ? old
            : old.RemoveRange(changes.Select(static t => t.Pool))
                .AddRange(
                    changes
                        .Where(static t => t.Since != 0)
                        .Select(static t => KeyValuePair.Create(t.Pool, new Epoch(t.Since)))
                );

    private ImmutableArray<OsdState?> ApplyOsdChanges(Wire.OsdMapDelta delta)
    {
        if (delta.Osds.Count == 0 && delta.RemovedOsds.Count == 0 && !delta.HasMaxOsd)
        {
            return Osds;
        }

        var osds = new OsdState?[delta.HasMaxOsd ? MapLimits.ValidateMaxOsd(delta.MaxOsd) : Osds.Length];
        Osds.AsSpan(0, Math.Min(Osds.Length, osds.Length)).CopyTo(osds);
        foreach (uint id in delta.RemovedOsds)
        {
            osds[id] = null;
        }

        foreach (Wire.OsdState osd in delta.Osds)
        {
            osds[osd.Id] = OsdStateCodec.Decode(osd, osds[osd.Id]);
        }

        return ImmutableArray.Create(osds);
    }

    private static ImmutableSortedDictionary<PgId, T> ApplyPgOverrides<T>(
        ImmutableSortedDictionary<PgId, T> old,
        IEnumerable<Wire.PgOsds> changes,
        Func<Wire.PgOsds, T> decode
    )
    {
        ImmutableSortedDictionary<PgId, T> updated = old;
        foreach (Wire.PgOsds change in changes)
        {
            updated =
                change.Osds.Count == 0
                    ? updated.Remove(PoolCodec.DecodePg(change))
                    : updated.SetItem(PoolCodec.DecodePg(change), decode(change));
        }

        return updated;
    }
}
