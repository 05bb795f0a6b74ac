using Cairn.Maps.Volumes;
using Cairn.Volumes.Extents;

namespace Cairn.Volumes;

// This part of the class calculates the space used by snapshots.
public sealed partial class VolumeSnapshots
{
    private const int SnapshotConcurrency = 8;
    private const int MapConcurrency = 16;

    /// <summary>
    /// Calculates how much data each snapshot of a volume references exclusively: the data written since the previous
    /// snapshot and overwritten before the next. The cost is proportional to the amount of change.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The usage of all snapshots, oldest first.</returns>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<IReadOnlyList<SnapshotUsage>> GetUsageAsync(
        VolumeReference volume,
        CancellationToken cancellationToken = default
    )
    {
        VolumeDescription found = await DescribeAsync(volume, cancellationToken).NoContext();
        long[] bytes = new long[found.Snapshots.Count];
        await Concurrency
            .ForEachAsync(Enumerable.Range(0, bytes.Length), SnapshotConcurrency, SumAsync, cancellationToken)
            .NoContext();
        return [.. found.Snapshots.Select((s, i) => new SnapshotUsage(ToSnapshot(_pool, found, s), bytes[i]))];

        VolumeDiffCalculator OpenAt(int i) =>
            Volume.CreateUnregistered(_pool, found.Record, i < bytes.Length ? found.Snapshots[i].Id : 0).Changes;

        async Task SumAsync(int i)
        {
            (VolumeDiffCalculator current, VolumeDiffCalculator next, long id) = (
                OpenAt(i),
                OpenAt(i + 1),
                (long)found.Snapshots[i].Id
            );
            long[] changed = await next.ListOwnChangedObjectsAsync(id, cancellationToken).NoContext();
            await Concurrency.ForEachAsync(changed, MapConcurrency, AddObjectAsync, cancellationToken).NoContext();

            async Task AddObjectAsync(long number)
            {
                RangeSet data = await current.GetAllocatedRangesAsync(number).NoContext();
                data = data.IsEmpty ? data : data.Intersect(await next.GetChangedRangesAsync(number, id).NoContext());
                data =
                    data.IsEmpty || i == 0
                        ? data
                        : data.Intersect(
                            await current.GetChangedRangesAsync(number, (long)found.Snapshots[i - 1].Id).NoContext()
                        );
                Interlocked.Add(ref bytes[i], data.Length);
            }
        }
    }
}
