using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;

namespace Cairn.Volumes.Snapshots;

/// <summary>
/// Tracks a volume's size and parent overlap at each of its snapshots. Both are saved in the volume's record whenever they change, so they
/// are known for every snapshot, regardless of which client created it.
/// </summary>
internal static class SizeHistory
{
    /// <summary>The record must stay small, because it is also stored as the trash entry when the volume is removed.</summary>
    private const int MaxEntries = 24;

    /// <summary>Returns the volume's sizes at a snapshot. The result's <see cref="SizeHistoryEntry.UpTo"/> is meaningless.</summary>
    public static SizeHistoryEntry GetAtSnapshot(VolumeRecord record, ulong snapshot) =>
        record.SizeHistory.FirstOrDefault(p => p.UpTo >= snapshot) ?? GetCurrent(record);

    /// <summary>Changes the sizes, and preserves the old ones for the existing snapshots.</summary>
    /// <param name="snapshots">The volume's snapshots, in ascending order.</param>
    /// <exception cref="VolumeException">The size history is full.</exception>
    public static void Update(VolumeRecord record, IReadOnlyList<ulong> snapshots, Action<VolumeRecord> change)
    {
        SizeHistoryEntry before = GetCurrent(record);
        change(record);
        before.UpTo = snapshots.Count > 0 ? snapshots[^1] : 0;
        if (before.UpTo > (record.SizeHistory.Count > 0 ? record.SizeHistory[^1].UpTo : 0))
        {
            record.SizeHistory.Add(before);
        }

        Prune(record, snapshots);
        if (record.SizeHistory.Count > MaxEntries)
        {
            throw new VolumeException(
                ErrorCode.LimitExceeded,
                $"cannot resize volume '{record.Name}': its snapshots record too many size changes (maximum {MaxEntries}); "
                + "remove the oldest snapshots first");
        }
    }

    /// <summary>Drops entries that no snapshot uses any more, and the parent if nothing needs it.</summary>
    public static void Prune(VolumeRecord record, IReadOnlyList<ulong> snapshots)
    {
        SizeHistoryEntry[] all = [.. record.SizeHistory];
        record.SizeHistory.Clear();
        SizeHistoryEntry next = GetCurrent(record);
        for (int i = all.Length - 1; i >= 0; i--)
        {
            ulong after = i > 0 ? all[i - 1].UpTo : 0;
            if (snapshots.Any(s => s > after && s <= all[i].UpTo) && !HaveSameSizes(all[i], next))
            {
                record.SizeHistory.Insert(0, all[i]);
                next = all[i]; // The next earlier entry is compared with this one, not with a dropped one.
            }
        }

        if (record.Parent is { Size: 0 } && record.SizeHistory.All(static p => p.ParentSize == 0))
        {
            record.Parent = null;
        }

        record.RequiredFeatures.Remove(StoredVolume.ParentFeature);
        if (record.Parent is { Size: > 0 })
        {
            record.RequiredFeatures.Add(StoredVolume.ParentFeature);
        }
    }

    private static SizeHistoryEntry GetCurrent(VolumeRecord record) => new()
    {
        Size = record.Size, PreviousSize = record.PreviousSize, ParentSize = record.Parent?.Size ?? 0,
    };

    private static bool HaveSameSizes(SizeHistoryEntry a, SizeHistoryEntry b) =>
        (a.Size, a.PreviousSize, a.ParentSize) == (b.Size, b.PreviousSize, b.ParentSize);
}
