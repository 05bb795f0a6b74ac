using System.Buffers.Binary;
using Cairn.Buckets.Compression;

namespace Cairn.Buckets.Index;

/// <summary>What a shard or a bucket contains.</summary>
/// <param name="Objects">Versions, including delete markers.</param>
/// <param name="Bytes">The size of all versions, and of the attributes and parts of open uploads.</param>
/// <param name="Weight">The size of the index entries themselves. It is zero only if there are none.</param>
/// <param name="SavedBytes">How many of the bytes compression has saved. Quotas ignore that.</param>
public readonly record struct BucketUsage(long Objects, long Bytes, long Weight = 0, long SavedBytes = 0)
{
    internal const string ObjectsName = "#objects";
    internal const string BytesName = "#bytes";
    internal const string WeightName = "#weight";

    /// <summary>A shard can lack this counter until it has compressed data. All shards of release 0.1 do.</summary>
    internal const string SavedName = "#saved";

    /// <summary>The counters in a shard. Each write updates them in the same operation.</summary>
    internal static readonly string[] Names = [ObjectsName, BytesName, WeightName, SavedName];

    /// <summary>Approximates what an entry costs an OSD regardless of its size.</summary>
    private const int EntryOverhead = 256;

    /// <summary>The bytes after compression, but before encryption and before replication or erasure coding.</summary>
    public long StoredBytes => Bytes - SavedBytes;

    public static BucketUsage operator +(BucketUsage a, BucketUsage b) =>
        new(a.Objects + b.Objects, a.Bytes + b.Bytes, a.Weight + b.Weight, a.SavedBytes + b.SavedBytes);

    public static BucketUsage operator -(BucketUsage a, BucketUsage b) =>
        new(a.Objects - b.Objects, a.Bytes - b.Bytes, a.Weight - b.Weight, a.SavedBytes - b.SavedBytes);

    public static BucketUsage operator -(BucketUsage usage) => default(BucketUsage) - usage;

    /// <summary>Returns the usage of one index entry, which is zero if the entry does not exist.</summary>
    /// <param name="length">The size of the serialized entry.</param>
    internal static BucketUsage Of(string name, int length, IndexEntry? entry)
    {
        if (entry is null)
        {
            return default;
        }

        long objects = entry.Object is null ? 0 : 1;
        long weight = name.Length + length + EntryOverhead;
        return new BucketUsage(objects, GetBytes(entry, length), weight, GetSavedBytes(entry));
    }

    /// <summary>Returns the usage of a shard from a step that has read <see cref="Names"/>.</summary>
    internal static BucketUsage Parse(StepOutput counters)
    {
        long objects = ParseCounter(counters, ObjectsName);
        long bytes = ParseCounter(counters, BytesName);
        long weight = ParseCounter(counters, WeightName);
        long savedBytes = ParseCounter(counters, SavedName);
        return new BucketUsage(objects, bytes, weight, savedBytes);
    }

    /// <summary>Returns the value of a counter that a step has read, or zero if the counter does not exist.</summary>
    internal static long ParseCounter(StepOutput counters, string name)
    {
        ReadOnlyMemory<byte> value = counters.Entries.FirstOrDefault(entry => entry.Key == name).Value;
        return value.IsEmpty ? 0 : BinaryPrimitives.ReadInt64LittleEndian(value.Span);
    }

    /// <summary>Appends the steps that add this usage to a shard's counters. The last returns the new weight.</summary>
    internal ObjectOperation AddTo(ObjectOperation operation)
    {
        if (SavedBytes != 0)
        {
            operation.AddOmap(SavedName, SavedBytes);
        }

        return operation.AddOmap(ObjectsName, Objects).AddOmap(BytesName, Bytes).AddOmap(WeightName, Weight);
    }

    private static long GetSavedBytes(IndexEntry entry)
    {
        if (entry.Part is not null)
        {
            return entry.Part.Blob.GetSavedBytes();
        }

        return entry.Object?.Content?.GetSavedBytes() ?? 0;
    }

    /// <summary>Returns the number of bytes with which an entry counts toward a quota.</summary>
    private static long GetBytes(IndexEntry entry, int length)
    {
        if (entry.Object is not null)
        {
            return entry.Object.Size;
        }

        if (entry.Part is not null)
        {
            return Math.Max(entry.Part.Blob.Size, length);
        }

        // Garbage counts as nothing, and so does a finished upload, which has no template.
        return entry.Upload?.Template?.CalculateSize() ?? 0;
    }
}
