using System.Buffers.Binary;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Maintenance;

/// <summary>
/// When the last lifecycle pass over a bucket was completed. It is an entry of the root shard, so it is removed with the
/// bucket, and needs no other PG. If it is lost, a pass merely runs early.
/// </summary>
public static class LifecycleTime
{
    private const string EntryName = "#lifecycle";

    /// <returns>Milliseconds since the Unix epoch, or null if no pass has been completed.</returns>
    public static async Task<long?> ReadAsync(Bucket bucket, CancellationToken token)
    {
        ShardMap map = bucket.Index.Map;
        IndexShard? root = await map.TryReadAsync(ShardMap.RootId, static read => read.GetOmapKeys([EntryName]), token);
        ReadOnlyMemory<byte> raw = root!.Steps[0].Entries.FirstOrDefault().Value;
        return raw.Length == sizeof(long) ? BinaryPrimitives.ReadInt64LittleEndian(raw.Span) : null;
    }

    public static Task WriteAsync(Bucket bucket, long completedMs, CancellationToken token)
    {
        byte[] value = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(value, completedMs);
        ObjectOperation write = new ObjectOperation().AssertExists().SetOmapEvenIfFull(EntryName, value);
        return bucket.Index.Map.TryAsync(ShardMap.RootId, write, token).SkipIfFullAsync();
    }
}
