using Cairn.Client;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Snapshots;

namespace Cairn.Volumes;

// This part finds out how much space snapshots take.
public sealed partial class VolumeSnapshots
{
    private const int SnapshotsAtOnce = 8;
    private const int ObjectsMappedAtOnce = 16;

    /// <summary>
    /// Finds out how much data each snapshot of a volume holds alone. That is what was written just before it and overwritten before the
    /// next one. The cost grows with the changes.
    /// </summary>
    /// <param name="volume">The volume's name.</param>
    /// <param name="cancellationToken">Ends it.</param>
    /// <returns>All snapshots, from the oldest on.</returns>
    /// <exception cref="VolumeNotFoundException">There is no such volume.</exception>
    public async Task<IReadOnlyList<SnapshotUsage>> GetUsageAsync(string volume, CancellationToken cancellationToken = default)
    {
        StoredVolume stored = await _pool.Directory.GetAsync(volume, cancellationToken).ConfigureAwait(false);
        IReadOnlyList<VolumeSnapshot> snapshots = await ListAsync(volume, cancellationToken).ConfigureAwait(false);
        SnapshotUsage[] usage = new SnapshotUsage[snapshots.Count];
        await Parallel.ForAsync(
            0,
            usage.Length,
            new ParallelOptions { MaxDegreeOfParallelism = SnapshotsAtOnce, CancellationToken = cancellationToken },
            async (i, ct) =>
            {
                await using Volume then = At(snapshots[i]);
                await using Volume next = At(i + 1 < snapshots.Count ? snapshots[i + 1] : null);
                long? before = i > 0 ? snapshots[i - 1].Id : null;
                usage[i] = new SnapshotUsage(
                    snapshots[i], await SumHeldAsync(then, next, snapshots[i].Id, before, ct).ConfigureAwait(false));
            }).ConfigureAwait(false);
        return usage;

        Volume At(VolumeSnapshot? snapshot)
        {
            PoolContext data = snapshot is null ? _pool.DataOf(stored) : _pool.DataOf(stored).AtSnapshot(snapshot.Id);
            return new Volume(
                snapshot?.Volume ?? stored.ToInfo(_pool.Name), data, new SnapshotReaders(data), _pool.Time,
                isReadOnly: true, static _ => { });
        }
    }

    private static async Task<long> SumHeldAsync(Volume then, Volume next, long id, long? before, CancellationToken cancellationToken)
    {
        long held = 0;
        await Parallel.ForEachAsync(
            await next.Changes.ChangedObjectsAsync(id, cancellationToken).ConfigureAwait(false),
            new ParallelOptions { MaxDegreeOfParallelism = ObjectsMappedAtOnce, CancellationToken = cancellationToken },
            async (number, _) =>
            {
                RangeSet data = await then.Changes.MapOwnAsync(number).ConfigureAwait(false);
                data = data.IsEmpty ? data : data.And(await next.Changes.MapDifferenceAsync(number, id).ConfigureAwait(false));
                data = data.IsEmpty || before is not { } since
                    ? data
                    : data.And(await then.Changes.MapDifferenceAsync(number, since).ConfigureAwait(false));
                Interlocked.Add(ref held, data.Length);
            }).ConfigureAwait(false);
        return held;
    }
}
