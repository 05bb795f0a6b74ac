using System.Buffers.Binary;

namespace Cairn.Buckets.Index;

/// <summary>What a shard or a bucket contains.</summary>
/// <param name="Objects">Versions, including delete markers.</param>
/// <param name="Bytes">The size of all versions, and of the attributes and parts of open uploads.</param>
/// <param name="Weight">The size of the index entries themselves. It is zero only if there are none.</param>
public readonly record struct BucketUsage(long Objects, long Bytes, long Weight = 0)
{
    internal const string ObjectsName = "#objects";
    internal const string WeightName = "#weight";

    /// <summary>The counters in a shard. Each write updates them in the same operation.</summary>
    internal static readonly string[] Names = [ObjectsName, "#bytes", WeightName];

    /// <summary>Approximates what an entry costs an OSD regardless of its size.</summary>
    private const int EntryOverhead = 256;

    public static BucketUsage operator +(BucketUsage a, BucketUsage b) =>
        new(a.Objects + b.Objects, a.Bytes + b.Bytes, a.Weight + b.Weight);

    public static BucketUsage operator -(BucketUsage a, BucketUsage b) =>
        new(a.Objects - b.Objects, a.Bytes - b.Bytes, a.Weight - b.Weight);

    internal static BucketUsage Of(string name, int length, IndexEntry? entry) =>
        entry is null
            ? default
            : new(
                entry.Object is null ? 0 : 1,
                entry.Object?.Size
                    ?? (
                        entry.Part is { } part
                            ? Math.Max(part.Blob.Size, length)
                            : entry.Upload?.Template?.CalculateSize() ?? 0
                    ),
                name.Length + length + EntryOverhead
            );

    internal static BucketUsage Parse(StepOutput counters, string[] names)
    {
        long Get(int i) =>
            counters.Entries.FirstOrDefault(e => e.Key == names[i]).Value is { Length: > 0 } value
                ? BinaryPrimitives.ReadInt64LittleEndian(value.Span)
                : 0;
        return new(Get(0), Get(1), Get(2));
    }

    /// <summary>Adds three steps, of which the last returns the new weight.</summary>
    internal ObjectOperation AddTo(ObjectOperation operation) =>
        operation.AddOmap(Names[0], Objects).AddOmap(Names[1], Bytes).AddOmap(Names[2], Weight);
}
