using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Namespace snapshots, which preserve all objects of a namespace at a point in time.</summary>
public sealed partial class PoolContext
{
    private const int SnapshotRemovalBatchSize = 10_000;

    /// <summary>The snapshot that this context reads, or null for the current objects.</summary>
    public long? Snapshot => _snapshot == ObjectId.Head ? null : (long)_snapshot;

    internal NamespaceName WireName => new() { Pool = PoolId, PoolIdentity = _pool.Identity, Namespace = Namespace };

    internal PoolHandle Handle => _pool;

    /// <summary>The client's latest map, or null if this context's pool does not exist in it.</summary>
    private OsdMap? MapWithPool => _objecter.Map is { } map && _pool.Find(map) is not null ? map : null;

    private IMonitorCommandClient Monitors =>
        _monitors ?? throw new InvalidOperationException("this context has no connection to the monitors");

    /// <summary>Returns a view of this namespace at a snapshot. A client that may read the namespace may also read its snapshots.</summary>
    /// <param name="snapshot">The snapshot number.</param>
    /// <returns>
    /// A new context. Its reads and listings fail with <see cref="SnapshotNotFoundException"/> once the snapshot is removed. Its writes
    /// throw <see cref="InvalidOperationException"/> before anything is sent.
    /// </returns>
    public PoolContext AtSnapshot(long snapshot)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(snapshot);
        return new(_objecter, _pool, Namespace, _monitors, (ulong)snapshot);
    }

    /// <summary>Creates a snapshot of the namespace. No data is copied, and operations pause for a few milliseconds.</summary>
    /// <param name="cancellationToken">Cancels the wait. The snapshot may still be created.</param>
    /// <inheritdoc cref="CairnClient.CreateSnapshotAsync(IEnumerable{PoolContext}, CancellationToken)" path="/returns"/>
    /// <inheritdoc cref="CairnClient.CreateSnapshotAsync(IEnumerable{PoolContext}, CancellationToken)" path="/exception"/>
    public Task<SnapshotInfo> CreateSnapshotAsync(CancellationToken cancellationToken = default) =>
        CairnClient.CreateSnapshotAsync(Monitors, _objecter, [this], cancellationToken);

    /// <summary>Returns the existing snapshots according to this client's latest map, oldest first.</summary>
    /// <returns>The snapshots of this namespace.</returns>
    public IReadOnlyList<SnapshotInfo> GetSnapshots() => [.. MapWithPool?.GetSnapshots(PoolId, Namespace).All.Select(ToSnapshotInfo) ?? []];

    /// <summary>Removes snapshots. The call returns promptly, and the OSDs free the unreferenced data in the background.</summary>
    /// <param name="snapshots">The snapshot numbers. Snapshots that have already been removed are ignored.</param>
    /// <param name="cancellationToken">Cancels the wait. The snapshots may still be removed.</param>
    /// <returns>A task that completes when the snapshots can no longer be read.</returns>
    public async Task RemoveSnapshotsAsync(IEnumerable<long> snapshots, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(snapshots);
        foreach (long[] batch in snapshots.Chunk(SnapshotRemovalBatchSize))
        {
            SnapshotRemove remove = new() { Namespace = WireName };
            remove.Snapshots.AddRange(batch.Select(static s => (ulong)s));
            await Monitors.SubmitCommandAsync(new Command { SnapshotRemove = remove }, cancellationToken).NoContext();
        }
    }

    /// <summary>Rolls an object's data, xattrs and omap back to a snapshot. If the object did not exist then, it is removed.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="snapshot">The snapshot number.</param>
    /// <param name="cancellationToken">Cancels the wait, but not the operation.</param>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    /// <exception cref="SnapshotNotFoundException">The snapshot does not exist.</exception>
    /// <exception cref="CairnException">
    /// <see cref="CairnStatus.TooLarge"/>: too much has changed, or in more than about 2,000 separate places. Copy it from the snapshot.
    /// </exception>
    /// <remarks>To be able to undo this, create a snapshot first.</remarks>
    public Task<ObjectVersion> RestoreAsync(string name, long snapshot, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(snapshot);
        return ModifyAsync(name, new RollbackOp((ulong)snapshot), cancellationToken);
    }

    /// <summary>
    /// Lists the objects that may differ between a snapshot and this context's view, which is either the present or a later snapshot. This
    /// includes objects that exist in only one of the two. The cost is proportional to the number of changed objects, not the total.
    /// </summary>
    /// <param name="since">The number of the earlier snapshot, or null to compare with an empty namespace.</param>
    /// <param name="cancellationToken">Cancels the listing.</param>
    /// <returns>The object names, in no particular order.</returns>
    public async IAsyncEnumerable<string> ListChangesAsync(
        long? since, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        ulong from = (ulong)(since ?? 0);
        await foreach (ObjectId found in Scanner.ListAsync(
            after => new ListChangedObjectsOp(after, ListPageObjects, Namespace, from, _snapshot), cancellationToken).NoContext())
        {
            yield return found.Name;
        }
    }

    internal static SnapshotInfo ToSnapshotInfo(Snapshot snapshot) =>
        new((long)snapshot.Id, DateTimeOffset.FromUnixTimeMilliseconds(snapshot.CreatedUnixMs));

    private void RequireReadOnly(IReadOnlyList<ObjectOp> steps)
    {
        for (int i = 0; i < steps.Count; i++)
        {
            if (steps[i].IsWrite)
            {
                throw new InvalidOperationException(
                    $"cannot write to namespace '{Namespace}' at snapshot {_snapshot}: snapshots are read-only");
            }
        }
    }
}
