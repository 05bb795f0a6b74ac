using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Snapshots;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Snapshots of a namespace: all its objects as they were at an instant.</summary>
public sealed partial class PoolContext
{
    private const int SnapshotsRemovedAtOnce = 10_000;

    /// <summary>The snapshot that is read here; null: objects as they are now.</summary>
    public long? Snapshot => _snapshot == ObjectId.Head ? null : (long)_snapshot;

    internal NamespaceName NameOnWire => new() { Pool = PoolId, Namespace = Namespace };

    private IMonitorCommands Monitors => _monitors ?? throw new InvalidOperationException("this context has no monitors");

    /// <summary>The same namespace as it was at a snapshot. Whoever may read it now may read it then.</summary>
    /// <param name="snapshot">Its number.</param>
    /// <returns>
    /// Another context. Its reads and listings end with <see cref="SnapshotNotFoundException"/> once the snapshot is removed; its writes
    /// throw
    /// <see cref="InvalidOperationException"/>, before anything is sent.
    /// </returns>
    public PoolContext AtSnapshot(long snapshot)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(snapshot);
        return new(_objecter, PoolId, PoolName, Namespace, _monitors, (ulong)snapshot);
    }

    /// <summary>Keeps the namespace as it is. It copies nothing, and operations wait for some milliseconds.</summary>
    /// <param name="cancellationToken">Ends the wait; the snapshot may be made all the same.</param>
    /// <inheritdoc cref="CairnClient.CreateSnapshotAsync(IEnumerable{PoolContext}, CancellationToken)" path="/returns"/>
    /// <inheritdoc cref="CairnClient.CreateSnapshotAsync(IEnumerable{PoolContext}, CancellationToken)" path="/exception"/>
    public Task<SnapshotInfo> CreateSnapshotAsync(CancellationToken cancellationToken = default) =>
        CairnClient.CreateSnapshotAsync(Monitors, _objecter, [this], cancellationToken);

    /// <summary>The snapshots that there are, as this client has heard last, from the oldest on.</summary>
    /// <returns>Those of this namespace.</returns>
    public IReadOnlyList<SnapshotInfo> GetSnapshots() => [.. _objecter.Map!.SnapshotsOf(PoolId, Namespace).All.Select(InfoOf)];

    /// <summary>Removes snapshots. It returns at once; the OSDs free in the background what nothing else shows.</summary>
    /// <param name="snapshots">Their numbers. Those that are gone already are no error.</param>
    /// <param name="cancellationToken">Ends the wait; they may be removed all the same.</param>
    /// <returns>A task that completes when they can't be read any more.</returns>
    public async Task RemoveSnapshotsAsync(IEnumerable<long> snapshots, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(snapshots);
        foreach (long[] some in snapshots.Chunk(SnapshotsRemovedAtOnce))
        {
            SnapshotRemove remove = new() { Namespace = NameOnWire };
            remove.Snapshots.AddRange(some.Select(static s => (ulong)s));
            await Monitors.CommandAsync(new Command { SnapshotRemove = remove }, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Makes an object what it was at a snapshot: its data, xattrs and omap. If there was none, it is removed.</summary>
    /// <param name="name">The object's name.</param>
    /// <param name="snapshot">The snapshot's number.</param>
    /// <param name="cancellationToken">Ends the wait, not the operation.</param>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    /// <exception cref="SnapshotNotFoundException">There is no such snapshot.</exception>
    /// <remarks>Make a snapshot before: it is the way back.</remarks>
    public Task<ObjectVersion> RestoreAsync(string name, long snapshot, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(snapshot);
        return ChangeAsync(name, new RestoreOp((ulong)snapshot), cancellationToken);
    }

    /// <summary>
    /// Lists objects that may differ between a snapshot and the instant of this context, be it now or a later snapshot. Those that exist at
    /// one of the two only are among them. It costs as much as there are such objects, not as there are objects.
    /// </summary>
    /// <param name="since">The earlier snapshot's number; null: from before there was anything.</param>
    /// <param name="cancellationToken">Ends the listing.</param>
    /// <returns>Their names, in no order that means anything.</returns>
    public async IAsyncEnumerable<string> ListChangesAsync(
        long? since, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        ulong from = (ulong)(since ?? 0);
        await foreach (ObjectId found in Sweep.ListAsync(
            after => new ListChangedOp(after, ListPageObjects, Namespace, from, _snapshot), cancellationToken).ConfigureAwait(false))
        {
            yield return found.Name;
        }
    }

    /// <summary>
    /// Where an object may differ from what it was at a snapshot, exact to 4 KiB, as far as its data reaches at this context's instant.
    /// </summary>
    /// <exception cref="ObjectNotFoundException">There is none at this instant.</exception>
    internal async Task<IReadOnlyList<StoredRange>> MapChangesAsync(
        string name, ulong since, ulong offset, ulong length, CancellationToken cancellationToken)
    {
        using OpAnswer answer = await SubmitAsync(name, [new MapChangesOp(since, offset, length)], cancellationToken).ConfigureAwait(false);
        return StoredRange.Decode(answer.Reply.Results[0].Data.Span);
    }

    /// <inheritdoc cref="IMonitorCommands.RefreshAsync"/>
    internal Task RefreshAsync(CancellationToken cancellationToken) => Monitors.RefreshAsync(cancellationToken);

    /// <summary>
    /// Keeps several namespaces at one instant: see <see cref="CairnClient.CreateSnapshotAsync(IEnumerable{PoolContext},
    /// CancellationToken)"/>.
    /// </summary>
    internal Task<SnapshotInfo> CreateSnapshotAsync(IReadOnlyList<PoolContext> namespaces, CancellationToken cancellationToken) =>
        CairnClient.CreateSnapshotAsync(Monitors, _objecter, namespaces, cancellationToken);

    /// <summary>The default namespace of another pool, by the pool's number.</summary>
    /// <exception cref="PoolNotFoundException">There is none.</exception>
    internal PoolContext InPool(long pool) => _objecter.Map!.Pools.GetValueOrDefault(pool) is { } found
        ? new PoolContext(_objecter, pool, found.Name, "", _monitors)
        : throw new PoolNotFoundException($"there is no pool {pool} any more");

    internal static SnapshotInfo InfoOf(Snapshot snapshot) =>
        new((long)snapshot.Id, DateTimeOffset.FromUnixTimeMilliseconds(snapshot.CreatedUnixMs));

    private void RequireNow(IReadOnlyList<ObjectOp> steps)
    {
        for (int i = 0; i < steps.Count; i++)
        {
            if (steps[i].IsWrite)
            {
                throw new InvalidOperationException(
                    $"namespace '{Namespace}' can't be written at snapshot {_snapshot}: what was does not change");
            }
        }
    }
}
