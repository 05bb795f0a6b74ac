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
    /// <summary>Executes one step that modifies the object.</summary>
    /// <returns>Null if the step succeeded.</returns>
    public static OpError? Apply(ObjectOp step, OpContext context, ref StepResult result)
    {
        switch (step)
        {
            case CreateOp create:
                return Create(create, context);
            case WriteOp write:
                return Write(write.Offset, write.Data, context);
            case WriteSameOp write:
                return WriteSame(write, context);
            case WriteFullOp write:
                return WriteFull(write, context);
            case AppendOp append:
                return Write(context.Object.Size, append.Data, context);
            case TruncateOp truncate:
                Truncate(truncate, context);
                return null;
            case ZeroOp zero:
                Zero(zero, context);
                return null;
            case RemoveOp:
                return Remove(context);
            case RollbackOp rollback:
                return RollbackStepExecutor.Apply(rollback, context);
            case SetXattrOp set:
                context.Object.SetXattr(set.Name, set.Value);
                return null;
            case RemoveXattrOp remove:
                return RemoveXattr(remove, context);
            case OmapSetOp set:
                return OmapSet(set, context);
            case OmapRemoveKeysOp remove:
                return OmapRemoveKeys(remove.Keys, context);
            case OmapRemoveRangeOp remove:
                return OmapRemoveRange(remove, context);
            case OmapAddOp add:
                return OmapAdd(add, context, ref result);
            case OmapClearOp:
                return OmapClear(context);
            default:
                return new OpError(OpStatus.NotSupported, "this OSD does not support this type of step");
        }
    }

    private static OpError? Create(CreateOp step, OpContext context)
    {
        if (step.Exclusive && context.Object.Exists)
        {
            return new OpError(OpStatus.Exists, "the object already exists");
        }

        context.Object.Touch();
        return null;
    }

    /// <summary>Writes data at an offset. Even a write without data creates the object.</summary>
    /// <returns>Null if the step succeeded.</returns>
    private static OpError? Write(ulong offset, ReadOnlyMemory<byte> data, OpContext context)
    {
        ulong maxSize = context.Limits.MaxObjectBytes;
        if (offset > maxSize - (ulong)data.Length)
        {
            return new OpError(
                OpStatus.TooLarge,
                $"{data.Length} bytes at offset {offset} extend beyond the maximum object size of {maxSize} bytes "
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

    private static OpError? WriteSame(WriteSameOp step, OpContext context)
    {
        byte[] data = Repeat(step.Pattern.Span, (int)step.Length);
        return Write(step.Offset, data, context);
    }

    private static byte[] Repeat(ReadOnlySpan<byte> pattern, int length)
    {
        byte[] data = GC.AllocateUninitializedArray<byte>(length);
        pattern[..Math.Min(length, pattern.Length)].CopyTo(data);

        // Each pass doubles the part that is filled.
        for (int filled = pattern.Length; filled < length; filled *= 2)
        {
            int count = Math.Min(filled, length - filled);
            data.AsSpan(0, count).CopyTo(data.AsSpan(filled));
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

    private static OpError? OmapRemoveKeys(IReadOnlyList<string> keys, OpContext context)
    {
        if (!context.Object.Exists)
        {
            return ReadStepExecutor.NotFoundError;
        }

        foreach (string key in keys)
        {
            context.Object.RemoveOmap(key);
        }

        return null;
    }

    /// <summary>
    /// Removes the omap keys in a range by listing them and removing each one. A range that exceeds the limits of one
    /// operation is rejected.
    /// </summary>
    /// <returns>Null if the step succeeded.</returns>
    private static OpError? OmapRemoveRange(OmapRemoveRangeOp step, OpContext context)
    {
        var range = new OmapRange(step.From, step.To);

        // ReadOmapPage applies the operation's limits on entries and bytes itself, so hasMore means that one was
        // exceeded.
        bool hasMore = context.ReadOmapPage(range, max: int.MaxValue, out var entries);

        // The removed keys count toward the whole operation's attribute bytes, which CountAttributeBytes totals below.
        context.RemovedKeyBytes += entries.Sum(static entry => StepValidator.GetAttributeBytes(entry.Key, 0));

        OpLimits limits = context.Limits;
        if (hasMore || CountAttributeBytes(context) > limits.MaxAttributeBytes)
        {
            return new OpError(
                OpStatus.TooLarge,
                $"the range has more than {limits.MaxOmapEntries} keys, {limits.MaxAttributeBytes} bytes of keys or "
                    + $"{limits.MaxOmapRangeBytes} bytes in total"
            );
        }

        // The values were read along with the keys, so they count toward the limit on what one operation may read.
        OpError? error = context.ReserveDiscardedValues(entries);
        if (error is not null)
        {
            return error;
        }

        string[] keys = [.. entries.Select(static entry => entry.Key)];
        return OmapRemoveKeys(keys, context);
    }

    /// <summary>
    /// Returns the size of the operation's xattrs and omap entries, including the keys of removed ranges.
    /// </summary>
    private static long CountAttributeBytes(OpContext context) =>
        context.RemovedKeyBytes + context.Steps.Sum(StepValidator.GetAttributeBytes);

    /// <summary>Adds to a value that is a 64-bit little-endian number. An absent value counts as 0.</summary>
    private static OpError? OmapAdd(OmapAddOp step, OpContext context, ref StepResult result)
    {
        ReadOnlyMemory<byte> stored = context.Object.GetOmap(step.Key) ?? new byte[sizeof(long)];
        if (stored.Length != sizeof(long))
        {
            string message = $"the value has {stored.Length} bytes, so it is not a 64-bit number";
            return new OpError(OpStatus.InvalidArgument, message);
        }

        long oldValue = BinaryPrimitives.ReadInt64LittleEndian(stored.Span);
        Int128 sum = (Int128)oldValue + step.Delta;
        if (sum < long.MinValue || sum > long.MaxValue)
        {
            return new OpError(OpStatus.InvalidArgument, "the sum does not fit in 64 bits");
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
