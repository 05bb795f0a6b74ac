using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>
/// Executes the step that restores an object from a snapshot. The ranges that have changed since the snapshot are
/// rewritten from the clone, and the xattrs and omap are replaced. All of this becomes one ordinary write, so a crash
/// cannot leave the object partly restored.
/// </summary>
internal static class RollbackStepExecutor
{
    /// <summary>
    /// The cost of encoding a write grows with the square of its ranges. An object of 4 MiB never has this many.
    /// </summary>
    private const int MaxRanges = 4096;

    /// <summary>Gives the object the state that it had in the step's snapshot.</summary>
    /// <returns>Null if the step succeeded or is waiting for data.</returns>
    public static OpError? Apply(RollbackOp step, OpContext context)
    {
        WorkingObject head = context.Object;

        // FindClone returns what holds the snapshot's state: a clone (a preserved copy), or the current object itself.
        (ObjectId Id, ObjectStat Stat)? clone = head.FindClone(step.Snapshot);
        if (clone is null)
        {
            // The object did not exist in the snapshot.
            if (head.Exists)
            {
                head.Remove();
            }

            return null;
        }

        (ObjectId cloneId, ObjectStat cloneStat) = clone.Value;
        if (cloneId.Equals(head.Id))
        {
            return null; // The object has not changed since the snapshot.
        }

        // If this needs the clone's data, it records that in the context, and the step is executed again with the data.
        return RestoreFromClone(context, step.Snapshot, cloneId, cloneSize: cloneStat.Size);
    }

    /// <summary>
    /// Replaces the data, xattrs and omap of the head (the current object) with those of the clone (the preserved copy)
    /// that serves the snapshot. The head's <c>GetStored</c> methods read the clone when they are given its ID.
    /// </summary>
    /// <returns>Null if the object was restored, or if the clone's data must be fetched first.</returns>
    private static OpError? RestoreFromClone(OpContext context, ulong snapshot, ObjectId cloneId, ulong cloneSize)
    {
        WorkingObject head = context.Object;

        // A striped object is rejected, because its other stripe units may have been changed or removed since the
        // snapshot.
        IReadOnlyList<KeyValuePair<string, byte[]>> xattrs = head.GetStoredXattrs(cloneId);
        if (xattrs.Any(static xattr => xattr.Key == StripedObjectFormat.LayoutXattr))
        {
            return StripedObjectGuard.StripedError;
        }

        // Only the ranges that have changed since the snapshot are restored. toCopy is the part of them where the clone
        // has data, and the rest becomes zeroes.
        IReadOnlyList<StoredRange> changed = FindChangedRanges(head, snapshot, cloneSize);
        List<StoredRange> toCopy = FindRangesToCopy(head, cloneId, changed);

        // Reading one entry more than the limit shows whether the omap exceeds it.
        int omapReadCount = context.Limits.MaxOmapEntries + 1;
        IReadOnlyList<KeyValuePair<string, byte[]>> omap = head.GetStoredOmap(cloneId, omapReadCount);
        if (IsDataTooLarge(changed, toCopy, context.Limits) || IsOmapTooLarge(omap, context.Limits))
        {
            return new OpError(
                OpStatus.TooLarge,
                "the object has changed too much since the snapshot to be restored in one operation; "
                    + "read it from the snapshot and write it back instead"
            );
        }

        IReadOnlyList<ReadOnlyMemory<byte>>? data = toCopy.Count > 0 ? context.ReadClone(cloneId, toCopy) : [];
        if (data is null)
        {
            return null; // The step is executed again when the clone's data has been read.
        }

        head.Truncate(cloneSize);
        RestoreData(head, changed, toCopy, data);
        RestoreXattrs(head, xattrs);
        RestoreOmap(head, omap);
        return null;
    }

    /// <summary>Finds the ranges of the clone that have been overwritten or truncated since the snapshot.</summary>
    private static IReadOnlyList<StoredRange> FindChangedRanges(WorkingObject head, ulong snapshot, ulong cloneSize)
    {
        List<StoredRange> changed = [];
        foreach (StoredRange range in head.ListChangedRanges(snapshot))
        {
            if (range.Offset < cloneSize)
            {
                ulong end = Math.Min(range.End, cloneSize);
                changed.Add(new StoredRange(range.Offset, end - range.Offset));
            }
        }

        if (head.Size < cloneSize)
        {
            changed.Add(new StoredRange(head.Size, cloneSize - head.Size));
        }

        return StoredRange.Merge(changed);
    }

    /// <summary>Finds the parts of the changed ranges where the clone has data instead of holes.</summary>
    private static List<StoredRange> FindRangesToCopy(
        WorkingObject head,
        ObjectId clone,
        IReadOnlyList<StoredRange> changed
    )
    {
        if (changed.Count == 0)
        {
            return [];
        }

        ulong start = changed[0].Offset;
        var bounds = new StoredRange(start, changed[^1].End - start);
        IReadOnlyList<StoredRange> allocated = head.ListCloneAllocatedRanges(clone, bounds);
        return Intersect(changed, allocated);
    }

    /// <summary>Returns the ranges that two ordered lists have in common.</summary>
    private static List<StoredRange> Intersect(IReadOnlyList<StoredRange> left, IReadOnlyList<StoredRange> right)
    {
        List<StoredRange> common = [];
        int leftIndex = 0;
        int rightIndex = 0;
        while (leftIndex < left.Count && rightIndex < right.Count)
        {
            ulong from = Math.Max(left[leftIndex].Offset, right[rightIndex].Offset);
            ulong to = Math.Min(left[leftIndex].End, right[rightIndex].End);
            if (from < to)
            {
                common.Add(new StoredRange(from, to - from));
            }

            // The range that ends first cannot overlap any later range of the other list.
            if (to == left[leftIndex].End)
            {
                leftIndex++;
            }
            else
            {
                rightIndex++;
            }
        }

        return common;
    }

    private static bool IsDataTooLarge(IReadOnlyList<StoredRange> changed, List<StoredRange> toCopy, OpLimits limits)
    {
        long bytes = changed.Sum(static range => (long)range.Length);
        return bytes > limits.MaxOperationBytes || changed.Count + toCopy.Count > MaxRanges;
    }

    private static bool IsOmapTooLarge(IReadOnlyList<KeyValuePair<string, byte[]>> omap, OpLimits limits)
    {
        if (omap.Count > limits.MaxOmapEntries)
        {
            return true;
        }

        long bytes = omap.Sum(static entry => StepValidator.GetAttributeBytes(entry.Key, entry.Value.Length));
        return bytes > limits.MaxAttributeBytes;
    }

    private static void RestoreData(
        WorkingObject head,
        IReadOnlyList<StoredRange> changed,
        List<StoredRange> toCopy,
        IReadOnlyList<ReadOnlyMemory<byte>> data
    )
    {
        // Zeroing the changed ranges first restores the clone's holes.
        foreach (StoredRange range in changed)
        {
            head.Zero(range.Offset, range.Length);
        }

        for (int i = 0; i < toCopy.Count; i++)
        {
            head.Write(toCopy[i].Offset, data[i]);
        }
    }

    private static void RestoreXattrs(WorkingObject head, IReadOnlyList<KeyValuePair<string, byte[]>> xattrs)
    {
        head.ClearXattrs();
        foreach ((string name, byte[] value) in xattrs)
        {
            head.SetXattr(name, value);
        }
    }

    private static void RestoreOmap(WorkingObject head, IReadOnlyList<KeyValuePair<string, byte[]>> omap)
    {
        head.ClearOmap();
        foreach ((string key, byte[] value) in omap)
        {
            head.SetOmap(key, value);
        }
    }
}
