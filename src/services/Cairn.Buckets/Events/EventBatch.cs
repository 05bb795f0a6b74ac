using System.Numerics;

namespace Cairn.Buckets.Events;

/// <summary>The events of one commit: one for each endpoint that gets it, all with the same sequencer.</summary>
/// <remarks>
/// A key that has been deleted, and whose events have been delivered, leaves nothing in the index. So sequencers come
/// from counters of the shard, each of which is shared by the keys that have the same hash. A commit compares its
/// counter and increments it, so no clock is involved, and a writer that has stalled cannot use an old number. When a
/// key moves to another shard, the counters stay behind, and a higher era in that shard's header keeps the sequencers
/// increasing.
/// </remarks>
/// <param name="Count">The value that the commit gives the counter.</param>
public sealed record EventBatch(BucketRecord Bucket, ulong Count, IReadOnlyList<QueuedEvent> Events)
{
    /// <summary>
    /// Commits that share a counter conflict. With 32 at once in one shard, that affects 3 % of them.
    /// </summary>
    private const uint CountersPerShard = 1024;

    /// <summary>Returns the name of the entry with a key's counter. Every process must compute the same.</summary>
    internal static string GetCounterName(string key)
    {
        uint hash = uint.MaxValue;
        foreach (char c in key)
        {
            hash = BitOperations.Crc32C(hash, (ushort)c);
        }

        return $"#events.{hash % CountersPerShard:x3}";
    }

    internal static string FormatSequencer(ulong era, ulong count) => $"{era:X16}{count:X16}";

    /// <summary>Raises an era above all those from before a loss, which may have rolled the counters back.</summary>
    internal static ulong GetEraAfterLoss(ulong era, uint lastLoss) => Math.Max(era, (ulong)lastLoss << 32);
}
