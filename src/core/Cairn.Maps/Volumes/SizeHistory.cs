using Cairn.Maps.Snapshots;

namespace Cairn.Maps.Volumes;

/// <summary>
/// Tracks a volume's size and parent overlap at each of its snapshots. Both are saved in the volume's record whenever
/// they change, so creating a snapshot does not have to change the record.
/// </summary>
public static class SizeHistory
{
    /// <summary>Returns the sizes at a snapshot, or the current ones for snapshot 0.</summary>
    public static SizeHistoryEntry GetAtSnapshot(VolumeRecord record, ulong snapshot) =>
        (snapshot == 0 ? null : record.SizeHistory.FirstOrDefault(p => p.UpTo >= snapshot))
        ?? new SizeHistoryEntry
        {
            Size = record.Size,
            PreviousSize = record.PreviousSize,
            ParentSize = record.Parent?.Size ?? 0,
        };

    /// <summary>Sets the current sizes, and preserves the old ones for the existing snapshots.</summary>
    public static void Set(VolumeRecord record, SnapshotSet snapshots, ulong size, ulong previousSize, ulong overlap)
    {
        SizeHistoryEntry before = GetAtSnapshot(record, 0);
        before.UpTo = snapshots.Newest;
        if (before.UpTo > (record.SizeHistory.LastOrDefault()?.UpTo ?? 0))
        {
            record.SizeHistory.Add(before);
        }

        (record.Size, record.PreviousSize) = (size, previousSize > size ? previousSize : 0);

        // Parent data that is cut off does not reappear when the volume grows.
        record.Parent?.Size = Math.Min(overlap, size);
        Prune(record, snapshots);
    }

    /// <summary>Drops entries that no snapshot uses any more, and the parent if nothing needs it.</summary>
    public static void Prune(VolumeRecord record, SnapshotSet snapshots)
    {
        List<SizeHistoryEntry> kept = [];
        SizeHistoryEntry next = GetAtSnapshot(record, 0);
        for (int i = record.SizeHistory.Count - 1; i >= 0; i--)
        {
            SizeHistoryEntry entry = record.SizeHistory[i];
            if (
                snapshots.HasAnyInRange(i > 0 ? record.SizeHistory[i - 1].UpTo : 0, entry.UpTo)
                && (entry.Size, entry.PreviousSize, entry.ParentSize) != (next.Size, next.PreviousSize, next.ParentSize)
            )
            {
                kept.Add(entry);
                next = entry; // The next earlier entry is compared with this one, not with a dropped one.
            }
        }

        kept.Reverse();
        record.SizeHistory.Clear();
        record.SizeHistory.AddRange(kept);
        if (record.Parent is { Size: 0 } && kept.TrueForAll(static p => p.ParentSize == 0))
        {
            record.Parent = null;
        }
    }
}
