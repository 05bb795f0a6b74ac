using System.Buffers;
using System.IO.Hashing;
using Cairn.Common;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>Executes the steps that read, assert or compare, with one method for each.</summary>
internal static class ReadStepExecutor
{
    public static OpError NotFoundError { get; } = new(OpStatus.NotFound, "the object does not exist");

    /// <returns>Null if the step succeeded or is waiting for data.</returns>
    public static OpError? Run(ObjectOp step, OpContext context, out StepResult result)
    {
        result = StepResult.Done;
        if (!context.Object.Exists && step is not CompareExtentOp)
        {
            return NotFoundError;
        }

        switch (step)
        {
            case ReadOp s:
                return Read(s, context, ref result);
            case ListExtentsOp s:
                return MapAllocatedRanges(s, context, ref result);
            case ListChangedExtentsOp s:
                return MapChangedRanges(s, context, ref result);
            case ChecksumOp s:
                return Checksum(s, context, ref result);
            case StatOp:
                result = new StepResult(OpStatus.Ok) { Stat = context.Stat };
                return null;
            case GetXattrOp s:
                return GetXattr(s, context, ref result);
            case GetXattrsOp:
                return SetKeyValueResult(context.Object.GetXattrs(), more: false, context, ref result);
            case OmapGetKeysOp s:
                return OmapGetKeys(s, context, ref result);
            case OmapGetRangeOp s:
                return OmapGetRange(s, context, ref result);
            case AssertExistsOp:
                return null;
            case AssertVersionOp s:
                // The reply to a resent request reports the stored version instead of the user version.
                return
                    context.Stat.Version == s.Version
                    || (context.Object.Mutations.Count == 0 && context.Object.Stored?.Version == s.Version)
                    ? null
                    : new(
                        OpStatus.VersionMismatch,
                        $"version mismatch: expected {s.Version}, but the object is at {context.Stat.Version}"
                    );
            case CompareXattrOp s:
                return Compare($"xattr '{s.Name}'", context.Object.GetXattr(s.Name), s.Comparison, s.Value);
            case OmapCompareOp s:
                return Compare($"omap key '{s.Key}'", context.Object.GetOmap(s.Key), s.Comparison, s.Value);
            case CompareExtentOp s:
                return CompareExtent(s, context);
            default:
                return new(OpStatus.NotSupported, "this OSD does not support this type of step");
        }
    }

    private static OpError? Read(ReadOp step, OpContext context, ref StepResult result)
    {
        ulong length = Math.Min(
            step.Length == 0 ? ulong.MaxValue : step.Length,
            context.Object.Size - Math.Min(context.Object.Size, step.Offset)
        );
        if (context.ReserveReplyBytes((long)length) is { } fault)
        {
            return fault; // Fail before reading from disk.
        }

        if (context.TryRead(step.Offset, length, out ReadOnlyMemory<byte> bytes))
        {
            result = new StepResult(OpStatus.Ok) { Data = bytes };
        }

        return null;
    }

    private static OpError? Checksum(ChecksumOp step, OpContext context, ref StepResult result)
    {
        if (Read(new ReadOp(step.Offset, step.Length), context, ref result) is { } fault)
        {
            return fault;
        }

        ReadOnlySpan<byte> data = result.Data.Span;
        int chunk = step.ChunkBytes > 0 ? step.ChunkBytes : Math.Max(data.Length, 1);
        long count = step.ChunkBytes > 0 ? (data.Length + (long)chunk - 1) / chunk : 1;
        if (count > ChecksumOp.MaxChunks)
        {
            return new(
                OpStatus.TooLarge,
                $"the range has {count} chunks, which exceeds the limit of {ChecksumOp.MaxChunks}"
            );
        }

        ArrayBufferWriter<byte> sums = new();
        var writer = new ByteWriter(sums);
        for (int i = 0; i < count; i++)
        {
            ReadOnlySpan<byte> part = data.Slice(i * chunk, Math.Min(chunk, data.Length - (i * chunk)));
            if (step.Algorithm == ChecksumKind.XxHash64)
            {
                writer.WriteUInt64(XxHash64.HashToUInt64(part, (long)step.Seed));
            }
            else
            {
                writer.WriteUInt32(
                    step.Algorithm == ChecksumKind.Crc32C
                        ? Crc32C.Append((uint)step.Seed, part)
                        : XxHash32.HashToUInt32(part, (int)step.Seed)
                );
            }
        }

        result = new StepResult(OpStatus.Ok) { Data = sums.WrittenMemory };
        return context.ReserveReplyBytes(sums.WrittenCount);
    }

    private static OpError? MapAllocatedRanges(ListExtentsOp step, OpContext context, ref StepResult result)
    {
        if (context.Object.Mutations.Count > 0)
        {
            return new(
                OpStatus.NotSupported,
                "cannot list allocated extents after modifying the object in the same operation"
            );
        }

        byte[] ranges = StoredRange.Encode(context.Object.ListAllocatedRanges(step.Offset, step.Length));
        result = new StepResult(OpStatus.Ok) { Data = ranges };
        return context.ReserveReplyBytes(ranges.Length);
    }

    private static OpError? MapChangedRanges(ListChangedExtentsOp step, OpContext context, ref StepResult result)
    {
        if (context.Object.Mutations.Count > 0)
        {
            return new(
                OpStatus.NotSupported,
                "cannot list changed extents after modifying the object in the same operation"
            );
        }

        ulong end = step.Length > ulong.MaxValue - step.Offset ? ulong.MaxValue : step.Offset + step.Length;
        List<StoredRange> changed = [];
        foreach (StoredRange range in context.Object.ListChangedRanges(step.Since))
        {
            if (range.End > step.Offset && range.Offset < end)
            {
                StoredRange.Append(changed, Math.Max(range.Offset, step.Offset), Math.Min(range.End, end));
            }
        }

        byte[] ranges = StoredRange.Encode(changed);
        result = new StepResult(OpStatus.Ok) { Data = ranges };
        return context.ReserveReplyBytes(ranges.Length);
    }

    private static OpError? GetXattr(GetXattrOp step, OpContext context, ref StepResult result)
    {
        if (context.Object.GetXattr(step.Name) is not { } value)
        {
            return new(OpStatus.NoData, $"the object has no xattr '{step.Name}'");
        }

        result = new StepResult(OpStatus.Ok) { Data = value };
        return context.ReserveReplyBytes(value.Length);
    }

    private static OpError? OmapGetKeys(OmapGetKeysOp step, OpContext context, ref StepResult result)
    {
        var values = new List<KeyValuePair<string, ReadOnlyMemory<byte>>>(step.Keys.Count);
        foreach (string key in step.Keys)
        {
            // Nonexistent keys are omitted from the result, as in Ceph.
            if (context.Object.GetOmap(key) is { } value)
            {
                values.Add(new(key, value));
            }
        }

        return SetKeyValueResult(values, more: false, context, ref result);
    }

    private static OpError? OmapGetRange(OmapGetRangeOp step, OpContext context, ref StepResult result)
    {
        OmapRange range = OmapRange.FromPrefix(step.Prefix, step.IsReverse).After(step.After);
        bool more = context.ReadOmapPage(range, step.Max, out List<KeyValuePair<string, ReadOnlyMemory<byte>>> values);
        return !step.KeysOnly
            ? SetKeyValueResult(values, more, context, ref result)
            : context.ReserveDiscardedValues(values)
                ?? SetKeyValueResult(
                    values.ConvertAll(static e => KeyValuePair.Create(e.Key, ReadOnlyMemory<byte>.Empty)),
                    more,
                    context,
                    ref result
                );
    }

    private static OpError? SetKeyValueResult(
        IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> values,
        bool more,
        OpContext context,
        ref StepResult result
    )
    {
        result = new StepResult(OpStatus.Ok) { Values = values, More = more };
        return context.ReserveReplyBytes(
            values.Sum(static v => (long)v.Value.Length),
            values.Sum(static v => StepValidator.GetAttributeBytes(v.Key, 0))
        );
    }

    private static OpError? Compare(
        string what,
        ReadOnlyMemory<byte>? stored,
        Comparison comparison,
        ReadOnlyMemory<byte> given
    ) =>
        ComparisonEvaluator.Evaluate(stored.GetValueOrDefault().Span, comparison, given.Span)
            ? null
            : new(
                OpStatus.CompareFailed,
                $"comparison failed: {what} ({(stored is null ? "absent" : $"{stored.Value.Length} bytes")}) is not "
                    + $"{ComparisonEvaluator.GetSymbol(comparison)} the given value"
            );

    private static OpError? CompareExtent(CompareExtentOp step, OpContext context)
    {
        if (!context.TryRead(step.Offset, (ulong)step.Data.Length, out ReadOnlyMemory<byte> bytes))
        {
            context.NeedsData = true;
            return null;
        }

        ReadOnlySpan<byte> given = step.Data.Span;
        int same = bytes.Span.CommonPrefixLength(given);
        if (same == bytes.Length)
        {
            int nonZero = given[same..].IndexOfAnyExcept((byte)0); // Bytes past the end count as zeroes.
            same = nonZero < 0 ? given.Length : same + nonZero;
        }

        return same == given.Length
            ? null
            : new(OpStatus.CompareFailed, $"data mismatch at byte {step.Offset + (ulong)same}");
    }
}
