using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Google.Protobuf;

namespace Cairn.Maps.Codecs;

/// <summary>Computes the changes between two maps. Parts that are the same instance are not compared.</summary>
internal static class OsdMapDiff
{
    /// <summary>Returns the changes that turn the old map into the current one.</summary>
    public static Wire.OsdMapDelta Compute(OsdMap old, OsdMap current)
    {
        var delta = new Wire.OsdMapDelta
        {
            Fsid = ByteString.CopyFrom(current.Fsid.ToByteArray(bigEndian: true)),
            Epoch = current.Epoch.Value,
            ModifiedUnixMs = current.ModifiedUnixMs,
            Parent = current.Parent,
        };

        AddScalars(delta, old, current);
        AddOsds(delta, old.Osds, current.Osds);
        AddPools(delta, old.Pools, current.Pools);
        AddCrush(delta, old, current);
        AddPgOverrides(delta, old, current);
        AddBlocklist(delta, old.Blocklist, current.Blocklist);
        AddAuth(delta, old.Auth, current.Auth);
        AddErasureProfiles(delta, old, current);
        AddReplacedParts(delta, old, current);
        AddVolumeFences(delta, old, current);
        AddLosses(delta, old, current);
        AddNamespaces(delta, old.Namespaces, current.Namespaces);
        AddSnapshots(delta, old, current);
        AddSnapshotTrims(delta, old.SnapshotTrims, current.SnapshotTrims);
        return delta;
    }

    private static void AddCrush(Wire.OsdMapDelta delta, OsdMap old, OsdMap current)
    {
        if (ReferenceEquals(old.Crush, current.Crush))
        {
            return;
        }

        ByteString before = CrushCodec.Encode(old.Crush);
        ByteString after = CrushCodec.Encode(current.Crush);
        if (!before.Equals(after))
        {
            delta.Crush = after;
        }
    }

    private static void AddPgOverrides(Wire.OsdMapDelta delta, OsdMap old, OsdMap current)
    {
        delta.PgTemp.AddRange(DiffEntries(old.PgTemp, current.PgTemp, HaveSameItems, PoolCodec.ToWire));
        delta.PrimaryTemp.AddRange(
            DiffEntries(old.PrimaryTemp, current.PrimaryTemp, (a, b) => a == b, PoolCodec.ToWire)
        );
        delta.PgUpmap.AddRange(DiffEntries(old.PgUpmap, current.PgUpmap, HaveSameItems, PoolCodec.ToWire));
        delta.PgUpmapItems.AddRange(
            DiffEntries(old.PgUpmapItems, current.PgUpmapItems, HaveSameItems, PoolCodec.ToWire)
        );
    }

    private static bool HaveSameItems<T>(ImmutableArray<T> a, ImmutableArray<T> b)
        where T : IEquatable<T> => a.AsSpan().SequenceEqual(b.AsSpan());

    /// <summary>Adds the parts of the map that an incremental carries in full whenever they change.</summary>
    private static void AddReplacedParts(Wire.OsdMapDelta delta, OsdMap old, OsdMap current)
    {
        if (!ReferenceEquals(old.RemovedPools, current.RemovedPools))
        {
            delta.RemovedPoolRanges.AddRange(current.RemovedPools.ToWire());
        }

        if (!ReferenceEquals(old.PoolIdentities, current.PoolIdentities))
        {
            delta.PoolIdentities.AddRange(PoolCodec.ToWire(current.PoolIdentities));
        }

        if (!ReferenceEquals(old.Monitors, current.Monitors))
        {
            delta.Monitors = current.Monitors.ToWire();
        }

        if (!ReferenceEquals(old.Revocations, current.Revocations))
        {
            delta.Keys = current.Revocations.ToWire();
        }
    }

    private static void AddVolumeFences(Wire.OsdMapDelta delta, OsdMap old, OsdMap current)
    {
        if (!ReferenceEquals(old.VolumeFences, current.VolumeFences))
        {
            delta.VolumeFences = current.VolumeFences?.ToWire(after: old.Epoch);
        }
    }

    private static void AddLosses(Wire.OsdMapDelta delta, OsdMap old, OsdMap current)
    {
        if (ReferenceEquals(old.Losses, current.Losses))
        {
            return;
        }

        Wire.LossList losses = current.Losses.ToWire();
        if (!losses.Equals(old.Losses.ToWire()))
        {
            delta.Losses = losses;
        }
    }

    /// <summary>Adds the single-valued fields that have changed.</summary>
    private static void AddScalars(Wire.OsdMapDelta delta, OsdMap old, OsdMap current)
    {
        if (old.Flags != current.Flags)
        {
            delta.Flags = (uint)current.Flags;
        }

        if (old.MaxPoolId != current.MaxPoolId)
        {
            delta.MaxPoolId = current.MaxPoolId;
        }

        if (!old.FullRatio.Equals(current.FullRatio))
        {
            delta.FullRatio = current.FullRatio;
        }

        if (!old.NearfullRatio.Equals(current.NearfullRatio))
        {
            delta.NearfullRatio = current.NearfullRatio;
        }

        if (!old.BackfillfullRatio.Equals(current.BackfillfullRatio))
        {
            delta.BackfillfullRatio = current.BackfillfullRatio;
        }

        if (old.NamespacesPrunedIn != current.NamespacesPrunedIn)
        {
            delta.NamespacesPrunedIn = current.NamespacesPrunedIn.Value;
        }

        if (old.NewestSnapshot != current.NewestSnapshot)
        {
            delta.NewestSnapshot = current.NewestSnapshot;
        }

        if (old.LastSnapshotEpoch != current.LastSnapshotEpoch)
        {
            delta.LastSnapshotEpoch = current.LastSnapshotEpoch.Value;
        }

        if (old.Milestone != current.Milestone)
        {
            delta.Milestone = current.Milestone;
        }

        if (old.Osds.Length != current.Osds.Length)
        {
            delta.MaxOsd = (uint)current.Osds.Length;
        }
    }

    /// <summary>
    /// Adds the OSDs that were removed, and the changed fields of the others. The arrays are indexed by OSD ID, and an
    /// unused ID has a null entry.
    /// </summary>
    private static void AddOsds(
        Wire.OsdMapDelta delta,
        ImmutableArray<OsdState?> old,
        ImmutableArray<OsdState?> current
    )
    {
        bool isSameArray = old == current;
        if (isSameArray)
        {
            return;
        }

        for (int id = 0; id < current.Length; id++)
        {
            OsdState? before = id < old.Length ? old[id] : null;
            OsdState? after = current[id];
            if (ReferenceEquals(before, after) || before == after)
            {
                continue;
            }

            if (after is null)
            {
                delta.RemovedOsds.Add((uint)id);
            }
            else
            {
                delta.Osds.Add(OsdStateCodec.Encode(id, after, from: before));
            }
        }
    }

    /// <summary>Adds the new and changed pools, and the IDs of the removed ones.</summary>
    private static void AddPools(
        Wire.OsdMapDelta delta,
        ImmutableSortedDictionary<long, Pool> old,
        ImmutableSortedDictionary<long, Pool> current
    )
    {
        if (ReferenceEquals(old, current))
        {
            return;
        }

        foreach (Pool pool in current.Values)
        {
            if (!old.TryGetValue(pool.Id, out Pool? before) || !PoolCodec.AreEqual(before, pool))
            {
                delta.Pools.Add(PoolCodec.ToWire(pool));
            }
        }

        delta.RemovedPools.AddRange(old.Keys.Where(id => !current.ContainsKey(id)));
    }

    /// <summary>Returns the new and changed entries. A removed entry is returned as an entry without OSDs.</summary>
    private static IEnumerable<Wire.PgOsds> DiffEntries<T>(
        ImmutableSortedDictionary<PgId, T> old,
        ImmutableSortedDictionary<PgId, T> current,
        Func<T, T, bool> areEqual,
        Func<PgId, T, Wire.PgOsds> encode
    )
    {
        if (ReferenceEquals(old, current))
        {
            yield break;
        }

        // Both dictionaries are sorted, so they are merged in one pass. A backfill has tens of thousands of entries and
        // changes a few in each epoch.
        using IEnumerator<KeyValuePair<PgId, T>> oldEntries = old.GetEnumerator();
        using IEnumerator<KeyValuePair<PgId, T>> newEntries = current.GetEnumerator();
        bool hasOld = oldEntries.MoveNext();
        bool hasNew = newEntries.MoveNext();
        while (hasOld && hasNew)
        {
            (PgId oldPg, T oldValue) = oldEntries.Current;
            (PgId newPg, T newValue) = newEntries.Current;
            int order = oldPg.CompareTo(newPg);
            if (order < 0)
            {
                // Only the old dictionary has this PG.
                yield return CreateRemovalEntry(oldPg);
                hasOld = oldEntries.MoveNext();
            }
            else if (order > 0)
            {
                // Only the current dictionary has this PG.
                yield return encode(newPg, newValue);
                hasNew = newEntries.MoveNext();
            }
            else
            {
                if (!areEqual(oldValue, newValue))
                {
                    yield return encode(newPg, newValue);
                }

                hasOld = oldEntries.MoveNext();
                hasNew = newEntries.MoveNext();
            }
        }

        // One dictionary is exhausted, so the remaining entries of the other were all removed or are all new.
        while (hasOld)
        {
            yield return CreateRemovalEntry(oldEntries.Current.Key);
            hasOld = oldEntries.MoveNext();
        }

        while (hasNew)
        {
            yield return encode(newEntries.Current.Key, newEntries.Current.Value);
            hasNew = newEntries.MoveNext();
        }
    }

    private static Wire.PgOsds CreateRemovalEntry(PgId pg) => new() { Pool = pg.Pool, Seed = pg.Seed };

    /// <summary>Adds the entries that are new or have another expiry time, and the names of the removed ones.</summary>
    private static void AddBlocklist(
        Wire.OsdMapDelta delta,
        ImmutableSortedDictionary<string, long> old,
        ImmutableSortedDictionary<string, long> current
    )
    {
        if (ReferenceEquals(old, current))
        {
            return;
        }

        foreach (KeyValuePair<string, long> entry in current)
        {
            if (!old.TryGetValue(entry.Key, out long before) || before != entry.Value)
            {
                delta.Blocklist.Add(MapEntryCodec.ToWire(entry));
            }
        }

        delta.RemovedBlocklist.AddRange(old.Keys.Where(entity => !current.ContainsKey(entity)));
    }

    /// <summary>Adds the clients that are new or have other capabilities, and the names of the removed ones.</summary>
    private static void AddAuth(
        Wire.OsdMapDelta delta,
        ImmutableSortedDictionary<string, ClientCaps> old,
        ImmutableSortedDictionary<string, ClientCaps> current
    )
    {
        if (ReferenceEquals(old, current))
        {
            return;
        }

        foreach (KeyValuePair<string, ClientCaps> entry in current)
        {
            if (!old.TryGetValue(entry.Key, out ClientCaps? before) || before != entry.Value)
            {
                delta.Auth.Add(MapEntryCodec.ToWire(entry));
            }
        }

        delta.RemovedAuth.AddRange(old.Keys.Where(entity => !current.ContainsKey(entity)));
    }

    /// <summary>
    /// Adds the new, changed and removed namespaces. States are immutable, so they are compared by reference.
    /// </summary>
    private static void AddNamespaces(
        Wire.OsdMapDelta delta,
        ImmutableSortedDictionary<NamespaceId, NamespaceState> old,
        ImmutableSortedDictionary<NamespaceId, NamespaceState> current
    )
    {
        if (ReferenceEquals(old, current))
        {
            return;
        }

        foreach ((NamespaceId id, NamespaceState state) in current)
        {
            if (!old.TryGetValue(id, out NamespaceState? before) || !ReferenceEquals(before, state))
            {
                delta.Namespaces.Add(NamespaceCodec.ToWire(state));
            }
        }

        IEnumerable<NamespaceId> removed = old.Keys.Where(id => !current.ContainsKey(id));
        delta.Namespaces.AddRange(removed.Select(NamespaceCodec.CreateRemovalEntry));
    }

    private static void AddSnapshots(Wire.OsdMapDelta delta, OsdMap old, OsdMap current)
    {
        if (!ReferenceEquals(old.Snapshots, current.Snapshots))
        {
            delta.Snapshots.AddRange(SnapshotSetCodec.Diff(old.Snapshots, current.Snapshots));
        }

        if (!ReferenceEquals(old.SnapshotSchedules, current.SnapshotSchedules))
        {
            delta.SnapshotSchedules.AddRange(
                SnapshotScheduleCodec.Diff(old.SnapshotSchedules, current.SnapshotSchedules)
            );
        }
    }

    /// <summary>Adds the new and changed trims. A removed trim is added as an entry without an epoch.</summary>
    private static void AddSnapshotTrims(
        Wire.OsdMapDelta delta,
        ImmutableSortedDictionary<long, Epoch> old,
        ImmutableSortedDictionary<long, Epoch> current
    )
    {
        if (ReferenceEquals(old, current))
        {
            return;
        }

        foreach (KeyValuePair<long, Epoch> trim in current)
        {
            if (old.GetValueOrDefault(trim.Key) != trim.Value)
            {
                delta.SnapshotTrims.Add(MapEntryCodec.ToWire(trim));
            }
        }

        IEnumerable<long> removed = old.Keys.Where(pool => !current.ContainsKey(pool));
        delta.SnapshotTrims.AddRange(removed.Select(static pool => new Wire.SnapshotTrim { Pool = pool }));
    }

    private static void AddErasureProfiles(Wire.OsdMapDelta delta, OsdMap old, OsdMap current)
    {
        if (ReferenceEquals(old.ErasureProfiles, current.ErasureProfiles))
        {
            return;
        }

        foreach (KeyValuePair<string, ImmutableSortedDictionary<string, string>> profile in current.ErasureProfiles)
        {
            if (!old.ErasureProfiles.TryGetValue(profile.Key, out var before) || !before.SequenceEqual(profile.Value))
            {
                delta.ErasureProfiles.Add(MapEntryCodec.ToWire(profile));
            }
        }

        IEnumerable<string> removed = old.ErasureProfiles.Keys.Where(name =>
            !current.ErasureProfiles.ContainsKey(name)
        );
        delta.RemovedErasureProfiles.AddRange(removed);
    }
}
