using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Ops;

/// <summary>The steps that read, assert or compare, one method each.</summary>
internal static class ReadSteps
{
    public static OpFault NoObject { get; } = new(OpStatus.NotFound, "the object does not exist");

    /// <returns>Null if the step was done, or waits for data.</returns>
    public static OpFault? Run(ObjectOp step, OpRun run, out StepResult result)
    {
        result = StepResult.Done;
        if (!run.Object.Exists && step is not CompareExtentOp)
        {
            return NoObject;
        }

        switch (step)
        {
            case ReadOp s:
                return Read(s, run, ref result);
            case MapDataOp s:
                return MapData(s, run, ref result);
            case MapChangesOp s:
                return MapChanges(s, run, ref result);
            case StatOp:
                result = new StepResult(OpStatus.Ok) { Stat = run.Stat };
                return null;
            case GetXattrOp s:
                return GetXattr(s, run, ref result);
            case GetXattrsOp:
                return Answer(run.Object.Xattrs(), more: false, run, ref result);
            case OmapGetKeysOp s:
                return OmapGetKeys(s, run, ref result);
            case OmapGetRangeOp s:
                return OmapGetRange(s, run, ref result);
            case AssertExistsOp:
                return null;
            case AssertVersionOp s:
                return run.Stat.Version == s.Version || run.IsUnchangedSince(s.Version)
                    ? null
                    : new(OpStatus.VersionMismatch, $"the object's version is {run.Stat.Version}, not {s.Version}");
            case CompareXattrOp s:
                return Compare($"xattr '{s.Name}'", run.Object.Xattr(s.Name), s.Comparison, s.Value);
            case OmapCompareOp s:
                return Compare($"omap key '{s.Key}'", run.Object.Omap(s.Key), s.Comparison, s.Value);
            case CompareExtentOp s:
                return CompareExtent(s, run);
            default:
                return new(OpStatus.NotSupported, "this OSD does not know the step");
        }
    }

    private static OpFault? Read(ReadOp step, OpRun run, ref StepResult result)
    {
        ulong length = Math.Min(step.Length == 0 ? ulong.MaxValue : step.Length, run.Object.Size - Math.Min(run.Object.Size, step.Offset));
        if (run.Answer((long)length) is { } fault)
        {
            return fault; // Refuse before reading the disk.
        }

        if (run.TryRead(step.Offset, length, out ReadOnlyMemory<byte> bytes))
        {
            result = new StepResult(OpStatus.Ok) { Data = bytes };
        }

        return null;
    }

    private static OpFault? MapData(MapDataOp step, OpRun run, ref StepResult result)
    {
        if (run.Object.Mutations.Count > 0)
        {
            return new(OpStatus.NotSupported, "what is stored can't be told of an object that the same operation changes");
        }

        byte[] ranges = StoredRange.Encode(run.Object.ListData(step.Offset, step.Length));
        result = new StepResult(OpStatus.Ok) { Data = ranges };
        return run.Answer(ranges.Length);
    }

    private static OpFault? MapChanges(MapChangesOp step, OpRun run, ref StepResult result)
    {
        if (run.Object.Mutations.Count > 0)
        {
            return new(OpStatus.NotSupported, "what has changed can't be told of an object that the same operation changes");
        }

        ulong end = step.Length > ulong.MaxValue - step.Offset ? ulong.MaxValue : step.Offset + step.Length;
        List<StoredRange> changed = [];
        foreach (StoredRange range in run.Object.ListChanges(step.Since))
        {
            if (range.End > step.Offset && range.Offset < end)
            {
                StoredRange.Append(changed, Math.Max(range.Offset, step.Offset), Math.Min(range.End, end));
            }
        }

        byte[] ranges = StoredRange.Encode(changed);
        result = new StepResult(OpStatus.Ok) { Data = ranges };
        return run.Answer(ranges.Length);
    }

    private static OpFault? GetXattr(GetXattrOp step, OpRun run, ref StepResult result)
    {
        if (run.Object.Xattr(step.Name) is not { } value)
        {
            return new(OpStatus.NoData, $"the object has no xattr '{step.Name}'");
        }

        result = new StepResult(OpStatus.Ok) { Data = value };
        return run.Answer(value.Length);
    }

    private static OpFault? OmapGetKeys(OmapGetKeysOp step, OpRun run, ref StepResult result)
    {
        var values = new List<KeyValuePair<string, ReadOnlyMemory<byte>>>(step.Keys.Count);
        foreach (string key in step.Keys)
        {
            // A key that is not there is left out of the answer, as in Ceph.
            if (run.Object.Omap(key) is { } value)
            {
                values.Add(new(key, value));
            }
        }

        return Answer(values, more: false, run, ref result);
    }

    private static OpFault? OmapGetRange(OmapGetRangeOp step, OpRun run, ref StepResult result)
    {
        int max = Math.Min(step.Max, run.Limits.OmapEntriesMax);
        IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> values = run.Object.OmapRange(step.After, max + 1);
        int count = 0;
        for (long bytes = 0; count < Math.Min(max, values.Count); count++)
        {
            bytes += StepValidation.AttributeBytes(values[count].Key, values[count].Value.Length);
            if (bytes > run.Limits.OmapRangeBytesMax && count > 0)
            {
                break;
            }
        }

        bool more = values.Count > count;
        return Answer(more ? values.Take(count).ToList() : values, more, run, ref result);
    }

    private static OpFault? Answer(
        IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> values, bool more, OpRun run, ref StepResult result)
    {
        result = new StepResult(OpStatus.Ok) { Values = values, More = more };
        return run.Answer(values.Sum(static v => (long)v.Value.Length), values.Sum(static v => StepValidation.AttributeBytes(v.Key, 0)));
    }

    private static OpFault? Compare(string what, ReadOnlyMemory<byte>? stored, Comparison comparison, ReadOnlyMemory<byte> given) =>
        Comparisons.Holds(stored.GetValueOrDefault().Span, comparison, given.Span)
            ? null
            : new(
                OpStatus.CompareFailed,
                $"{what} ({(stored is null ? "absent" : $"{stored.Value.Length} bytes")}) is not "
                + $"{Comparisons.Symbol(comparison)} the value given");

    private static OpFault? CompareExtent(CompareExtentOp step, OpRun run)
    {
        if (!run.TryRead(step.Offset, (ulong)step.Data.Length, out ReadOnlyMemory<byte> bytes))
        {
            run.Undecided = true;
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
            : new(OpStatus.CompareFailed, $"the data differs first at byte {step.Offset + (ulong)same}");
    }
}
