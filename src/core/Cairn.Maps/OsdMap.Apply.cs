using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Codecs;
using Cairn.Maps.History;
using Cairn.Maps.Losses;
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
        // Each incremental is held back until the next one shows that it is not the last.
        OsdMap map = this;
        OsdMapIncremental? pending = null;
        foreach (OsdMapIncremental next in incrementals)
        {
            if (pending is not null)
            {
                map = map.Apply(pending, verifyCrc: false);
            }

            pending = next;
        }

        return pending is null ? map : map.Apply(pending, verifyCrc: true);
    }

    /// <summary>Checks that an incremental directly follows this map, and returns the map that it produces.</summary>
    private OsdMap Apply(OsdMapIncremental incremental, bool verifyCrc)
    {
        if (incremental.Fsid != Fsid)
        {
            throw new OsdMapMismatchException(
                $"incremental {incremental.Epoch} belongs to cluster {incremental.Fsid}, "
                    + $"but the map belongs to cluster {Fsid}"
            );
        }

        if (incremental.Epoch != Epoch.Next)
        {
            throw new OsdMapMismatchException($"incremental {incremental.Epoch} does not follow epoch {Epoch}");
        }

        if (!IsParentOf(incremental))
        {
            throw new DivergentMapException($"incremental {incremental.Epoch} is not based on the local map {Version}");
        }

        OsdMap next = MapFormatException.DecodeOrThrow("OSDMap incremental", incremental.Wire, ApplyDelta);
        if (verifyCrc)
        {
            VerifyCrc(next, incremental);
        }

        return next.WithDigest(incremental.Digest);
    }

    private bool IsParentOf(OsdMapIncremental incremental)
    {
        if (incremental.Parent == 0)
        {
            // Once monitors record the parent of a map, they always do.
            return Parent == 0;
        }

        return incremental.Parent == Digest;
    }

    private static void VerifyCrc(OsdMap result, OsdMapIncremental incremental)
    {
        uint crc = result.ComputeCrc();
        if (crc != incremental.FullCrc)
        {
            throw new OsdMapMismatchException(
                $"incremental {incremental.Epoch} produced a map with CRC {crc:x8}, expected {incremental.FullCrc:x8}"
            );
        }
    }

    /// <summary>Returns this map with the delta's changes. A field that the delta omits keeps its value.</summary>
    private OsdMap ApplyDelta(Wire.OsdMapDelta delta) =>
        this with
        {
            Epoch = new Epoch(delta.Epoch),
            ModifiedUnixMs = delta.ModifiedUnixMs,
            Flags = delta.HasFlags ? (OsdMapFlags)delta.Flags : Flags,
            Osds = ApplyOsdChanges(delta),
            Pools = ApplyPoolChanges(delta),
            PoolIdentities = ApplyPoolIdentityChanges(delta),
            MaxPoolId = delta.HasMaxPoolId ? delta.MaxPoolId : MaxPoolId,
            Crush = delta.HasCrush ? CrushCodec.Decode(delta.Crush) : Crush,
            PgTemp = ApplyPgOverrides(PgTemp, delta.PgTemp, PoolCodec.DecodeOsds),
            PrimaryTemp = ApplyPgOverrides(PrimaryTemp, delta.PrimaryTemp, PoolCodec.DecodeOsd),
            PgUpmap = ApplyPgOverrides(PgUpmap, delta.PgUpmap, PoolCodec.DecodeOsds),
            PgUpmapItems = ApplyPgOverrides(PgUpmapItems, delta.PgUpmapItems, PoolCodec.DecodeUpmapItems),
            Blocklist = ApplyBlocklistChanges(delta),
            Auth = ApplyAuthChanges(delta),
            ErasureProfiles = ApplyErasureProfileChanges(delta),
            FullRatio = delta.HasFullRatio ? delta.FullRatio : FullRatio,
            NearfullRatio = delta.HasNearfullRatio ? delta.NearfullRatio : NearfullRatio,
            BackfillfullRatio = delta.HasBackfillfullRatio ? delta.BackfillfullRatio : BackfillfullRatio,
            Parent = delta.Parent,
            Milestone = delta.HasMilestone ? delta.Milestone : Milestone,
            RemovedPools =
                delta.RemovedPoolRanges.Count > 0 ? IdRangeSet.FromWire(delta.RemovedPoolRanges) : RemovedPools,
            Monitors = delta.Monitors is null ? Monitors : MonitorMap.FromWire(delta.Monitors),
            Namespaces = NamespaceCodec.Apply(Namespaces, delta.Namespaces),
            NamespacesPrunedIn = delta.HasNamespacesPrunedIn ? new Epoch(delta.NamespacesPrunedIn) : NamespacesPrunedIn,
            Snapshots = SnapshotSetCodec.Apply(Snapshots, delta.Snapshots),
            NewestSnapshot = delta.HasNewestSnapshot ? delta.NewestSnapshot : NewestSnapshot,
            LastSnapshotEpoch = delta.HasLastSnapshotEpoch ? new Epoch(delta.LastSnapshotEpoch) : LastSnapshotEpoch,
            SnapshotTrims = ApplySnapshotTrims(SnapshotTrims, delta.SnapshotTrims),
            SnapshotSchedules = SnapshotScheduleCodec.Apply(SnapshotSchedules, delta.SnapshotSchedules),
            VolumeFences = Volumes.VolumeFences.Apply(VolumeFences, delta.VolumeFences),
            Losses = delta.Losses is null ? Losses : LossTable.FromWire(delta.Losses),
            Revocations = delta.Keys is null ? Revocations : RevocationList.FromWire(delta.Keys),
        };

    /// <summary>Applies changed snapshot trims. An entry without an epoch removes the pool's trim.</summary>
    internal static ImmutableSortedDictionary<long, Epoch> ApplySnapshotTrims(
        ImmutableSortedDictionary<long, Epoch> old,
        IReadOnlyCollection<Wire.SnapshotTrim> changes
    )
    {
        if (changes.Count == 0)
        {
            return old;
        }

        IEnumerable<long> changedPools = changes.Select(static trim => trim.Pool);
        IEnumerable<KeyValuePair<long, Epoch>> newTrims = changes
            .Where(static trim => trim.Since != 0)
            .Select(static trim => KeyValuePair.Create(trim.Pool, new Epoch(trim.Since)));
        return old.RemoveRange(changedPools).AddRange(newTrims);
    }

    private ImmutableSortedDictionary<long, Pool> ApplyPoolChanges(Wire.OsdMapDelta delta)
    {
        var changed = delta.Pools.Select(p => KeyValuePair.Create(p.Id, PoolCodec.FromWire(p)));
        return Pools.RemoveRange(delta.RemovedPools).SetItems(changed);
    }

    private ImmutableSortedDictionary<long, ulong> ApplyPoolIdentityChanges(Wire.OsdMapDelta delta)
    {
        var changed = delta.PoolIdentities.Select(static p => KeyValuePair.Create(p.Pool, p.Identity));
        return PoolIdentities.RemoveRange(delta.RemovedPools).SetItems(changed);
    }

    private ImmutableSortedDictionary<string, long> ApplyBlocklistChanges(Wire.OsdMapDelta delta)
    {
        var changed = delta.Blocklist.Select(b => KeyValuePair.Create(b.Entity, b.UntilUnixMs));
        return Blocklist.RemoveRange(delta.RemovedBlocklist).SetItems(changed);
    }

    private ImmutableSortedDictionary<string, ClientCaps> ApplyAuthChanges(Wire.OsdMapDelta delta)
    {
        var changed = delta.Auth.Select(a => KeyValuePair.Create(a.Entity, new ClientCaps(a.Mon, a.Osd)));
        return Auth.RemoveRange(delta.RemovedAuth).SetItems(changed);
    }

    private ImmutableSortedDictionary<string, ImmutableSortedDictionary<string, string>> ApplyErasureProfileChanges(
        Wire.OsdMapDelta delta
    )
    {
        var changed = delta.ErasureProfiles.Select(p => KeyValuePair.Create(p.Name, PoolCodec.FromWire(p.Options)));
        return ErasureProfiles.RemoveRange(delta.RemovedErasureProfiles).SetItems(changed);
    }

    /// <summary>
    /// Returns the OSD states, indexed by ID, after the delta has resized the array and removed or changed OSDs.
    /// </summary>
    private ImmutableArray<OsdState?> ApplyOsdChanges(Wire.OsdMapDelta delta)
    {
        if (delta.Osds.Count == 0 && delta.RemovedOsds.Count == 0 && !delta.HasMaxOsd)
        {
            return Osds;
        }

        int maxOsd = delta.HasMaxOsd ? MapLimits.ValidateMaxOsd(delta.MaxOsd) : Osds.Length;
        var osds = new OsdState?[maxOsd];
        Osds.AsSpan(0, Math.Min(Osds.Length, maxOsd)).CopyTo(osds);

        foreach (uint id in delta.RemovedOsds)
        {
            osds[id] = null;
        }

        foreach (Wire.OsdState osd in delta.Osds)
        {
            osds[osd.Id] = OsdStateCodec.Decode(osd, from: osds[osd.Id]);
        }

        return ImmutableArray.Create(osds);
    }

    /// <summary>Applies changed temp or upmap entries. An entry without OSDs removes the PG's override.</summary>
    private static ImmutableSortedDictionary<PgId, T> ApplyPgOverrides<T>(
        ImmutableSortedDictionary<PgId, T> old,
        IEnumerable<Wire.PgOsds> changes,
        Func<Wire.PgOsds, T> decode
    )
    {
        ImmutableSortedDictionary<PgId, T> updated = old;
        foreach (Wire.PgOsds change in changes)
        {
            PgId pg = PoolCodec.DecodePg(change);
            updated = change.Osds.Count == 0 ? updated.Remove(pg) : updated.SetItem(pg, decode(change));
        }

        return updated;
    }
}
