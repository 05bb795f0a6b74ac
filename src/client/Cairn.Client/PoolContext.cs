using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Client.Leases;
using Cairn.Client.Objecter;
using Cairn.Client.Requests;
using Cairn.Client.Snapshots;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// The context for reading and writing objects in one namespace of a pool. Instances are lightweight and thread-safe.
/// </summary>
/// <remarks>
/// <para>
/// A write completes when it is on stable storage on every acting OSD. Do not modify a buffer until the returned task
/// completes. After a timeout or cancellation, the write may still be applied, but only with the buffer's original
/// content. Reusing the buffer is then safe, although it can cause a reconnection. Operations on one object are applied
/// in call order, whether or not each call is awaited. Operations on the data of a striped object fail with
/// <see cref="StripedFileException"/>, because they would see only its first stripe unit.
/// </para>
/// <para>
/// Besides its data, an object has xattrs (few and small) and omap entries (many and ordered). One operation can set or
/// remove up to 224 KiB of them. That is also the limit for all xattrs of an object, whereas its omap may grow much
/// larger.
/// </para>
/// <para>Locks, watches and notifications require read and write access, and do not change an object's version.</para>
/// </remarks>
public sealed class PoolContext : IPoolContext
{
    // This class only identifies what its operations apply to: a pool, a namespace, a snapshot and an epoch. The logic
    // is in the internal types to which its methods forward. Those are static and the methods here are not async, so
    // forwarding allocates nothing.

    private readonly IMonitorCommandClient? _monitors;

    /// <param name="monitors">
    /// The connection to the monitors. If null, operations that need them are unavailable.
    /// </param>
    internal PoolContext(
        OsdObjecter objecter,
        PoolHandle pool,
        string nspace,
        IMonitorCommandClient? monitors = null,
        ulong snapshot = ObjectId.Head
    )
    {
        Objecter = objecter;
        Handle = pool;
        Namespace = nspace;
        _monitors = monitors;
        SnapshotId = snapshot;
        DescribeOp = op => ObjectSubmitter.DescribeObject(this, op.Object!.Name);
    }

    /// <inheritdoc/>
    public long PoolId => Handle.Id;

    /// <inheritdoc/>
    public string PoolName => Handle.Name;

    /// <inheritdoc/>
    public string Namespace { get; }

    /// <inheritdoc/>
    public long? Snapshot => SnapshotId == ObjectId.Head ? null : (long)SnapshotId;

    /// <summary>Whether the pool still exists, according to the client's latest map.</summary>
    public bool PoolExists => MapWithPool is not null;

    internal OsdObjecter Objecter { get; }

    internal PoolHandle Handle { get; }

    /// <summary>The snapshot that this context reads, or <see cref="ObjectId.Head"/> for the current objects.</summary>
    internal ulong SnapshotId { get; }

    /// <summary>The epoch that was passed to <see cref="AsOfEpoch"/>, or <see cref="Epoch.None"/>.</summary>
    internal Epoch StartEpoch { get; private init; }

    /// <summary>
    /// Names an operation's object in error messages. All operations of this context share the delegate.
    /// </summary>
    internal Func<PendingOp, string> DescribeOp { get; }

    internal TimeProvider Time => Objecter.Time;

    internal IMonitorCommandClient Monitors =>
        _monitors ?? throw new InvalidOperationException("this context has no connection to the monitors");

    internal PoolScanner Scanner => new(Objecter, Handle, Namespace, SnapshotId, StartEpoch);

    /// <summary>The namespace, as commands to the monitors identify it.</summary>
    internal NamespaceName WireName =>
        new()
        {
            Pool = PoolId,
            PoolIdentity = Handle.Identity,
            Namespace = Namespace,
        };

    /// <summary>The client's latest map, or null if this context's pool does not exist in it.</summary>
    internal OsdMap? MapWithPool
    {
        get
        {
            OsdMap? map = Objecter.Map;
            bool hasPool = map is not null && Handle.Find(map) is not null;
            return hasPool ? map : null;
        }
    }

    // Other views of the same pool.

    /// <inheritdoc cref="IPoolContext.WithNamespace"/>
    public PoolContext WithNamespace(string nspace)
    {
        ArgumentNullException.ThrowIfNull(nspace);
        return new(Objecter, Handle, nspace, _monitors, SnapshotId) { StartEpoch = StartEpoch };
    }

    IPoolContext IPoolContext.WithNamespace(string nspace) => WithNamespace(nspace);

    /// <inheritdoc cref="IPoolContext.AtSnapshot"/>
    public PoolContext AtSnapshot(long snapshot)
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(snapshot);
        return new(Objecter, Handle, Namespace, _monitors, (ulong)snapshot);
    }

    IPoolContext IPoolContext.AtSnapshot(long snapshot) => AtSnapshot(snapshot);

    /// <summary>Returns a context whose operations count as issued in an epoch, no matter when they are sent.</summary>
    /// <param name="epoch">
    /// For writes, the epoch in which the namespace's lock was acquired. For reads of a volume, the epoch in which its
    /// handle was verified.
    /// </param>
    /// <returns>
    /// A new context. Its operations fail with <see cref="FencedException"/> if they have been fenced since that epoch.
    /// So do those of its striped objects, and of the contexts that <see cref="WithNamespace"/> derives from it.
    /// </returns>
    public PoolContext AsOfEpoch(long epoch) =>
        new(Objecter, Handle, Namespace, _monitors, SnapshotId) { StartEpoch = new Epoch(checked((uint)epoch)) };

    /// <inheritdoc/>
    public IStripedObject GetStripedObject(string name) => new StripedObject(this, name);

    // Writes of object data. Each is a single step.

    /// <inheritdoc/>
    public Task<ObjectVersion> CreateAsync(
        string name,
        bool exclusive,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new CreateOp(exclusive), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> WriteAsync(
        string name,
        long offset,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new WriteOp(ObjectOperation.RequireNonNegative(offset), data), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> WriteFullAsync(
        string name,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new WriteFullOp(data), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> AppendAsync(
        string name,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new AppendOp(data), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> TruncateAsync(string name, long size, CancellationToken cancellationToken = default) =>
        ModifyAsync(name, new TruncateOp(ObjectOperation.RequireNonNegative(size)), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> ZeroAsync(
        string name,
        long offset,
        long length,
        CancellationToken cancellationToken = default
    )
    {
        ZeroOp zero = new(ObjectOperation.RequireNonNegative(offset), ObjectOperation.RequireNonNegative(length));
        return ModifyAsync(name, zero, cancellationToken);
    }

    /// <inheritdoc/>
    public Task<ObjectVersion> RemoveAsync(string name, CancellationToken cancellationToken = default) =>
        ModifyAsync(name, new RemoveOp(), cancellationToken);

    // Reads of object data and metadata.

    /// <inheritdoc/>
    public Task<byte[]> ReadAsync(
        string name,
        long offset = 0,
        long? length = null,
        CancellationToken cancellationToken = default
    ) => ObjectDataReader.ReadAsync(this, name, offset, length, cancellationToken);

    /// <inheritdoc/>
    public ValueTask<int> ReadAsync(
        string name,
        long offset,
        Memory<byte> destination,
        CancellationToken cancellationToken = default
    ) => ObjectDataReader.ReadIntoAsync(this, name, offset, destination, cancellationToken);

    /// <inheritdoc/>
    public ValueTask<ReadBuffer> ReadBufferAsync(
        string name,
        long offset = 0,
        long? length = null,
        CancellationToken cancellationToken = default
    ) => ObjectDataReader.ReadBufferAsync(this, name, offset, length, cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectInfo> StatAsync(string name, CancellationToken cancellationToken = default) =>
        ObjectDataReader.StatAsync(this, name, cancellationToken);

    /// <summary>
    /// Returns the allocated parts of a range of an object, with 4 KiB granularity. The rest reads as zeros.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <param name="offset">The start of the range.</param>
    /// <param name="length">The length of the range in bytes.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The ranges, in ascending order.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    public Task<IReadOnlyList<ObjectRange>> GetAllocatedRangesAsync(
        string name,
        long offset,
        long length,
        CancellationToken cancellationToken = default
    ) => ObjectDataReader.GetAllocatedRangesAsync(this, name, offset, length, cancellationToken);

    /// <summary>
    /// Returns the parts of an object that may differ from a snapshot, with 4 KiB granularity, up to its current size.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <param name="since">The snapshot number.</param>
    /// <param name="length">The number of bytes to examine, from the start of the object.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <inheritdoc cref="GetAllocatedRangesAsync" path="/returns"/>
    /// <exception cref="ObjectNotFoundException">The object does not exist in this context's view.</exception>
    public Task<IReadOnlyList<ObjectRange>> GetChangedRangesAsync(
        string name,
        long since,
        long length,
        CancellationToken cancellationToken = default
    ) => ObjectDataReader.GetChangedRangesAsync(this, name, since, length, cancellationToken);

    // Compound operations.

    /// <inheritdoc/>
    public Task<OperationResult> OperateAsync(
        string name,
        ObjectOperation operation,
        CancellationToken cancellationToken = default
    ) => ObjectSubmitter.OperateAsync(this, name, operation, cancellationToken);

    /// <summary>
    /// Applies a compound operation atomically, like <see cref="OperateAsync"/>, but discards its results.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <param name="operation">The steps. Do not add any until the task completes.</param>
    /// <param name="cancellationToken">Stops the operation from being resent. It may still be applied.</param>
    /// <returns>A task that completes when the operation is durable. Await it only once.</returns>
    public ValueTask ExecuteAsync(
        string name,
        ObjectOperation operation,
        CancellationToken cancellationToken = default
    ) => ObjectSubmitter.ExecuteAsync(this, name, operation, cancellationToken);

    // Xattrs.

    /// <inheritdoc/>
    public Task<ObjectVersion> SetXattrAsync(
        string name,
        string xattr,
        ReadOnlyMemory<byte> value,
        CancellationToken cancellationToken = default
    ) => XattrClient.SetAsync(this, name, xattr, value, cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> RemoveXattrAsync(
        string name,
        string xattr,
        CancellationToken cancellationToken = default
    ) => XattrClient.RemoveAsync(this, name, xattr, cancellationToken);

    /// <inheritdoc/>
    public Task<byte[]> GetXattrAsync(string name, string xattr, CancellationToken cancellationToken = default) =>
        XattrClient.GetAsync(this, name, xattr, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyDictionary<string, byte[]>> GetXattrsAsync(
        string name,
        CancellationToken cancellationToken = default
    ) => XattrClient.GetAllAsync(this, name, cancellationToken);

    // Omap.

    /// <inheritdoc/>
    public Task<ObjectVersion> SetOmapAsync(
        string name,
        IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> entries,
        CancellationToken cancellationToken = default
    ) => OmapClient.SetAsync(this, name, entries, cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> RemoveOmapKeysAsync(
        string name,
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    ) => OmapClient.RemoveKeysAsync(this, name, keys, cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> RemoveOmapRangeAsync(
        string name,
        string from,
        string? to,
        CancellationToken cancellationToken = default
    ) => OmapRangeRemover.RemoveAsync(this, name, from, to, cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> ClearOmapAsync(string name, CancellationToken cancellationToken = default) =>
        ModifyAsync(name, new OmapClearOp(), cancellationToken);

    /// <inheritdoc/>
    public Task<long> AddOmapAsync(
        string name,
        string key,
        long delta,
        CancellationToken cancellationToken = default
    ) => OmapClient.AddAsync(this, name, key, delta, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyDictionary<string, byte[]>> GetOmapAsync(
        string name,
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    ) => OmapClient.GetAsync(this, name, keys, cancellationToken);

    /// <inheritdoc/>
    [OverloadResolutionPriority(1)]
    public Task<OmapPage> GetOmapRangeAsync(
        string name,
        string? after,
        int max,
        CancellationToken cancellationToken = default
    ) => GetOmapRangeAsync(name, new OmapQuery { After = after }, max, cancellationToken);

    /// <inheritdoc/>
    public Task<OmapPage> GetOmapRangeAsync(
        string name,
        OmapQuery query,
        int max,
        CancellationToken cancellationToken = default
    ) => OmapClient.GetPageAsync(this, name, query, max, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<KeyValuePair<string, byte[]>> EnumerateOmapAsync(
        string name,
        CancellationToken cancellationToken = default
    ) => EnumerateOmapAsync(name, new OmapQuery(), cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<KeyValuePair<string, byte[]>> EnumerateOmapAsync(
        string name,
        OmapQuery query,
        CancellationToken cancellationToken = default
    ) => OmapClient.EnumerateAsync(this, name, query, cancellationToken);

    // Listings.

    /// <inheritdoc/>
    public IAsyncEnumerable<ListedObject> ListObjectsAsync(CancellationToken cancellationToken = default) =>
        ListObjectsAsync(ListCursor.Start, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<ListedObject> ListObjectsAsync(
        ListCursor cursor,
        CancellationToken cancellationToken = default
    ) => NamespaceLister.ListAsync(this, cursor, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<ListedObject> ListAllObjectsAsync(CancellationToken cancellationToken = default) =>
        ListAllObjectsAsync(ListCursor.Start, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<ListedObject> ListAllObjectsAsync(
        ListCursor cursor,
        CancellationToken cancellationToken = default
    ) => NamespaceLister.ListAllNamespacesAsync(this, cursor, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<string> ListChangesAsync(long? since, CancellationToken cancellationToken = default) =>
        NamespaceLister.ListChangesAsync(this, since, cancellationToken);

    /// <summary>Determines which of these objects exist, with one query to every PG of the pool.</summary>
    /// <param name="names">The object names. With none, the call is only a barrier.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>
    /// One bit for each name. By then, every PG has completed or will reject all operations that the client's map
    /// forbids.
    /// </returns>
    public Task<BitArray> FindObjectsAsync(
        IReadOnlyList<string> names,
        CancellationToken cancellationToken = default
    ) => NamespaceLister.FindAsync(this, names, cancellationToken);

    /// <summary>
    /// Determines which of these objects may exist, without waiting indefinitely for PGs that are down.
    /// </summary>
    /// <param name="names">The object names.</param>
    /// <param name="timeout">
    /// How long to wait for the PGs. The objects of those that have not replied are reported as existing.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>One bit for each name, and whether any PG did not reply in time.</returns>
    public Task<(BitArray MayExist, bool TimedOut)> FindObjectsAsync(
        IReadOnlyList<string> names,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    ) => Scanner.FindObjectsAsync(names, timeout, cancellationToken);

    /// <summary>
    /// Returns the space that this namespace and each of its snapshots use. It costs one request to every PG of the
    /// pool, regardless of the number of objects.
    /// </summary>
    /// <param name="timeout">How long to wait for the PGs.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>
    /// Null if a PG has not replied in time, is recovering objects of the namespace to its primary, or is still being
    /// counted after a split or an upgrade.
    /// </returns>
    public Task<NamespaceUsage?> GetNamespaceUsageAsync(
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    ) => NamespaceUsageReader.GetAsync(this, timeout, cancellationToken);

    /// <summary>
    /// Returns the <see cref="NamespaceUsage.TotalBytes"/> of many namespaces of the pool. The client needs read access
    /// to all namespaces that start with the prefix.
    /// </summary>
    /// <param name="prefix">What the names of the namespaces start with.</param>
    /// <param name="suffixes">The rest of each name.</param>
    /// <param name="timeout">How long to wait for the PGs.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>
    /// The bytes for each suffix, or null for the same reasons as <see cref="GetNamespaceUsageAsync"/>.
    /// </returns>
    public Task<IReadOnlyList<long>?> GetNamespaceTotalsAsync(
        string prefix,
        IReadOnlyList<string> suffixes,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    ) => NamespaceUsageReader.GetTotalsAsync(this, prefix, suffixes, timeout, cancellationToken);

    // Locks on objects, and the lock of the namespace.

    /// <inheritdoc/>
    public Task<IObjectLock> LockAsync(
        string name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) => LockClient.LockAsync(this, name, options, cancellationToken);

    /// <inheritdoc/>
    public Task<IObjectLock?> TryLockAsync(
        string name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    ) => LockClient.TryLockAsync(this, name, options, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<LockInfo>> ListLocksAsync(string name, CancellationToken cancellationToken = default) =>
        LockClient.ListAsync(this, name, cancellationToken);

    /// <inheritdoc/>
    public Task<bool> BreakLockAsync(string name, ulong id, CancellationToken cancellationToken = default) =>
        LockClient.BreakAsync(this, name, id, cancellationToken);

    /// <summary>Returns the processes that may write to this namespace, according to the client's latest map.</summary>
    /// <returns>The state of the lock.</returns>
    public NamespaceLock GetLock() => NamespaceLockReader.Read(this);

    // Watches and notifications.

    /// <inheritdoc/>
    public Task<IObjectWatch> WatchAsync(
        string name,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => WatchClient.WatchAsync(this, name, timeout, cancellationToken);

    /// <inheritdoc/>
    public Task<IReadOnlyList<WatcherInfo>> ListWatchersAsync(
        string name,
        CancellationToken cancellationToken = default
    ) => WatchClient.ListAsync(this, name, cancellationToken);

    /// <inheritdoc/>
    public Task<NotifyResult> NotifyAsync(
        string name,
        ReadOnlyMemory<byte> payload = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    ) => WatchClient.NotifyAsync(this, name, payload, timeout, cancellationToken);

    // Snapshots and their schedule.

    /// <inheritdoc/>
    public Task<SnapshotInfo> CreateSnapshotAsync(CancellationToken cancellationToken = default) =>
        SnapshotClient.CreateAsync(Monitors, Objecter, [this], commands: null, cancellationToken);

    /// <inheritdoc/>
    public IReadOnlyList<SnapshotInfo> GetSnapshots() => SnapshotClient.List(this);

    /// <inheritdoc/>
    public Task RemoveSnapshotsAsync(IEnumerable<long> snapshots, CancellationToken cancellationToken = default) =>
        SnapshotClient.RemoveAsync(this, snapshots, cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> RestoreAsync(
        string name,
        long snapshot,
        CancellationToken cancellationToken = default
    ) => SnapshotClient.RestoreAsync(this, name, snapshot, cancellationToken);

    /// <inheritdoc/>
    public IReadOnlyList<SnapshotRule> GetSnapshotRules() => SnapshotScheduleClient.GetRules(this);

    /// <inheritdoc/>
    public Task SetSnapshotRulesAsync(IEnumerable<SnapshotRule> rules, CancellationToken cancellationToken = default) =>
        SnapshotScheduleClient.SetRulesAsync(this, rules, cancellationToken);

    /// <inheritdoc/>
    public Task AdoptSnapshotAsync(long snapshot, CancellationToken cancellationToken = default) =>
        SnapshotScheduleClient.AdoptAsync(this, snapshot, cancellationToken);

    // Raw steps, for the library's own use.

    /// <inheritdoc cref="ObjectSubmitter.SubmitAsync"/>
    internal ValueTask<OpResponse> SubmitAsync(
        string name,
        IReadOnlyList<ObjectOp> steps,
        CancellationToken cancellationToken
    ) => ObjectSubmitter.SubmitAsync(this, name, steps, cancellationToken);

    /// <inheritdoc cref="ObjectSubmitter.ModifyAsync"/>
    internal Task<ObjectVersion> ModifyAsync(string name, ObjectOp step, CancellationToken cancellationToken) =>
        ObjectSubmitter.ModifyAsync(this, name, step, cancellationToken);

    /// <inheritdoc cref="ObjectSubmitter.ApplyAsync"/>
    internal Task<OsdOpReply> ApplyAsync(
        string name,
        IReadOnlyList<ObjectOp> steps,
        CancellationToken cancellationToken
    ) => ObjectSubmitter.ApplyAsync(this, name, steps, cancellationToken);

    /// <inheritdoc cref="ObjectDataReader.ReadWithGuardAsync"/>
    internal ValueTask<ReadBuffer> ReadWithGuardAsync(
        string name,
        ObjectOp check,
        long offset,
        long length,
        CancellationToken cancellationToken
    ) => ObjectDataReader.ReadWithGuardAsync(this, name, check, offset, length, cancellationToken);
}
