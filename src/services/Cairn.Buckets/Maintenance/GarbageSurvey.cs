using Cairn.Buckets.Compression;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Maintenance;

/// <summary>Counts the garbage of a bucket. It reads the garbage entries and the uploads, but no objects.</summary>
/// <param name="nowMs">The time by which it decides what is due.</param>
public sealed class GarbageSurvey(BucketMaintenance maintenance, MaintainedBucket target, long nowMs)
{
    /// <summary>Counting is much cheaper than collecting, so its slices have this many times as many entries.</summary>
    private const int SliceFactor = 8;

    private readonly Bucket _bucket = maintenance.Store.Open(target.Record);
    private string _after = "";

    public long DueEntries { get; private set; }

    public long DueBytes { get; private set; }

    /// <summary>When the oldest of the due entries became due, or 0 if there are none.</summary>
    public long OldestDueMs { get; private set; }

    /// <summary>The number of entries that are not due yet.</summary>
    public long WaitingEntries { get; private set; }

    /// <summary>Whether an upload has been completed or aborted, but its parts have not been cleaned up.</summary>
    public bool HasFinishedUploads { get; private set; }

    /// <summary>Why a shard of the index is missing from the counts, or null if none is.</summary>
    public Exception? Failure { get; private set; }

    /// <returns>Whether the survey needs another slice.</returns>
    public async Task<bool> ReadSliceAsync(CancellationToken token)
    {
        IndexSlice slice;
        try
        {
            int maxEntries = SliceFactor * maintenance.Store.Options.SliceEntries;
            Space[] spaces = [Space.Garbage, Space.Upload];
            slice = await IndexSlice.ReadAsync(_bucket, spaces, _after, maxEntries, e => Failure ??= e, token);
        }
        catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket && target.IsRemoved)
        {
            // The index was never created, or has already been removed.
            return false;
        }

        foreach (IndexItem item in slice.Items)
        {
            Count(item.Entry);
        }

        _after = slice.Next ?? "";
        return slice.Next is not null;
    }

    /// <summary>
    /// Returns the size of an entry's data after compression. For an uncommitted upload, it is an upper bound.
    /// </summary>
    internal static long GetBytes(GarbageRecord garbage)
    {
        if (garbage.Content is null)
        {
            return garbage.PartsBytes;
        }

        long plainBytes = garbage.PartsBytes + garbage.Content.Blobs.Sum(static blob => blob.Size);
        return plainBytes - garbage.Content.GetSavedBytes();
    }

    private void Count(IndexEntry entry)
    {
        GarbageRecord? garbage = entry.Garbage;
        if (garbage is null)
        {
            HasFinishedUploads |= entry.Upload is { IsFinished: true };
            return;
        }

        if (!maintenance.IsDue(garbage, nowMs))
        {
            WaitingEntries++;
            return;
        }

        // An entry with a time in the future can be due too.
        long delayMs = (long)maintenance.GetDelay(garbage).TotalMilliseconds;
        long dueMs = Math.Min(garbage.SinceMs + delayMs, nowMs);
        OldestDueMs = DueEntries == 0 ? dueMs : Math.Min(OldestDueMs, dueMs);
        DueEntries++;
        DueBytes += GetBytes(garbage);
    }
}
