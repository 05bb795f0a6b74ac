using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Google.Protobuf;

namespace Cairn.Maps.Codecs;

/// <summary>Computes the changes between two maps. Parts that are the same instance are not compared.</summary>
internal static class OsdMapDiff
{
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
        if (
            !ReferenceEquals(old.Crush, current.Crush)
            && !CrushCodec.Encode(old.Crush).Equals(CrushCodec.Encode(current.Crush))
        )
        {
            delta.Crush = CrushCodec.Encode(current.Crush);
        }

        delta.PgTemp.AddRange(
            DiffEntries(old.PgTemp, current.PgTemp, (a, b) => a.AsSpan().SequenceEqual(b.AsSpan()), PoolCodec.ToWire)
        );
        delta.PrimaryTemp.AddRange(
            DiffEntries(old.PrimaryTemp, current.PrimaryTemp, (a, b) => a == b, PoolCodec.ToWire)
        );
        delta.PgUpmap.AddRange(
            DiffEntries(old.PgUpmap, current.PgUpmap, (a, b) => a.AsSpan().SequenceEqual(b.AsSpan()), PoolCodec.ToWire)
        );
        delta.PgUpmapItems.AddRange(
            DiffEntries(
                old.PgUpmapItems,
                current.PgUpmapItems,
                (a, b) => a.AsSpan().SequenceEqual(b.AsSpan()),
                PoolCodec.ToWire
            )
        );
        AddBlocklist(delta, old.Blocklist, current.Blocklist);
        AddAuth(delta, old.Auth, current.Auth);
        AddErasureProfiles(delta, old, current);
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

        delta.VolumeFences = ReferenceEquals(old.VolumeFences, current.VolumeFences)
            ? null
            : current.VolumeFences?.ToWire(old.Epoch);
        AddNamespaces(delta, old.Namespaces, current.Namespaces);
        AddSnapshots(delta, old, current);
        return delta;
    }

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

    private static void AddOsds(
        Wire.OsdMapDelta delta,
        ImmutableArray<OsdState?> old,
        ImmutableArray<OsdState?> current
    )
    {
        if (old == current)
        {
            return;
        }

        for (int id = 0; id < current.Length; id++)
        {
            OsdState? before = id < old.Length ? old[id] : null;
            if (ReferenceEquals(before, current[id]) || before == current[id])
            {
                continue;
            }

            if (current[id] is { } state)
            {
                delta.Osds.Add(OsdStateCodec.Encode(id, state, before));
            }
            else
            {
                delta.RemovedOsds.Add((uint)id);
            }
        }
    }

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

        delta.Pools.AddRange(
            current
                .Values.Where(p => !old.TryGetValue(p.Id, out Pool? before) || !PoolCodec.AreEqual(before, p))
                .Select(PoolCodec.ToWire)
        );
        delta.RemovedPools.AddRange(old.Keys.Where(id => !current.ContainsKey(id)));
    }

    // Returns new and changed entries. A removed entry is returned as an entry without OSDs.
    private static IEnumerable<Wire.PgOsds> DiffEntries<T>(
        ImmutableSortedDictionary<PgId, T> old,
        ImmutableSortedDictionary<PgId, T> current,
        Func<T, T, bool> same,
        Func<PgId, T, Wire.PgOsds> encode
    )
    {
        if (ReferenceEquals(old, current))
        {
            yield break;
        }

        // Both are sorted, so they are merged in one pass. A backfill has tens of thousands of entries and changes a
        // few in each epoch.
        using IEnumerator<KeyValuePair<PgId, T>> before = old.GetEnumerator(),
            after = current.GetEnumerator();
        (bool hasBefore, bool hasAfter) = (before.MoveNext(), after.MoveNext());
        while (hasBefore || hasAfter)
        {
            int order =
                !hasAfter ? -1
                : !hasBefore ? 1
                : before.Current.Key.CompareTo(after.Current.Key);
            if (order < 0)
            {
                yield return new Wire.PgOsds { Pool = before.Current.Key.Pool, Seed = before.Current.Key.Seed };
            }
            else if (order > 0 || !same(before.Current.Value, after.Current.Value))
            {
                yield return encode(after.Current.Key, after.Current.Value);
            }

            hasBefore = order > 0 ? hasBefore : before.MoveNext();
            hasAfter = order < 0 ? hasAfter : after.MoveNext();
        }
    }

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

        delta.Blocklist.AddRange(
            current
                .Where(b => !old.TryGetValue(b.Key, out long until) || until != b.Value)
                .Select(b => new Wire.BlocklistEntry { Entity = b.Key, UntilUnixMs = b.Value })
        );
        delta.RemovedBlocklist.AddRange(old.Keys.Where(b => !current.ContainsKey(b)));
    }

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

        delta.Auth.AddRange(
            current
                .Where(a => !old.TryGetValue(a.Key, out ClientCaps? before) || before != a.Value)
                .Select(a => new Wire.AuthEntry
                {
                    Entity = a.Key,
                    Mon = a.Value.Mon,
                    Osd = a.Value.Osd,
                })
        );
        delta.RemovedAuth.AddRange(old.Keys.Where(a => !current.ContainsKey(a)));
    }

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

        delta.Namespaces.AddRange(
            current
                .Where(n => !old.TryGetValue(n.Key, out NamespaceState? before) || !ReferenceEquals(before, n.Value))
                .Select(static n => NamespaceCodec.ToWire(n.Value))
        );
        delta.Namespaces.AddRange(
            old.Keys.Where(id => !current.ContainsKey(id)).Select(NamespaceCodec.CreateRemovalEntry)
        );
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

        if (!ReferenceEquals(old.SnapshotTrims, current.SnapshotTrims))
        {
            delta.SnapshotTrims.AddRange(
                current
                    .SnapshotTrims.Where(t => old.SnapshotTrims.GetValueOrDefault(t.Key) != t.Value)
                    .Select(static t => new Wire.SnapshotTrim { Pool = t.Key, Since = t.Value.Value })
            );
            delta.SnapshotTrims.AddRange(
                old.SnapshotTrims.Keys.Where(p => !current.SnapshotTrims.ContainsKey(p))
                    .Select(static p => new Wire.SnapshotTrim { Pool = p })
            );
        }
    }

    private static void AddErasureProfiles(Wire.OsdMapDelta delta, OsdMap old, OsdMap current)
    {
        if (ReferenceEquals(old.ErasureProfiles, current.ErasureProfiles))
        {
            return;
        }

        delta.ErasureProfiles.AddRange(
            current
                .ErasureProfiles.Where(p =>
                    !old.ErasureProfiles.TryGetValue(p.Key, out var before) || !before.SequenceEqual(p.Value)
                )
                .Select(p => new Wire.ErasureProfile { Name = p.Key, Options = { PoolCodec.ToWire(p.Value) } })
        );
        delta.RemovedErasureProfiles.AddRange(
            old.ErasureProfiles.Keys.Where(p => !current.ErasureProfiles.ContainsKey(p))
        );
    }
}
