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

    /// <inheritdoc/>
    public long? Snapshot => _snapshot == ObjectId.Head ? null : (long)_snapshot;

    internal NamespaceName WireName =>
        new()
        {
            Pool = PoolId,
            PoolIdentity = _pool.Identity,
            Namespace = Namespace,
        };

    internal PoolHandle Handle => _pool;

    /// <summary>The client's latest map, or null if this context's pool does not exist in it.</summary>
    private OsdMap? MapWithPool => _objecter.Map is { } map && _pool.Find(map) is not null ? map : null;

    private IMonitorCommandClient Monitors =>
        _monitors ?? throw new InvalidOperationException("this context has no connection to the monitors");

    /// <inheritdoc cref="IPoolContext.AtSnapshot"/>
    public PoolContext AtSnapshot(long snapshot)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(snapshot);
        return new(_objecter, _pool, Namespace, _monitors, (ulong)snapshot);
    }

    IPoolContext IPoolContext.AtSnapshot(long snapshot) => AtSnapshot(snapshot);

    /// <inheritdoc/>
    public Task<SnapshotInfo> CreateSnapshotAsync(CancellationToken cancellationToken = default) =>
        CairnClient.CreateSnapshotAsync(Monitors, _objecter, [this], cancellationToken);

    /// <inheritdoc/>
    public IReadOnlyList<SnapshotInfo> GetSnapshots() =>
        [.. MapWithPool?.GetSnapshots(PoolId, Namespace).All.Select(ToSnapshotInfo) ?? []];

    /// <inheritdoc/>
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

    /// <inheritdoc/>
    public Task<ObjectVersion> RestoreAsync(string name, long snapshot, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(snapshot);
        return ModifyAsync(name, new RollbackOp((ulong)snapshot), cancellationToken);
    }

    /// <inheritdoc/>
    public async IAsyncEnumerable<string> ListChangesAsync(
        long? since,
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        ulong from = (ulong)(since ?? 0);
        await foreach (
            ObjectId found in Scanner
                .ListAsync(
                    ListPosition.Start,
                    after => new ListChangedObjectsOp(after, ListPageObjects, Namespace, from, _snapshot),
                    cancellationToken
                )
                .NoContext()
        )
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
                    $"cannot write to namespace '{Namespace}' at snapshot {_snapshot}: snapshots are read-only"
                );
            }
        }
    }
}
