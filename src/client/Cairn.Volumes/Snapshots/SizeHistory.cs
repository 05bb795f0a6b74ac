using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;

namespace Cairn.Volumes.Snapshots;

/// <summary>
/// Tracks a volume's size, and its overlap with its parent, at each of its snapshots. The volume's record notes them whenever they change,
/// so they are known for every snapshot, whoever took it.
/// </summary>
internal static class SizeHistory
{
    /// <summary>The record must stay small, because it is also the note that goes into the trash with the volume.</summary>
    private const int EntriesMax = 24;

    /// <summary>Returns the volume's sizes at a snapshot. The result's <see cref="PastSize.UpTo"/> is meaningless.</summary>
    public static PastSize At(VolumeRecord record, ulong snapshot) =>
        record.PastSizes.FirstOrDefault(p => p.UpTo >= snapshot) ?? Now(record);

    /// <summary>Changes the sizes, and preserves the old ones for the existing snapshots.</summary>
    /// <param name="snapshots">The volume's snapshots, in ascending order.</param>
    /// <exception cref="VolumeException">There is no room for so much history.</exception>
    public static void Change(VolumeRecord record, IReadOnlyList<ulong> snapshots, Action<VolumeRecord> change)
    {
        PastSize before = Now(record);
        change(record);
        before.UpTo = snapshots.Count > 0 ? snapshots[^1] : 0;
        if (before.UpTo > (record.PastSizes.Count > 0 ? record.PastSizes[^1].UpTo : 0))
        {
            record.PastSizes.Add(before);
        }

        Prune(record, snapshots);
        if (record.PastSizes.Count > EntriesMax)
        {
            throw new VolumeException(
                ErrorCode.LimitExceeded,
                $"volume '{record.Name}' was resized {EntriesMax} times, each time with new snapshots since: remove the oldest first");
        }
    }

    /// <summary>Drops entries that no snapshot uses any more, and the parent if nothing needs it.</summary>
    public static void Prune(VolumeRecord record, IReadOnlyList<ulong> snapshots)
    {
        PastSize[] all = [.. record.PastSizes];
        record.PastSizes.Clear();
        PastSize next = Now(record);
        for (int i = all.Length - 1; i >= 0; i--)
        {
            ulong after = i > 0 ? all[i - 1].UpTo : 0;
            if (snapshots.Any(s => s > after && s <= all[i].UpTo) && !IsSame(all[i], next))
            {
                record.PastSizes.Insert(0, all[i]);
                next = all[i]; // The next earlier entry is compared with this one, not with a dropped one.
            }
        }

        if (record.Parent is { Size: 0 } && record.PastSizes.All(static p => p.ParentSize == 0))
        {
            record.Parent = null;
        }

        record.Needs.Remove(StoredVolume.NeedsParent);
        if (record.Parent is { Size: > 0 })
        {
            record.Needs.Add(StoredVolume.NeedsParent);
        }
    }

    private static PastSize Now(VolumeRecord record) => new()
    {
        Size = record.Size, SizeBefore = record.SizeBefore, ParentSize = record.Parent?.Size ?? 0,
    };

    private static bool IsSame(PastSize a, PastSize b) => (a.Size, a.SizeBefore, a.ParentSize) == (b.Size, b.SizeBefore, b.ParentSize);
}
