using System.Collections.Immutable;
using Cairn.Maps.Codecs;
using Cairn.Maps.Namespaces;
using Google.Protobuf;
using Google.Protobuf.Collections;

namespace Cairn.Maps.Snapshots;

/// <summary>
/// Encodes and decodes live snapshots. IDs are delta-encoded, so a snapshot takes about four bytes. An incremental
/// contains only the snapshots that were added or removed.
/// </summary>
internal static class SnapshotSetCodec
{
    public static byte[] Encode(NamespaceId id, SnapshotSet set)
    {
        var wire = new Wire.NamespaceSnapshots { Pool = id.Pool, Name = id.Name };
        AppendSnapshots(wire, set.Ids, set.CreatedUnixS);
        return new Wire.OsdMapFull { Snapshots = { wire } }.ToByteArray();
    }

    public static IEnumerable<Wire.NamespaceSnapshots> Diff(
        ImmutableSortedDictionary<NamespaceId, SnapshotSet> old,
        ImmutableSortedDictionary<NamespaceId, SnapshotSet> now
    )
    {
        foreach (NamespaceId id in now.Keys.Union(old.Keys).Order())
        {
            SnapshotSet before = old.GetValueOrDefault(id, SnapshotSet.Empty);
            SnapshotSet after = now.GetValueOrDefault(id, SnapshotSet.Empty);
            if (!ReferenceEquals(before, after))
            {
                yield return Diff(id, before, after);
            }
        }
    }

    /// <summary>
    /// Applies the changes of each namespace. A namespace that has no snapshots left loses its entry.
    /// </summary>
    public static ImmutableSortedDictionary<NamespaceId, SnapshotSet> Apply(
        ImmutableSortedDictionary<NamespaceId, SnapshotSet> old,
        IReadOnlyCollection<Wire.NamespaceSnapshots> changes
    )
    {
        if (changes.Count == 0)
        {
            return old;
        }

        ImmutableSortedDictionary<NamespaceId, SnapshotSet>.Builder updated = old.ToBuilder();
        foreach (Wire.NamespaceSnapshots change in changes)
        {
            var id = new NamespaceId(change.Pool, change.Name);
            SnapshotSet after = Apply(old.GetValueOrDefault(id, SnapshotSet.Empty), change);
            if (after.IsEmpty)
            {
                updated.Remove(id);
            }
            else
            {
                updated[id] = after;
            }
        }

        return updated.ToImmutable();
    }

    private static Wire.NamespaceSnapshots Diff(NamespaceId id, SnapshotSet before, SnapshotSet after)
    {
        var wire = new Wire.NamespaceSnapshots { Pool = id.Pool, Name = id.Name };

        // New snapshots have higher IDs than all earlier ones.
        int firstNew = after.FindFirstAfter(before.Newest);
        AppendSnapshots(wire, after.Ids[firstNew..], after.CreatedUnixS[firstNew..]);

        ulong lastRemoved = 0;
        foreach (ulong oldId in before.Ids)
        {
            if (!after.Contains(oldId))
            {
                wire.Removed.Add(oldId - lastRemoved);
                lastRemoved = oldId;
            }
        }

        return wire;
    }

    /// <summary>Returns a set without the snapshots that a change removes, and with those that it adds.</summary>
    private static SnapshotSet Apply(SnapshotSet before, Wire.NamespaceSnapshots change)
    {
        HashSet<ulong> removed = [.. DecodeDeltas(change.Removed)];
        SnapshotSet kept = removed.Count == 0 ? before : before.Without(removed);
        if (change.Ids.Count == 0)
        {
            return kept;
        }

        ulong[] ids = [.. kept.Ids, .. DecodeDeltas(change.Ids)];
        long[] createdUnixS = [.. kept.CreatedUnixS, .. DecodeCreationTimes(change)];
        ThrowIfNotAscending(ids, change);
        return new SnapshotSet(ids, createdUnixS);
    }

    /// <summary>
    /// Decodes the times of the added snapshots. Each is stored as the difference from the previous one.
    /// </summary>
    private static long[] DecodeCreationTimes(Wire.NamespaceSnapshots change)
    {
        long[] createdUnixS = new long[change.Ids.Count];
        long unixS = 0;
        for (int i = 0; i < createdUnixS.Length; i++)
        {
            // This throws if the message has fewer times than IDs, which makes it invalid.
            unixS += change.CreatedUnixS[i];
            createdUnixS[i] = unixS;
        }

        return createdUnixS;
    }

    private static void ThrowIfNotAscending(ulong[] ids, Wire.NamespaceSnapshots change)
    {
        for (int i = 1; i < ids.Length; i++)
        {
            if (ids[i] <= ids[i - 1])
            {
                throw new MapFormatException(
                    $"the snapshots of {change.Pool}:{change.Name} are not in ascending order"
                );
            }
        }
    }

    private static void AppendSnapshots(
        Wire.NamespaceSnapshots wire,
        ReadOnlySpan<ulong> ids,
        ReadOnlySpan<long> createdUnixS
    )
    {
        ulong previousId = 0;
        long previousUnixS = 0;
        for (int i = 0; i < ids.Length; i++)
        {
            wire.Ids.Add(ids[i] - previousId);
            wire.CreatedUnixS.Add(createdUnixS[i] - previousUnixS);
            previousId = ids[i];
            previousUnixS = createdUnixS[i];
        }
    }

    /// <summary>Decodes a list in which each ID is stored as the difference from the previous one.</summary>
    public static IEnumerable<ulong> DecodeDeltas(RepeatedField<ulong> differences)
    {
        ulong id = 0;
        foreach (ulong difference in differences)
        {
            id += difference;
            yield return id;
        }
    }
}
