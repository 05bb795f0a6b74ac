using Cairn.Client;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Snapshots;

namespace Cairn.Volumes;

// This part of the class calculates the space used by snapshots.
public sealed partial class VolumeSnapshots
{
    private const int SnapshotConcurrency = 8;
    private const int MapConcurrency = 16;

    /// <summary>
    /// Calculates how much data each snapshot of a volume references exclusively: the data written since the previous snapshot and
    /// overwritten before the next. The cost is proportional to the amount of change.
    /// </summary>
    /// <param name="volume">The volume's name.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>The usage of all snapshots, oldest first.</returns>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<IReadOnlyList<SnapshotUsage>> GetUsageAsync(string volume, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).NoContext();
        IReadOnlyList<VolumeSnapshot> snapshots = await ListAsync(volume, cancellationToken).NoContext();
        SnapshotUsage[] usage = new SnapshotUsage[snapshots.Count];
        await Parallel.ForAsync(
            0,
            usage.Length,
            new ParallelOptions { MaxDegreeOfParallelism = SnapshotConcurrency, CancellationToken = cancellationToken },
            async (i, ct) =>
            {
                await using Volume current = OpenAt(snapshots[i]);
                await using Volume next = OpenAt(i + 1 < snapshots.Count ? snapshots[i + 1] : null);
                long? before = i > 0 ? snapshots[i - 1].Id : null;
                usage[i] = new SnapshotUsage(
                    snapshots[i], await SumExclusiveBytesAsync(current, next, snapshots[i].Id, before, ct).NoContext());
            }).NoContext();
        return usage;

        Volume OpenAt(VolumeSnapshot? snapshot)
        {
            PoolContext data = snapshot is null ? _pool.GetDataContext(stored) : _pool.GetDataContext(stored).AtSnapshot(snapshot.Id);
            return new Volume(
                snapshot?.Volume ?? stored.ToInfo(_pool.Name), data, new ReadOnlyLockProvider(data), _pool.Time,
                isReadOnly: true, static _ => { });
        }
    }

    private static async Task<long> SumExclusiveBytesAsync(
        Volume current, Volume next, long id, long? before, CancellationToken cancellationToken)
    {
        long exclusiveBytes = 0;
        await Parallel.ForEachAsync(
            await next.Changes.ListChangedObjectsAsync(id, cancellationToken).NoContext(),
            new ParallelOptions { MaxDegreeOfParallelism = MapConcurrency, CancellationToken = cancellationToken },
            async (number, _) =>
            {
                RangeSet data = await current.Changes.GetAllocatedRangesAsync(number).NoContext();
                data = data.IsEmpty ? data : data.Intersect(await next.Changes.GetChangedRangesAsync(number, id).NoContext());
                data = data.IsEmpty || before is not { } since
                    ? data
                    : data.Intersect(await current.Changes.GetChangedRangesAsync(number, since).NoContext());
                Interlocked.Add(ref exclusiveBytes, data.Length);
            }).NoContext();
        return exclusiveBytes;
    }
}
