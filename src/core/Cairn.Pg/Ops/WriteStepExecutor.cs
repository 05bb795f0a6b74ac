using System.Buffers.Binary;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>Executes the steps that modify an object, with one method for each.</summary>
/// <remarks>
/// Source of the semantics: Ceph, librados <c>ObjectWriteOperation</c> and the behavior of <c>do_osd_ops</c> that it
/// documents.
/// </remarks>
internal static class WriteStepExecutor
{
    /// <summary>
    /// The cost of encoding a write grows with the square of its ranges. An object of 4 MiB never has this many.
    /// </summary>
    private const int MaxRestoreRanges = 4096;

    /// <returns>Null if the step succeeded.</returns>
    public static OpError? Apply(ObjectOp step, OpContext context, ref StepResult result)
    {
        switch (step)
        {
            case CreateOp s:
                return Create(s, context);
            case WriteOp s:
                return Write(s.Offset, s.Data, context);
            case WriteSameOp s:
                return Write(s.Offset, Repeat(s.Pattern.Span, (int)s.Length), context);
            case WriteFullOp s:
                return WriteFull(s, context);
            case AppendOp s:
                return Write(context.Object.Size, s.Data, context);
            case TruncateOp s:
                Truncate(s, context);
                return null;
            case ZeroOp s:
                Zero(s, context);
                return null;
            case RemoveOp:
                return Remove(context);
            case RollbackOp s:
                return Restore(s, context);
            case SetXattrOp s:
                context.Object.SetXattr(s.Name, s.Value);
                return null;
            case RemoveXattrOp s:
                return RemoveXattr(s, context);
            case OmapSetOp s:
                return OmapSet(s, context);
            case OmapRemoveKeysOp s:
                return OmapRemoveKeys(s, context);
            case OmapRemoveRangeOp s:
                return OmapRemoveRange(s, context);
            case OmapAddOp s:
                return OmapAdd(s, context, ref result);
            case OmapClearOp:
                return OmapClear(context);
            default:
                return new(OpStatus.NotSupported, "this OSD does not support this type of step");
        }
    }

    private static OpError? Create(CreateOp step, OpContext context)
    {
        if (step.Exclusive && context.Object.Exists)
        {
            return new(OpStatus.Exists, "the object already exists");
        }

        context.Object.Touch();
        return null;
    }

    private static OpError? Write(ulong offset, ReadOnlyMemory<byte> data, OpContext context)
    {
        if (offset > context.Limits.MaxObjectBytes - (ulong)data.Length)
        {
            return new(
                OpStatus.TooLarge,
                $"{data.Length} bytes at offset {offset} extend beyond the maximum object size of {context.Limits.MaxObjectBytes} bytes "
                    + "(osd_max_object_size)"
            );
        }

        if (!data.IsEmpty)
        {
            context.Object.Write(offset, data);
        }
        else if (offset > context.Object.Size)
        {
            context.Object.Truncate(offset); // As in Ceph, a zero-length write past the end still grows the object.
        }
        else
        {
            context.Object.Touch();
        }

        return null;
    }

    private static byte[] Repeat(ReadOnlySpan<byte> pattern, int length)
    {
        byte[] data = GC.AllocateUninitializedArray<byte>(length);
        pattern[..Math.Min(length, pattern.Length)].CopyTo(data);
        for (int filled = pattern.Length; filled < length; filled *= 2)
        {
            data.AsSpan(0, Math.Min(filled, length - filled)).CopyTo(data.AsSpan(filled));
        }

        return data;
    }

    private static OpError? WriteFull(WriteFullOp step, OpContext context)
    {
        if (context.Object.Size > (ulong)step.Data.Length)
        {
            context.Object.Truncate((ulong)step.Data.Length);
        }

        return Write(0, step.Data, context);
    }

    private static void Truncate(TruncateOp step, OpContext context)
    {
        // As in Ceph, truncating does not create an object.
        if (context.Object.Exists && context.Object.Size != step.Size)
        {
            context.Object.Truncate(step.Size);
        }
    }

    private static void Zero(ZeroOp step, OpContext context)
    {
        // As in Ceph, zeroing neither grows nor creates an object.
        if (step.Offset < context.Object.Size && step.Length > 0)
        {
            context.Object.Zero(step.Offset, Math.Min(step.Length, context.Object.Size - step.Offset));
        }
    }

    private static OpError? Remove(OpContext context)
    {
        if (!context.Object.Exists)
        {
            return ReadStepExecutor.NotFoundError;
        }

        context.Object.Remove();
        return null;
    }

    private static OpError? Restore(RollbackOp step, OpContext context)
    {
        if (context.Object.FindClone(step.Snapshot) is not { } then)
        {
            if (context.Object.Exists)
            {
                context.Object.Remove();
            }

            return null;
        }

        if (then.Id.Equals(context.Object.Id))
        {
            return null; // The object has not changed since the snapshot.
        }

        IReadOnlyList<KeyValuePair<string, byte[]>> xattrs = context.Object.GetStoredXattrs(then.Id);
        if (xattrs.Any(static x => x.Key == StripedObjectFormat.LayoutXattr))
        {
            return StripedObjectGuard.StripedError; // Its other stripe units may have been changed or removed since.
        }

        (IReadOnlyList<StoredRange> changed, List<StoredRange> stored) = FindRangesToRestore(
            context.Object,
            step.Snapshot,
            then
        );
        IReadOnlyList<KeyValuePair<string, byte[]>> omap = context.Object.GetStoredOmap(
            then.Id,
            context.Limits.MaxOmapEntries + 1
        );
        if (
            changed.Sum(static r => (long)r.Length) > context.Limits.MaxOperationBytes
            || omap.Count > context.Limits.MaxOmapEntries
            || changed.Count + stored.Count > MaxRestoreRanges
            || omap.Sum(static e => StepValidator.GetAttributeBytes(e.Key, e.Value.Length))
                > context.Limits.MaxAttributeBytes
        )
        {
            return new(
                OpStatus.TooLarge,
                "the object has changed too much since the snapshot to be restored in one operation; "
                    + "read it from the snapshot and write it back instead"
            );
        }

        IReadOnlyList<ReadOnlyMemory<byte>>? data = stored.Count > 0 ? context.ReadClone(then.Id, stored) : [];
        if (data is null)
        {
            return null;
        }

        context.Object.Truncate(then.Stat.Size);
        foreach (StoredRange range in changed)
        {
            context.Object.Zero(range.Offset, range.Length); // This restores the holes.
        }

        for (int i = 0; i < stored.Count; i++)
        {
            context.Object.Write(stored[i].Offset, data[i]);
        }

        context.Object.ClearXattrs();
        foreach (var (name, value) in xattrs)
        {
            context.Object.SetXattr(name, value);
        }

        context.Object.ClearOmap();
        foreach (var (key, value) in omap)
        {
            context.Object.SetOmap(key, value);
        }

        return null;
    }

    /// <summary>Finds the ranges that have changed since a snapshot, and the clone's data in them.</summary>
    private static (IReadOnlyList<StoredRange> Changed, List<StoredRange> Stored) FindRangesToRestore(
        WorkingObject head,
        ulong snapshot,
        (ObjectId Id, ObjectStat Stat) clone
    )
    {
        ulong size = clone.Stat.Size;
        IEnumerable<StoredRange> overwritten = head.ListChangedRanges(snapshot)
            .Where(r => r.Offset < size)
            .Select(r => new StoredRange(r.Offset, Math.Min(r.End, size) - r.Offset));
        IReadOnlyList<StoredRange> changed = StoredRange.Merge(
            head.Size < size ? overwritten.Append(new(head.Size, size - head.Size)) : overwritten
        );
        IReadOnlyList<StoredRange> allocated =
            changed.Count == 0
                ? []
                : head.ListCloneAllocatedRanges(
                    clone.Id,
                    new StoredRange(changed[0].Offset, changed[^1].End - changed[0].Offset)
                );
        List<StoredRange> stored = [];
        for (int c = 0, a = 0; c < changed.Count && a < allocated.Count; )
        {
            (ulong from, ulong to) = (
                Math.Max(changed[c].Offset, allocated[a].Offset),
                Math.Min(changed[c].End, allocated[a].End)
            );
            if (from < to)
            {
                stored.Add(new StoredRange(from, to - from));
            }

            (c, a) = to == changed[c].End ? (c + 1, a) : (c, a + 1);
        }

        return (changed, stored);
    }

    private static OpError? RemoveXattr(RemoveXattrOp step, OpContext context)
    {
        if (!context.Object.Exists)
        {
            return ReadStepExecutor.NotFoundError;
        }

        context.Object.RemoveXattr(step.Name);
        return null;
    }

    private static OpError? OmapSet(OmapSetOp step, OpContext context)
    {
        context.Object.Touch();
        foreach (var (key, value) in step.Values)
        {
            context.Object.SetOmap(key, value);
        }

        return null;
    }

    private static OpError? OmapRemoveKeys(OmapRemoveKeysOp step, OpContext context)
    {
        if (!context.Object.Exists)
        {
            return ReadStepExecutor.NotFoundError;
        }

        foreach (string key in step.Keys)
        {
            context.Object.RemoveOmap(key);
        }

        return null;
    }

    private static OpError? OmapRemoveRange(OmapRemoveRangeOp step, OpContext context)
    {
        bool more = context.ReadOmapPage(new OmapRange(step.From, step.To), int.MaxValue, out var entries);
        context.RemovedKeyBytes += entries.Sum(static e => StepValidator.GetAttributeBytes(e.Key, 0));
        OpLimits limits = context.Limits;
        return
            more
            || context.RemovedKeyBytes + context.Steps.Sum(StepValidator.GetAttributeBytes) > limits.MaxAttributeBytes
            ? new(
                OpStatus.TooLarge,
                $"the range has more than {limits.MaxOmapEntries} keys, {limits.MaxAttributeBytes} bytes of keys or "
                    + $"{limits.MaxOmapRangeBytes} bytes in total"
            )
            : context.ReserveDiscardedValues(entries)
                ?? OmapRemoveKeys(new OmapRemoveKeysOp([.. entries.Select(static e => e.Key)]), context);
    }

    private static OpError? OmapAdd(OmapAddOp step, OpContext context, ref StepResult result)
    {
        ReadOnlyMemory<byte> stored = context.Object.GetOmap(step.Key) ?? new byte[sizeof(long)];
        if (stored.Length != sizeof(long))
        {
            return new(OpStatus.InvalidArgument, $"the value has {stored.Length} bytes, so it is not a 64-bit number");
        }

        Int128 sum = (Int128)BinaryPrimitives.ReadInt64LittleEndian(stored.Span) + step.Delta;
        if (sum != (long)sum)
        {
            return new(OpStatus.InvalidArgument, "the sum does not fit in 64 bits");
        }

        byte[] value = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(value, (long)sum);
        context.Object.SetOmap(step.Key, value);
        result = new StepResult(OpStatus.Ok) { Data = value };
        return null;
    }

    private static OpError? OmapClear(OpContext context)
    {
        if (!context.Object.Exists)
        {
            return ReadStepExecutor.NotFoundError;
        }

        context.Object.ClearOmap();
        return null;
    }
}
