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

    /// <summary>Executes one step that does not modify the object.</summary>
    /// <returns>Null if the step succeeded or is waiting for data.</returns>
    public static OpError? Run(ObjectOp step, OpContext context, out StepResult result)
    {
        result = StepResult.Done;

        // Only an extent comparison works on an object that does not exist, whose data counts as zeroes.
        if (!context.Object.Exists && step is not CompareExtentOp)
        {
            return NotFoundError;
        }

        switch (step)
        {
            case ReadOp read:
                return Read(read, context, ref result);
            case ListExtentsOp list:
                return ListAllocatedExtents(list, context, ref result);
            case ListChangedExtentsOp list:
                return ListChangedExtents(list, context, ref result);
            case ChecksumOp checksum:
                return Checksum(checksum, context, ref result);
            case StatOp:
                result = new StepResult(OpStatus.Ok) { Stat = context.Stat };
                return null;
            case GetXattrOp get:
                return GetXattr(get, context, ref result);
            case GetXattrsOp:
                return SetKeyValueResult(context.Object.GetXattrs(), more: false, context, ref result);
            case OmapGetKeysOp get:
                return OmapGetKeys(get, context, ref result);
            case OmapGetRangeOp get:
                return OmapGetRange(get, context, ref result);
            case AssertExistsOp:
                return null;
            case AssertVersionOp assert:
                return AssertVersion(assert.Version, context);
            case CompareXattrOp compare:
                return CompareXattr(compare, context);
            case OmapCompareOp compare:
                return OmapCompare(compare, context);
            case CompareExtentOp compare:
                return CompareExtent(compare, context);
            default:
                return new OpError(OpStatus.NotSupported, "this OSD does not support this type of step");
        }
    }

    /// <summary>Reads a range of the object's data, clipped to the object's size.</summary>
    /// <returns>Null if the step succeeded or is waiting for data.</returns>
    private static OpError? Read(ReadOp step, OpContext context, ref StepResult result)
    {
        ulong size = context.Object.Size;
        ulong bytesToEnd = step.Offset < size ? size - step.Offset : 0;

        // A length of 0 means the rest of the object.
        ulong length = step.Length == 0 ? bytesToEnd : Math.Min(step.Length, bytesToEnd);

        // The size of the reply is checked first, so that a read that is too large never reaches the disk.
        OpError? error = context.ReserveReplyBytes((long)length);
        if (error is not null)
        {
            return error;
        }

        // If the data must be fetched first, there is no result yet, and the step is executed again later.
        if (context.TryRead(step.Offset, length, out ReadOnlyMemory<byte> bytes))
        {
            result = new StepResult(OpStatus.Ok) { Data = bytes };
        }

        return null;
    }

    /// <summary>Reads a range, and returns the checksum of each of its chunks in place of the data.</summary>
    /// <returns>Null if the step succeeded or is waiting for data.</returns>
    private static OpError? Checksum(ChecksumOp step, OpContext context, ref StepResult result)
    {
        // If the data has not been fetched yet, Read leaves result.Data empty. The checksums below are then discarded,
        // because the whole operation is executed again once the data has arrived.
        OpError? error = Read(new ReadOp(step.Offset, step.Length), context, ref result);
        if (error is not null)
        {
            return error;
        }

        // Without a chunk size, the entire range is one chunk, even if it is empty.
        ReadOnlySpan<byte> data = result.Data.Span;
        int chunkBytes = data.Length;
        long chunkCount = 1;
        if (step.ChunkBytes > 0)
        {
            chunkBytes = step.ChunkBytes;
            chunkCount = (data.Length + (long)chunkBytes - 1) / chunkBytes; // The last chunk may be shorter.
        }

        if (chunkCount > ChecksumOp.MaxChunks)
        {
            string message = $"the range has {chunkCount} chunks, which exceeds the limit of {ChecksumOp.MaxChunks}";
            return new OpError(OpStatus.TooLarge, message);
        }

        ArrayBufferWriter<byte> checksums = ComputeChecksums(step, data, chunkBytes, chunkCount);

        result = new StepResult(OpStatus.Ok) { Data = checksums.WrittenMemory };
        return context.ReserveReplyBytes(checksums.WrittenCount);
    }

    /// <summary>Encodes the checksum of each chunk of the data, in order.</summary>
    private static ArrayBufferWriter<byte> ComputeChecksums(
        ChecksumOp step,
        ReadOnlySpan<byte> data,
        int chunkBytes,
        long chunkCount
    )
    {
        ArrayBufferWriter<byte> checksums = new();
        var writer = new ByteWriter(checksums);
        for (int i = 0; i < chunkCount; i++)
        {
            int start = i * chunkBytes;
            int length = Math.Min(chunkBytes, data.Length - start);
            WriteChecksum(writer, step, data.Slice(start, length));
        }

        return checksums;
    }

    private static void WriteChecksum(ByteWriter writer, ChecksumOp step, ReadOnlySpan<byte> chunk)
    {
        switch (step.Algorithm)
        {
            case ChecksumKind.XxHash64:
                writer.WriteUInt64(XxHash64.HashToUInt64(chunk, (long)step.Seed));
                break;
            case ChecksumKind.Crc32C:
                writer.WriteUInt32(Crc32C.Append((uint)step.Seed, chunk));
                break;
            default:
                writer.WriteUInt32(XxHash32.HashToUInt32(chunk, (int)step.Seed));
                break;
        }
    }

    private static OpError? ListAllocatedExtents(ListExtentsOp step, OpContext context, ref StepResult result)
    {
        if (context.Object.Mutations.Count > 0)
        {
            return new OpError(
                OpStatus.NotSupported,
                "cannot list allocated extents after modifying the object in the same operation"
            );
        }

        byte[] ranges = StoredRange.Encode(context.Object.ListAllocatedRanges(step.Offset, step.Length));
        result = new StepResult(OpStatus.Ok) { Data = ranges };
        return context.ReserveReplyBytes(ranges.Length);
    }

    /// <summary>Lists the parts of the step's range that may have changed since a snapshot.</summary>
    /// <returns>Null if the step succeeded.</returns>
    private static OpError? ListChangedExtents(ListChangedExtentsOp step, OpContext context, ref StepResult result)
    {
        if (context.Object.Mutations.Count > 0)
        {
            return new OpError(
                OpStatus.NotSupported,
                "cannot list changed extents after modifying the object in the same operation"
            );
        }

        bool endOverflows = step.Length > ulong.MaxValue - step.Offset;
        ulong end = endOverflows ? ulong.MaxValue : step.Offset + step.Length;

        List<StoredRange> changed = [];
        foreach (StoredRange range in context.Object.ListChangedRanges(step.Since))
        {
            bool overlapsRequestedRange = range.End > step.Offset && range.Offset < end;
            if (overlapsRequestedRange)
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
        ReadOnlyMemory<byte>? xattr = context.Object.GetXattr(step.Name);
        if (xattr is null)
        {
            return new OpError(OpStatus.NoData, $"the object has no xattr '{step.Name}'");
        }

        result = new StepResult(OpStatus.Ok) { Data = xattr.Value };
        return context.ReserveReplyBytes(xattr.Value.Length);
    }

    private static OpError? OmapGetKeys(OmapGetKeysOp step, OpContext context, ref StepResult result)
    {
        var entries = new List<KeyValuePair<string, ReadOnlyMemory<byte>>>(step.Keys.Count);
        long valueBytes = 0;
        foreach (string key in step.Keys)
        {
            // Nonexistent keys are omitted from the result, as in Ceph.
            ReadOnlyMemory<byte>? stored = context.Object.GetOmap(key);
            if (stored is not null)
            {
                entries.Add(new(key, stored.Value));
                valueBytes += stored.Value.Length;
            }

            // The step fails below, so more values would only take memory.
            if (valueBytes > context.Limits.MaxReplyValueBytes)
            {
                break;
            }
        }

        return SetKeyValueResult(entries, more: false, context, ref result);
    }

    private static OpError? OmapGetRange(OmapGetRangeOp step, OpContext context, ref StepResult result)
    {
        OmapRange range = OmapRange.FromPrefix(step.Prefix, step.IsReverse).After(step.After);
        bool more = context.ReadOmapPage(range, step.Max, out List<KeyValuePair<string, ReadOnlyMemory<byte>>> entries);
        if (step.KeysOnly)
        {
            OpError? error = context.ReserveDiscardedValues(entries);
            if (error is not null)
            {
                return error;
            }

            entries = entries.ConvertAll(static entry => KeyValuePair.Create(entry.Key, ReadOnlyMemory<byte>.Empty));
        }

        return SetKeyValueResult(entries, more, context, ref result);
    }

    /// <returns>Null if the entries fit in the reply.</returns>
    private static OpError? SetKeyValueResult(
        IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> entries,
        bool more,
        OpContext context,
        ref StepResult result
    )
    {
        result = new StepResult(OpStatus.Ok) { Values = entries, More = more };

        long valueBytes = entries.Sum(static entry => (long)entry.Value.Length);
        long keyBytes = entries.Sum(static entry => StepValidator.GetAttributeBytes(entry.Key, 0));
        return context.ReserveReplyValues(valueBytes, keyBytes);
    }

    private static OpError? AssertVersion(Eversion expected, OpContext context)
    {
        Eversion userVersion = context.Stat.Version;
        if (userVersion == expected)
        {
            return null;
        }

        // The stored version is accepted too, because the reply to a resent request reports it.
        bool isUnmodified = context.Object.Mutations.Count == 0;
        if (isUnmodified && context.Object.Stored?.Version == expected)
        {
            return null;
        }

        string message = $"version mismatch: expected {expected}, but the object is at {userVersion}";
        return new OpError(OpStatus.VersionMismatch, message);
    }

    private static OpError? CompareXattr(CompareXattrOp step, OpContext context) =>
        Compare($"xattr '{step.Name}'", context.Object.GetXattr(step.Name), step.Comparison, step.Value);

    private static OpError? OmapCompare(OmapCompareOp step, OpContext context) =>
        Compare($"omap key '{step.Key}'", context.Object.GetOmap(step.Key), step.Comparison, step.Value);

    /// <summary>Compares a stored value with the given one. An absent value counts as empty.</summary>
    private static OpError? Compare(
        string subject,
        ReadOnlyMemory<byte>? stored,
        Comparison comparison,
        ReadOnlyMemory<byte> given
    )
    {
        if (ComparisonEvaluator.Evaluate(stored.GetValueOrDefault().Span, comparison, given.Span))
        {
            return null;
        }

        string size = stored is null ? "absent" : $"{stored.Value.Length} bytes";
        string symbol = ComparisonEvaluator.GetSymbol(comparison);
        string message = $"comparison failed: {subject} ({size}) is not {symbol} the given value";
        return new OpError(OpStatus.CompareFailed, message);
    }

    private static OpError? CompareExtent(CompareExtentOp step, OpContext context)
    {
        if (!context.TryRead(step.Offset, (ulong)step.Data.Length, out ReadOnlyMemory<byte> stored))
        {
            context.NeedsData = true;
            return null;
        }

        int matchingBytes = CountMatchingBytes(stored.Span, step.Data.Span);
        if (matchingBytes == step.Data.Length)
        {
            return null;
        }

        return new OpError(OpStatus.CompareFailed, $"data mismatch at byte {step.Offset + (ulong)matchingBytes}");
    }

    /// <summary>
    /// Returns the length of the common prefix. The bytes past the end of the stored data count as zeroes.
    /// </summary>
    private static int CountMatchingBytes(ReadOnlySpan<byte> stored, ReadOnlySpan<byte> given)
    {
        int prefixLength = stored.CommonPrefixLength(given);
        if (prefixLength < stored.Length)
        {
            return prefixLength;
        }

        int firstNonZero = given[prefixLength..].IndexOfAnyExcept((byte)0);
        return firstNonZero < 0 ? given.Length : prefixLength + firstNonZero;
    }
}
