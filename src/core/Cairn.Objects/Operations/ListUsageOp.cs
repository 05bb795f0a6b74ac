using System.Buffers;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;

namespace Cairn.Objects.Operations;

/// <summary>
/// Lists a page of the PG's counts of allocated bytes. The operation has no target object, and its cost does not depend
/// on the number of objects.
/// </summary>
public sealed record ListUsageOp(UsageQuery Query) : ObjectOp
{
    /// <summary>The maximum number of counts in a reply.</summary>
    public const int MaxEntries = 512;

    /// <summary>The first byte of a result's data. The data is empty if the PG does not know its counts.</summary>
    private const byte IsKnown = 1;

    public override string Kind => "list-usage";

    public override StepTraits Traits => StepTraits.ReturnsResult | StepTraits.TargetsPg;

    public override long ReplyBytes => ReplySizeEstimator.Names;

    /// <summary>A prefix is given as in a capability, so only a grant for all of its namespaces allows it.</summary>
    public override IReadOnlyList<string> Namespaces => [Query.IsPrefix ? Query.Namespace + "*" : Query.Namespace];

    public override IReadOnlyList<string> Names =>
        Query.After is null ? [Query.Namespace] : [Query.Namespace, Query.After.Value.Namespace];

    public override string? ValidationError =>
        Names.Any(static name => OmapKeyEncoding.GetByteCount(name) > ObjectLimits.MaxNamespaceBytes)
            ? $"a namespace is limited to {ObjectLimits.MaxNamespaceBytes} bytes"
            : null;

    /// <param name="entries">A page of counts, or null if the PG does not know them.</param>
    public static StepResult CreateResult(IReadOnlyList<UsageEntry>? entries)
    {
        if (entries is null)
        {
            return StepResult.Done;
        }

        ArrayBufferWriter<byte> data = new();
        ByteWriter writer = new(data);
        writer.WriteByte(IsKnown);
        foreach (UsageEntry entry in entries)
        {
            entry.Encode(writer);
        }

        return new StepResult(OpStatus.Ok) { Data = data.WrittenMemory, More = entries.Count == MaxEntries };
    }

    /// <returns>The counts in a result, or null if the PG does not know them.</returns>
    public static List<UsageEntry>? ParseResult(StepResult result)
    {
        if (result.Data.IsEmpty)
        {
            return null;
        }

        List<UsageEntry> entries = [];
        ByteReader reader = new(result.Data.Span[1..]);
        while (reader.Remaining > 0)
        {
            entries.Add(UsageEntry.Decode(ref reader));
        }

        return entries;
    }
}
