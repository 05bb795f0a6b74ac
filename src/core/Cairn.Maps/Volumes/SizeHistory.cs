using Cairn.Maps.Snapshots;

namespace Cairn.Maps.Volumes;

/// <summary>
/// Tracks a volume's size and parent overlap at each of its snapshots. Both are saved in the volume's record whenever
/// they change, so creating a snapshot does not have to change the record.
/// </summary>
public static class SizeHistory
{
    /// <summary>Returns the sizes at a snapshot, or the current ones for snapshot 0.</summary>
    public static SizeHistoryEntry GetAtSnapshot(VolumeRecord record, ulong snapshot)
    {
        if (snapshot == 0)
        {
            return GetCurrent(record);
        }

        return record.SizeHistory.FirstOrDefault(entry => entry.UpTo >= snapshot) ?? GetCurrent(record);
    }

    /// <summary>Sets the current sizes, and preserves the old ones for the existing snapshots.</summary>
    public static void Set(VolumeRecord record, SnapshotSet snapshots, ulong size, ulong previousSize, ulong overlap)
    {
        ulong newestCoveredSnapshot = record.SizeHistory.LastOrDefault()?.UpTo ?? 0;
        if (snapshots.Newest > newestCoveredSnapshot)
        {
            SizeHistoryEntry before = GetCurrent(record);
            before.UpTo = snapshots.Newest;
            record.SizeHistory.Add(before);
        }

        record.Size = size;
        record.PreviousSize = previousSize > size ? previousSize : 0;

        // Parent data that is cut off does not reappear when the volume grows.
        record.Parent?.Size = Math.Min(overlap, size);
        Prune(record, snapshots);
    }

    /// <summary>
    /// Records that the volume and each of its snapshots may have objects beyond their ends, up to the largest size
    /// that the volume has had.
    /// </summary>
    public static void MarkShrinksUnfinished(VolumeRecord record)
    {
        ulong largest = record.LargestSize;
        if (largest > record.Size)
        {
            record.PreviousSize = largest;
        }

        foreach (SizeHistoryEntry entry in record.SizeHistory.Where(entry => largest > entry.Size))
        {
            entry.PreviousSize = Math.Max(entry.PreviousSize, largest);
        }
    }

    /// <summary>Drops entries that no snapshot uses any more, and the parent if nothing needs it.</summary>
    public static void Prune(VolumeRecord record, SnapshotSet snapshots)
    {
        List<SizeHistoryEntry> kept = FindNeededEntries(record, snapshots);
        record.SizeHistory.Clear();
        record.SizeHistory.AddRange(kept);

        // The parent is no longer needed once neither the volume nor any snapshot overlaps it.
        if (record.Parent is { Size: 0 } && kept.TrueForAll(static entry => entry.ParentSize == 0))
        {
            record.Parent = null;
        }
    }

    /// <summary>
    /// Returns the entries without which some snapshot would get wrong sizes, oldest first. An entry gives the sizes
    /// for a range of snapshot IDs. If it is dropped, the next newer entry or the volume's current sizes apply.
    /// </summary>
    private static List<SizeHistoryEntry> FindNeededEntries(VolumeRecord record, SnapshotSet snapshots)
    {
        List<SizeHistoryEntry> needed = [];
        SizeHistoryEntry newerSizes = GetCurrent(record);
        for (int i = record.SizeHistory.Count - 1; i >= 0; i--)
        {
            SizeHistoryEntry entry = record.SizeHistory[i];
            if (CoversAnySnapshot(record, i, snapshots) && !HaveSameSizes(entry, newerSizes))
            {
                needed.Add(entry);
                newerSizes = entry;
            }
        }

        needed.Reverse();
        return needed;
    }

    /// <summary>
    /// Whether a snapshot exists after the previous entry's last ID, up to and including this entry's.
    /// </summary>
    private static bool CoversAnySnapshot(VolumeRecord record, int index, SnapshotSet snapshots)
    {
        ulong previousUpTo = index > 0 ? record.SizeHistory[index - 1].UpTo : 0;
        return snapshots.HasAnyInRange(previousUpTo, record.SizeHistory[index].UpTo);
    }

    private static SizeHistoryEntry GetCurrent(VolumeRecord record) =>
        new()
        {
            Size = record.Size,
            PreviousSize = record.PreviousSize,
            ParentSize = record.Parent?.Size ?? 0,
        };

    private static bool HaveSameSizes(SizeHistoryEntry a, SizeHistoryEntry b) =>
        a.Size == b.Size && a.PreviousSize == b.PreviousSize && a.ParentSize == b.ParentSize;
}
