namespace Cairn.Client;

/// <summary>
/// The members of <see cref="PoolContext"/> that applications use, so that unit tests can substitute it.
/// </summary>
public interface IPoolContext
{
    /// <summary>The ID of the pool, which does not change when it is renamed.</summary>
    long PoolId { get; }

    /// <summary>The name of the pool at the time it was opened.</summary>
    string PoolName { get; }

    /// <summary>The namespace, or an empty string for the default namespace.</summary>
    string Namespace { get; }

    /// <summary>Returns a context for another namespace of the same pool, at the same snapshot.</summary>
    /// <param name="nspace">The namespace, or an empty string for the default namespace.</param>
    /// <returns>A new context.</returns>
    IPoolContext WithNamespace(string nspace);

    /// <summary>
    /// Returns an object of any size, which can be read and written as a stream. This does not contact the cluster.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <returns>The object, which need not exist.</returns>
    IStripedObject GetStripedObject(string name);

    /// <summary>Creates an empty object.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="exclusive">Whether to fail if the object already exists.</param>
    /// <param name="cancellationToken">Cancels the wait, but not the operation.</param>
    /// <returns>The object's version.</returns>
    /// <exception cref="ObjectExistsException">
    /// The object already exists and <paramref name="exclusive"/> is true.
    /// </exception>
    Task<ObjectVersion> CreateAsync(string name, bool exclusive, CancellationToken cancellationToken = default);

    /// <summary>Writes at an offset, creating and growing the object as needed. Any gap reads as zeros.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> WriteAsync(
        string name,
        long offset,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default
    );

    /// <summary>
    /// Replaces all of the object's data, creating the object if necessary. Its xattrs and omap are kept.
    /// </summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> WriteFullAsync(
        string name,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default
    );

    /// <summary>Appends data, creating the object if necessary.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> AppendAsync(
        string name,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default
    );

    /// <summary>Sets the object's size. This does not create a missing object.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> TruncateAsync(string name, long size, CancellationToken cancellationToken = default);

    /// <summary>Zeroes a range. The object does not grow.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> ZeroAsync(string name, long offset, long length, CancellationToken cancellationToken = default);

    /// <summary>Removes the object.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    Task<ObjectVersion> RemoveAsync(string name, CancellationToken cancellationToken = default);

    /// <summary>Reads into a new array.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="offset">The offset of the first byte.</param>
    /// <param name="length">The number of bytes to read, or null to read to the end.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The data, which is shorter than requested, or empty, if the object ends earlier.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    Task<byte[]> ReadAsync(
        string name,
        long offset = 0,
        long? length = null,
        CancellationToken cancellationToken = default
    );

    /// <summary>Reads into a buffer supplied by the caller.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="offset">The offset of the first byte.</param>
    /// <param name="destination">The buffer that receives the data. Do not reuse it after a cancellation.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The number of bytes read, which is less than requested, or zero, if the object ends earlier.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    ValueTask<int> ReadAsync(
        string name,
        long offset,
        Memory<byte> destination,
        CancellationToken cancellationToken = default
    );

    /// <summary>Reads into a pooled buffer without copying. The caller must dispose the buffer.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="offset">The offset of the first byte.</param>
    /// <param name="length">The number of bytes to read, or null to read to the end.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The data, which is shorter than requested, or empty, if the object ends earlier.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    ValueTask<ReadBuffer> ReadBufferAsync(
        string name,
        long offset = 0,
        long? length = null,
        CancellationToken cancellationToken = default
    );

    /// <summary>Gets an object's size, modification time and version.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The object's metadata.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    Task<ObjectInfo> StatAsync(string name, CancellationToken cancellationToken = default);

    /// <summary>Applies a compound operation atomically.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="operation">The steps. More may be added for another call as soon as this method returns.</param>
    /// <param name="cancellationToken">Cancels the wait, but not the operation.</param>
    /// <returns>The results of the steps.</returns>
    /// <exception cref="CairnException">
    /// A step failed, and the exception type indicates why. However, <see cref="CairnStatus.ResultsLost"/> means that
    /// an operation with both writes and reads was applied, and only the results of its reads were lost. That happens
    /// only if they exceed 100 bytes.
    /// </exception>
    Task<OperationResult> OperateAsync(
        string name,
        ObjectOperation operation,
        CancellationToken cancellationToken = default
    );

    /// <summary>Sets an xattr, creating the object if necessary.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> SetXattrAsync(
        string name,
        string xattr,
        ReadOnlyMemory<byte> value,
        CancellationToken cancellationToken = default
    );

    /// <summary>Removes an xattr if it exists.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> RemoveXattrAsync(string name, string xattr, CancellationToken cancellationToken = default);

    /// <summary>Reads an xattr.</summary>
    /// <returns>The value of the xattr.</returns>
    /// <exception cref="CairnException">The object has no such xattr (<see cref="CairnStatus.NoData"/>).</exception>
    Task<byte[]> GetXattrAsync(string name, string xattr, CancellationToken cancellationToken = default);

    /// <summary>Reads all xattrs.</summary>
    /// <returns>The values, keyed by name.</returns>
    Task<IReadOnlyDictionary<string, byte[]>> GetXattrsAsync(
        string name,
        CancellationToken cancellationToken = default
    );

    /// <summary>Sets omap entries, creating the object if necessary. Other entries are unchanged.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> SetOmapAsync(
        string name,
        IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> entries,
        CancellationToken cancellationToken = default
    );

    /// <summary>Removes omap entries. Missing keys are ignored.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> RemoveOmapKeysAsync(
        string name,
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    );

    /// <summary>Removes all omap entries.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> ClearOmapAsync(string name, CancellationToken cancellationToken = default);

    /// <summary>Reads omap entries.</summary>
    /// <returns>The keys that exist, with their values.</returns>
    Task<IReadOnlyDictionary<string, byte[]>> GetOmapAsync(
        string name,
        IEnumerable<string> keys,
        CancellationToken cancellationToken = default
    );

    /// <summary>Reads omap entries in the order of their keys' UTF-8 bytes.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="after">The key to start after, or null to start at the first key.</param>
    /// <param name="max">The maximum number of entries to return. The OSD may return fewer.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>A page of entries.</returns>
    [System.Runtime.CompilerServices.OverloadResolutionPriority(1)]
    Task<OmapPage> GetOmapRangeAsync(
        string name,
        string? after,
        int max,
        CancellationToken cancellationToken = default
    );

    /// <summary>Reads the first omap entries that a query selects.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="query">The entries to read, and their order.</param>
    /// <param name="max">The maximum number of entries to return. The OSD may return fewer.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>A page of entries.</returns>
    Task<OmapPage> GetOmapRangeAsync(
        string name,
        OmapQuery query,
        int max,
        CancellationToken cancellationToken = default
    );

    /// <summary>
    /// Enumerates all omap entries in order. This is not a snapshot: concurrent changes may or may not be seen.
    /// </summary>
    /// <returns>The entries, read page by page.</returns>
    IAsyncEnumerable<KeyValuePair<string, byte[]>> EnumerateOmapAsync(
        string name,
        CancellationToken cancellationToken = default
    );

    /// <summary>Enumerates the omap entries that a query selects. Concurrent changes may or may not be seen.</summary>
    /// <returns>The entries, read page by page.</returns>
    IAsyncEnumerable<KeyValuePair<string, byte[]>> EnumerateOmapAsync(
        string name,
        OmapQuery query,
        CancellationToken cancellationToken = default
    );

    /// <summary>
    /// Adds to a counter atomically and exactly once. It is stored as a signed 64-bit little-endian number.
    /// </summary>
    /// <param name="name">The object name. The object is created if necessary.</param>
    /// <param name="key">The omap key. A missing one counts as 0.</param>
    /// <param name="delta">The amount to add, which can be negative.</param>
    /// <param name="cancellationToken">Cancels the wait, but not the operation.</param>
    /// <returns>The new value.</returns>
    /// <exception cref="CairnException">
    /// The value does not have 8 bytes, or the sum would overflow. Nothing was changed.
    /// </exception>
    Task<long> AddOmapAsync(string name, string key, long delta, CancellationToken cancellationToken = default);

    /// <summary>
    /// Removes the omap keys in a range. Up to 1,024 entries or 8 MiB are removed atomically, and more in steps.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <param name="from">The first key.</param>
    /// <param name="to">The first key after the range, or null if it has no end.</param>
    /// <param name="cancellationToken">Cancels the removal. Some keys may already have been removed.</param>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    Task<ObjectVersion> RemoveOmapRangeAsync(
        string name,
        string from,
        string? to,
        CancellationToken cancellationToken = default
    );

    /// <summary>
    /// Lists the objects of this namespace in no particular order. Concurrent changes may or may not be seen; at a
    /// snapshot, the listing is exact. An object that exists throughout is returned exactly once.
    /// </summary>
    /// <param name="cancellationToken">Cancels the listing.</param>
    /// <returns>The objects, read page by page.</returns>
    IAsyncEnumerable<ListedObject> ListObjectsAsync(CancellationToken cancellationToken = default);

    /// <summary>
    /// Lists the objects of this namespace from a cursor: to resume a listing, or to list a slice of it.
    /// </summary>
    /// <param name="cursor">The part to list.</param>
    /// <param name="cancellationToken">Cancels the listing.</param>
    /// <returns>The objects, read page by page.</returns>
    IAsyncEnumerable<ListedObject> ListObjectsAsync(ListCursor cursor, CancellationToken cancellationToken = default);

    /// <summary>
    /// Lists the objects of all namespaces. Not supported at a snapshot, because each namespace has its own snapshots.
    /// </summary>
    /// <param name="cancellationToken">Cancels the listing.</param>
    /// <returns>The objects, read page by page.</returns>
    IAsyncEnumerable<ListedObject> ListAllObjectsAsync(CancellationToken cancellationToken = default);

    /// <summary>Lists the objects of all namespaces from a cursor. Not supported at a snapshot.</summary>
    /// <inheritdoc cref="ListObjectsAsync(ListCursor, CancellationToken)"/>
    IAsyncEnumerable<ListedObject> ListAllObjectsAsync(
        ListCursor cursor,
        CancellationToken cancellationToken = default
    );

    /// <summary>
    /// Acquires a lock on an object, and waits as long as it is held by others. Waiters are not served in order.
    /// </summary>
    /// <param name="name">The object name. The object is created if necessary. Removing it ends its locks.</param>
    /// <param name="options">The kind of lock, or null for an exclusive one that renews itself.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>The lock. Dispose it to release it.</returns>
    /// <exception cref="CairnException">
    /// The object or this client has too many locks (<see cref="CairnStatus.TooLarge"/>).
    /// </exception>
    Task<IObjectLock> LockAsync(
        string name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    );

    /// <summary>Acquires a lock on an object, unless a conflicting one is held, even by this client.</summary>
    /// <inheritdoc cref="LockAsync" path="/param"/>
    /// <inheritdoc cref="LockAsync" path="/exception"/>
    /// <returns>The lock, or null if it is not available.</returns>
    Task<IObjectLock?> TryLockAsync(
        string name,
        LockOptions? options = null,
        CancellationToken cancellationToken = default
    );

    /// <summary>Lists the holders of an object's locks. This requires only read access.</summary>
    /// <returns>The holders whose leases have not expired, oldest first.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    Task<IReadOnlyList<LockInfo>> ListLocksAsync(string name, CancellationToken cancellationToken = default);

    /// <summary>
    /// Ends another holder's lock. Its guarded writes fail at once, and it finds out at its next renewal.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <param name="id">See <see cref="LockInfo.Id"/>.</param>
    /// <param name="cancellationToken">Cancels the wait, but not the operation.</param>
    /// <returns>False if the object has no such lock.</returns>
    Task<bool> BreakLockAsync(string name, ulong id, CancellationToken cancellationToken = default);

    /// <summary>Starts watching an object for notifications. Writes to the object do not cause any.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="timeout">
    /// How long the watch outlives a client that has died: from a second to a day. The default is 30 seconds.
    /// </param>
    /// <param name="cancellationToken">Cancels the registration.</param>
    /// <returns>The registered watch. Dispose it to end it.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    /// <exception cref="CairnException">
    /// The object or this client has too many watches (<see cref="CairnStatus.TooLarge"/>).
    /// </exception>
    Task<IObjectWatch> WatchAsync(string name, TimeSpan? timeout = null, CancellationToken cancellationToken = default);

    /// <summary>Lists an object's watchers. This requires only read access.</summary>
    /// <returns>The watchers whose leases have not expired, oldest first.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    Task<IReadOnlyList<WatcherInfo>> ListWatchersAsync(string name, CancellationToken cancellationToken = default);

    /// <summary>Sends a notification to an object's watchers, and waits until all have acknowledged it.</summary>
    /// <param name="name">The object name.</param>
    /// <param name="payload">Up to 64 KiB.</param>
    /// <param name="timeout">
    /// How long the OSD waits for them: up to a day, by default 30 seconds. A failover restarts it.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait, but not the notification.</param>
    /// <returns>The replies, and the watchers that have not replied. A timeout is not an exception.</returns>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    /// <exception cref="CairnException">
    /// Too many notifications are in progress (<see cref="CairnStatus.TooLarge"/>).
    /// </exception>
    Task<NotifyResult> NotifyAsync(
        string name,
        ReadOnlyMemory<byte> payload = default,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default
    );

    /// <summary>The snapshot that this context reads, or null for the current objects.</summary>
    long? Snapshot { get; }

    /// <summary>
    /// Returns a view of this namespace at a snapshot. A client that may read the namespace may also read its
    /// snapshots.
    /// </summary>
    /// <param name="snapshot">The snapshot number.</param>
    /// <returns>
    /// A new context. Its reads and listings fail with <see cref="SnapshotNotFoundException"/> once the snapshot is
    /// removed. Its writes throw <see cref="InvalidOperationException"/> before anything is sent.
    /// </returns>
    IPoolContext AtSnapshot(long snapshot);

    /// <summary>
    /// Creates a snapshot of the namespace. No data is copied, and operations pause for a few milliseconds.
    /// </summary>
    /// <param name="cancellationToken">Cancels the wait. The snapshot may still be created.</param>
    /// <inheritdoc cref="CairnClient.CreateSnapshotAsync(IEnumerable{PoolContext}, CancellationToken)" path="/returns"/>
    /// <inheritdoc cref="CairnClient.CreateSnapshotAsync(IEnumerable{PoolContext}, CancellationToken)" path="/exception"/>
    Task<SnapshotInfo> CreateSnapshotAsync(CancellationToken cancellationToken = default);

    /// <summary>Returns the existing snapshots according to this client's latest map, oldest first.</summary>
    /// <returns>The snapshots of this namespace.</returns>
    IReadOnlyList<SnapshotInfo> GetSnapshots();

    /// <summary>
    /// Removes snapshots. The call returns promptly, and the OSDs free the unreferenced data in the background.
    /// </summary>
    /// <param name="snapshots">The snapshot numbers. Snapshots that have already been removed are ignored.</param>
    /// <param name="cancellationToken">Cancels the wait. The snapshots may still be removed.</param>
    /// <returns>A task that completes when the snapshots can no longer be read.</returns>
    Task RemoveSnapshotsAsync(IEnumerable<long> snapshots, CancellationToken cancellationToken = default);

    /// <summary>
    /// Rolls an object's data, xattrs and omap back to a snapshot. If the object did not exist then, it is removed.
    /// </summary>
    /// <param name="name">The object name.</param>
    /// <param name="snapshot">The snapshot number.</param>
    /// <param name="cancellationToken">Cancels the wait, but not the operation.</param>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    /// <exception cref="SnapshotNotFoundException">The snapshot does not exist.</exception>
    /// <exception cref="CairnException">
    /// <see cref="CairnStatus.TooLarge"/>: too much has changed, or in more than about 2,000 separate places. Copy it
    /// from the snapshot.
    /// </exception>
    /// <exception cref="StripedFileException">
    /// It is or was striped. Use <see cref="IStripedObject.RestoreAsync"/>.
    /// </exception>
    /// <remarks>To be able to undo this, create a snapshot first.</remarks>
    Task<ObjectVersion> RestoreAsync(string name, long snapshot, CancellationToken cancellationToken = default);

    /// <summary>
    /// Lists the objects that may differ between a snapshot and this context's view, which is either the present or a
    /// later snapshot. This includes objects that exist in only one of the two. The cost is proportional to the number
    /// of changed objects, not the total.
    /// </summary>
    /// <param name="since">The number of the earlier snapshot, or null to compare with an empty namespace.</param>
    /// <param name="cancellationToken">Cancels the listing.</param>
    /// <returns>The object names, in no particular order.</returns>
    IAsyncEnumerable<string> ListChangesAsync(long? since, CancellationToken cancellationToken = default);

    /// <summary>
    /// Returns the rules of this namespace's snapshot schedule, according to this client's latest map.
    /// </summary>
    /// <returns>The rules, or an empty list if the namespace has no schedule.</returns>
    IReadOnlyList<SnapshotRule> GetSnapshotRules();

    /// <summary>
    /// Sets the schedule by which the monitors create snapshots of this namespace and remove them when they expire. The
    /// first snapshot is created immediately.
    /// </summary>
    /// <param name="rules">The rules. An empty list disables the schedule and keeps the existing snapshots.</param>
    /// <param name="cancellationToken">Cancels the wait. The change may still be applied.</param>
    /// <returns>A task that completes when the monitors have stored the schedule.</returns>
    Task SetSnapshotRulesAsync(IEnumerable<SnapshotRule> rules, CancellationToken cancellationToken = default);

    /// <summary>Exempts a scheduled snapshot from expiry, so that it is kept until it is removed explicitly.</summary>
    /// <param name="snapshot">The snapshot number.</param>
    /// <param name="cancellationToken">Cancels the wait. The change may still be applied.</param>
    /// <returns>A task that completes when the snapshot is guaranteed to be kept.</returns>
    /// <exception cref="CommandRefusedException">
    /// The snapshot does not exist (<see cref="CairnStatus.NotFound"/>).
    /// </exception>
    Task AdoptSnapshotAsync(long snapshot, CancellationToken cancellationToken = default);
}
