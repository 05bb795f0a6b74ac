using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Extents;

/// <summary>
/// Calculates how much data each snapshot of a volume references exclusively. That is the data that was written since
/// the previous snapshot, and was overwritten before the next one. The live volume counts as the successor of the
/// newest snapshot. An instance performs one calculation.
/// </summary>
internal sealed class SnapshotUsageCalculator(
    VolumePool pool,
    VolumeDescription volume,
    CancellationToken cancellationToken
)
{
    private const int SnapshotConcurrency = 8;
    private const int MapConcurrency = 16;

    private readonly long[] _exclusiveBytes = new long[volume.Snapshots.Count];

    /// <returns>The number of bytes for each snapshot, oldest first.</returns>
    public async Task<long[]> CalculateAsync()
    {
        IEnumerable<int> indexes = Enumerable.Range(0, volume.Snapshots.Count);
        await Concurrency.ForEachAsync(indexes, SnapshotConcurrency, AddSnapshotAsync, cancellationToken).NoContext();
        return _exclusiveBytes;
    }

    private async Task AddSnapshotAsync(int index)
    {
        VolumeDiffCalculator current = OpenAt(index);
        VolumeDiffCalculator next = OpenAt(index + 1);

        // An object that has not changed by the next snapshot shares all of its data with that snapshot.
        long[] changed = await next.ListOwnChangedObjectsAsync(GetId(index), cancellationToken).NoContext();
        await Concurrency
            .ForEachAsync(
                changed,
                MapConcurrency,
                number => AddObjectAsync(index, current, next, number),
                cancellationToken
            )
            .NoContext();
    }

    private async Task AddObjectAsync(int index, VolumeDiffCalculator current, VolumeDiffCalculator next, long number)
    {
        RangeSet exclusive = await current.GetAllocatedRangesAsync(number).NoContext();
        if (!exclusive.IsEmpty)
        {
            RangeSet overwrittenLater = await next.GetChangedRangesAsync(number, GetId(index)).NoContext();
            exclusive = exclusive.Intersect(overwrittenLater);
        }

        if (!exclusive.IsEmpty && index > 0)
        {
            RangeSet writtenSincePrevious = await current.GetChangedRangesAsync(number, GetId(index - 1)).NoContext();
            exclusive = exclusive.Intersect(writtenSincePrevious);
        }

        Interlocked.Add(ref _exclusiveBytes[index], exclusive.Length);
    }

    private long GetId(int index) => (long)volume.Snapshots[index].Id;

    /// <summary>
    /// Opens the snapshot at an index, or the live volume if the index is beyond the newest snapshot.
    /// </summary>
    private VolumeDiffCalculator OpenAt(int index)
    {
        ulong snapshot = index < volume.Snapshots.Count ? volume.Snapshots[index].Id : 0;
        return Volume.CreateUnregistered(pool, volume.Record, snapshot).Changes;
    }
}
