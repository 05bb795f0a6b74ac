using System.Collections;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes.Writing;

/// <summary>
/// A process's exclusive lock on a volume. The first write acquires the lock, and its owner tracks which objects exist.
/// After a takeover by another process, the volume must be reopened before the lock can be acquired again.
/// </summary>
/// <remarks>
/// A move suspends the lock. Its writes in flight are then abandoned, and are repeated once the lock has been acquired
/// again, with a new object map, wherever the volume is by then.
/// </remarks>
/// <param name="retryPolicy">Retries during an outage in which the cluster cannot grant the lock.</param>
internal sealed class ExclusiveLock(Volume volume, CatalogClient catalog, RetryPolicy retryPolicy, VolumeMode mode)
{
    private static readonly TimeSpan DrainInterval = TimeSpan.FromMilliseconds(5);

    private readonly (long, string) _key = volume.Info.Identity;
    private readonly bool _isShared = mode.HasFlag(VolumeMode.Shared);
    private readonly SemaphoreSlim _acquireGate = new(1, 1);
    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource _lost = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _lostSource = new();
    private volatile bool _isOwner;
    private volatile bool _wasOwner;
    private volatile CancellationTokenSource _writesSource = new();
    private volatile bool _isInterrupted;
    private TaskCompletionSource? _resumed;
    private int _writesInFlight;
    private Task _flattening = Task.CompletedTask;

    /// <summary>The namespace in which the lock is being acquired, or was last.</summary>
    private volatile PoolContext _location = volume.Objects;

    /// <summary>Whether a query has timed out, and so may have reported objects that do not exist.</summary>
    private volatile bool _hasTimedOut;

    /// <summary>Completes when another process has taken over the lock, or the handle has become invalid.</summary>
    public Task Lost => _lost.Task;

    public CancellationToken LostToken => _lostSource.Token;

    /// <summary>
    /// Cancels unacknowledged writes when the lock is interrupted or lost. If they were resent after this process
    /// reacquired the lock, they would overwrite what another process wrote in between.
    /// </summary>
    public CancellationToken WritesToken => _writesSource.Token;

    /// <summary>
    /// Completes when an interrupted lock has been acquired again or lost. It is canceled if the volume is closed.
    /// </summary>
    public Task Resumed => Volatile.Read(ref _resumed)?.Task ?? Task.CompletedTask;

    /// <summary>Whether the latest attempt to acquire the lock was refused.</summary>
    public bool WasRefused { get; private set; }

    /// <summary>The epoch in which the lock was acquired.</summary>
    public long AcquiredEpoch { get; private set; }

    /// <summary>
    /// The context for writes, which are valid only for this period of ownership, no matter how often they are retried.
    /// </summary>
    public PoolContext Writes { get; private set; } = null!;

    /// <summary>The objects that exist. This is only maintained for a volume that is not shared.</summary>
    public ObjectBitmap Objects { get; private set; } = new();

    /// <summary>
    /// Whether reads may rely on <see cref="Objects"/>. A suspended process may have missed a takeover.
    /// </summary>
    private bool IsObjectMapCurrent =>
        _isOwner && !_isShared && volume.Handle!.HasLease && ReferenceEquals(_location, volume.Objects);

    /// <summary>Formats the lock owners for a message.</summary>
    public static string FormatOwners(IEnumerable<NamespaceLockOwner> owners) =>
        string.Join(
            ", ",
            owners.Select(static o => $"{o.Entity} on {o.Host} since {o.Since.ToLocalTime():yyyy-MM-ddTHH:mm:sszzz}")
        );

    /// <summary>Whether the object is known not to exist.</summary>
    public bool IsObjectAbsent(long number) =>
        _isOwner && Objects is var map && !map.MayExist(number) && IsObjectMapCurrent && ReferenceEquals(map, Objects);

    /// <summary>Until the result is disposed, the object map and the context for writes are not replaced.</summary>
    public WriteScope BeginWrite()
    {
        Interlocked.Increment(ref _writesInFlight);
        return new WriteScope(this);
    }

    /// <summary>Records that an object now exists. Call <see cref="EnsureAcquiredAsync"/> first.</summary>
    public void MarkObjectExists(long number)
    {
        if (!_isShared)
        {
            Objects.Add(number);
        }
    }

    /// <inheritdoc cref="MarkObjectExists"/>
    public void MarkObjectRemoved(long number)
    {
        if (!_isShared)
        {
            Objects.Remove(number);
        }
    }

    /// <summary>
    /// Lists the objects in a range that may exist, in order. The lock must be owned, and the range not written.
    /// </summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public async IAsyncEnumerable<long> ListExistingObjectsAsync(long first, long to)
    {
        if (to - first > ObjectBitmap.MaxProbedObjects)
        {
            long[] all = await volume.Changes.ListOwnChangedObjectsAsync(null, _closing.Token).NoContext();
            foreach (long number in all.Where(n => n >= first && n < to))
            {
                await EnsureAcquiredAsync(number, number).NoContext();
                yield return number;
            }

            yield break;
        }

        // The range may cover only a part of its first and last object, so other writes may be creating those.
        (long firstWhole, long lastWhole) = (first + 1, to - 2);
        for (long end; first < to; first = end)
        {
            long start = first - (first % ObjectBitmap.ChunkObjects);
            end = Math.Min(to, start + ObjectBitmap.ChunkObjects);

            // In a shared volume, other clients create and remove objects at any time.
            ObjectBitmap existing = _isShared ? new ObjectBitmap() : Objects;
            if (!existing.IsLoaded(start))
            {
                existing.LoadChunk(ObjectBitmap.GetChunkIndex(start), await QueryChunkAsync(start).NoContext());
            }

            List<long> found = [];
            for (long number = existing.FindNext(first, end); number < end; number = existing.FindNext(number + 1, end))
            {
                found.Add(number);
            }

            // Asking again costs far less than removing each of the objects.
            BitArray? exists =
                _isShared || !_hasTimedOut || found.Count <= Volume.ObjectConcurrency
                    ? null
                    : await QueryAsync([.. found.Select(ObjectNames.Get)]).NoContext();
            foreach ((int i, long number) in found.Index())
            {
                if (exists?[i] ?? true)
                {
                    yield return number;
                }
                else if (number >= firstWhole && number <= lastWhole)
                {
                    // Otherwise each later discard of a few objects would remove them one by one.
                    MarkObjectRemoved(number);
                }
            }
        }
    }

    /// <summary>
    /// Ensures that the lock is owned and that the existence of these objects is known. Call it before writing to them.
    /// </summary>
    /// <exception cref="VolumeException">The lock was lost, or is interrupted.</exception>
    public ValueTask EnsureAcquiredAsync(long first, long last) =>
        _isOwner && (_isShared || IsRangeLoaded(first, last))
            ? ValueTask.CompletedTask
            : new ValueTask(AcquireAsync(first, last, getRefusalReason: null));

    /// <summary>Acquires the lock now, unless it is already owned.</summary>
    /// <param name="getRefusalReason">
    /// Returns a reason not to take over the lock from its current owners, or null. It may be called more than once,
    /// and is called even if the lock is already owned. The state that it last saw is still current when the lock is
    /// acquired.
    /// </param>
    /// <exception cref="VolumeException">The lock was lost, or the takeover was refused.</exception>
    public async Task AcquireAsync(Func<NamespaceLock, string?>? getRefusalReason)
    {
        for (; ; await Resumed.NoContext())
        {
            try
            {
                bool isSettled =
                    _isOwner
                    && _location.GetLock() is var state
                    && FindOwnEntry(state)?.Epoch == AcquiredEpoch
                    && (getRefusalReason?.Invoke(state) is { } reason ? throw new VolumeLockException(reason) : true);
                await (isSettled ? Task.CompletedTask : AcquireAsync(0, 0, getRefusalReason)).NoContext();
                return;
            }
            catch (LockInterruptedException)
            {
                // The volume is being moved.
            }
        }
    }

    /// <summary>
    /// Stops all writes, because the OSDs reject them. Unless the lock is clearly lost, it is acquired again.
    /// </summary>
    public void Interrupt()
    {
        NamespaceLock state = _location.GetLock();
        NamespaceLockOwner? own = FindOwnEntry(state);

        // A volume that has been moved leaves no state behind.
        if (
            mode.HasFlag(VolumeMode.Job)
            || (
                own is null
                    ? state.Owners.Count + state.TakenOverEndpoints.Count > 0
                    : !IsSuspended(own) && own.Epoch != AcquiredEpoch && !_isInterrupted
            )
        )
        {
            MarkLost();
            return;
        }

        TaskCompletionSource resumed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        if (!Lost.IsCompleted && Interlocked.CompareExchange(ref _resumed, resumed, null) is null)
        {
            (_isInterrupted, _isOwner) = (true, false);
            _ = ResumeAsync(resumed);
        }
    }

    /// <summary>Records that this process can no longer write.</summary>
    public void MarkLost()
    {
        _isOwner = false;
        Unregister();
        _lost.TrySetResult();
        _lostSource.Cancel();
        _writesSource.Cancel();
    }

    /// <summary>
    /// Returns the error for a write after the lock was lost. It distinguishes a takeover from a change to the volume.
    /// </summary>
    public async Task<VolumeException> GetLossErrorAsync(Exception? cause = null)
    {
        MarkLost();
        try
        {
            await volume.RefreshAsync().NoContext();
        }
        catch (CairnException)
        {
            // The write fails in either case.
        }

        return volume.Handle!.Error is { } invalid
            ? new VolumeException(invalid.Reason, invalid.Message, cause)
            : new VolumeLockException("the volume has been taken over by another process", cause);
    }

    /// <summary>
    /// Releases the lock, so that others can acquire it without a takeover. This is never required for safety.
    /// </summary>
    /// <param name="mayReconnect">Whether this process's clients may reconnect here and resume writing.</param>
    public async Task ReleaseAsync(bool mayReconnect)
    {
        _closing.Cancel();

        // An acquisition may still succeed even if its caller is no longer waiting.
        await _acquireGate.WaitAsync().NoContext();
        _acquireGate.Release();
        await _flattening.NoContext();
        _isOwner = false;

        // The monitors may have granted the lock although the acquisition failed. After a loss, another user in this
        // process may own it. After a move, the copy's lock is that of the volume.
        PoolContext objects = volume.Objects;
        bool isHeld =
            FindOwnEntry(objects.GetLock()) is { } own
            && mode.HasFlag(VolumeMode.Write)
            && !(mode.HasFlag(VolumeMode.Job) && _wasOwner && own.Epoch != AcquiredEpoch)
            && ReferenceEquals(catalog.LockOwners.GetOrAdd(_key, this), this);
        string leftEndpoint = mayReconnect ? "" : volume.Handle!.Endpoint;
        try
        {
            if (isHeld || (_wasOwner && leftEndpoint.Length > 0))
            {
                NamespaceRelease release = new()
                {
                    Pool = objects.PoolId,
                    Namespace = objects.Namespace,
                    LeftEndpoint = leftEndpoint,
                };
                (release.Entity, release.Incarnation) = isHeld ? (catalog.Client.Entity, catalog.Client.Id) : ("", 0);
                await catalog
                    .SubmitAsync(new Command { NamespaceRelease = release }, CancellationToken.None)
                    .NoContext();
            }
        }
        catch (Exception e) when (e is CairnException or ObjectDisposedException)
        {
            // The next writer can take over the lock anyway.
        }
        finally
        {
            Unregister();
        }
    }

    /// <summary>Checks which of these objects exist, regardless of who owns the lock.</summary>
    public Task<BitArray> FindObjectsAsync(ReadView view, long first, int count) =>
        IsObjectMapCurrent && ReferenceEquals(view, volume.View) && IsRangeLoaded(first, first + count - 1)
            ? Task.FromResult(new BitArray([.. Enumerable.Range(0, count).Select(i => Objects.MayExist(first + i))]))
            : view.Objects.FindObjectsAsync(ObjectNames.GetRange(first, count));

    private static bool IsSuspended(NamespaceLockOwner? owner) => owner?.Epoch == NamespaceWriter.Suspended.Value;

    private bool IsRangeLoaded(long first, long last)
    {
        for (int chunk = ObjectBitmap.GetChunkIndex(first); chunk <= ObjectBitmap.GetChunkIndex(last); chunk++)
        {
            if (!Objects.IsLoaded((long)chunk * ObjectBitmap.ChunkObjects))
            {
                return false;
            }
        }

        return true;
    }

    private async Task AcquireAsync(long first, long last, Func<NamespaceLock, string?>? getRefusalReason)
    {
        // The gate may be held until the caller has given up.
        await (
            _isInterrupted && !Lost.IsCompleted ? throw new LockInterruptedException() : _acquireGate.WaitAsync()
        ).NoContext();
        try
        {
            _closing.Token.ThrowIfCancellationRequested();
            if (Lost.IsCompleted)
            {
                throw await GetLossErrorAsync().NoContext();
            }

            if (
                _wasOwner
                && getRefusalReason is not null
                && getRefusalReason((await GetStateAsync().NoContext()).State) is { } reason
            )
            {
                throw new VolumeLockException(reason);
            }

            await (_wasOwner ? Task.CompletedTask : TakeOverAsync(first, getRefusalReason)).NoContext();
            for (
                long start = first - (first % ObjectBitmap.ChunkObjects);
                start <= last && !_isShared;
                start += ObjectBitmap.ChunkObjects
            )
            {
                if (!Objects.IsLoaded(start))
                {
                    Objects.LoadChunk(ObjectBitmap.GetChunkIndex(start), await QueryChunkAsync(start).NoContext());
                }
            }
        }
        finally
        {
            _acquireGate.Release();
        }
    }

    private async Task ResumeAsync(TaskCompletionSource resumed)
    {
        try
        {
            _writesSource.Cancel();
            while (Interlocked.CompareExchange(ref _writesInFlight, 0, 0) > 0)
            {
                await Task.Delay(DrainInterval, catalog.Time, _closing.Token).NoContext();
            }

            await _acquireGate.WaitAsync().NoContext();
            try
            {
                (Objects, _writesSource) = (
                    new ObjectBitmap(),
                    CancellationTokenSource.CreateLinkedTokenSource(LostToken)
                );
                long before = AcquiredEpoch;

                // The entry may be suspended, or be that of an attempt whose reply was lost.
                await TakeOverAsync(0, state =>
                        !Lost.IsCompleted && FindOwnEntry(state)?.Epoch > before ? null : "lost"
                    )
                    .NoContext();
            }
            finally
            {
                _acquireGate.Release();
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            resumed.SetCanceled();
            return;
        }
        catch (Exception)
        {
            MarkLost(); // The waiting writes report why.
        }

        resumed.SetResult();
    }

    /// <summary>
    /// Returns the lock's state where the volume is now. A namespace without owners may be one that it has just left.
    /// </summary>
    private async Task<(PoolContext Objects, NamespaceLock State)> GetStateAsync()
    {
        while (true)
        {
            PoolContext objects = volume.Objects;
            NamespaceLock state = objects.GetLock();
            await (
                state.Owners.Count > 0 ? Task.CompletedTask : retryPolicy.RunAsync(() => volume.RefreshAsync())
            ).NoContext();
            if (ReferenceEquals(objects, volume.Objects))
            {
                return (objects, state);
            }
        }
    }

    /// <summary>
    /// Gives way to another handle of this process if this one has lost the lock, which it notices asynchronously.
    /// </summary>
    /// <param name="own">This process's entry among the lock's present owners.</param>
    private async Task SettleAsync(NamespaceLockOwner? own, CancellationToken cancellationToken)
    {
        if (own is null && _resumed is { } resumed)
        {
            // It is finding out whether the lock was broken, or the volume was moved.
            await resumed.Task.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            cancellationToken.ThrowIfCancellationRequested();
        }
        else if (
            _wasOwner
            && !_closing.IsCancellationRequested
            && !_isInterrupted
            && !IsSuspended(own)
            && own?.Epoch != AcquiredEpoch
        )
        {
            MarkLost();
        }
    }

    /// <summary>
    /// Makes this process a writer. Afterward, no write from a previous owner can be applied, wherever it may be
    /// queued.
    /// </summary>
    private async Task TakeOverAsync(long first, Func<NamespaceLock, string?>? getRefusalReason)
    {
        if (catalog.LockOwners.GetValueOrDefault(_key) is ExclusiveLock earlier && earlier != this)
        {
            await earlier.SettleAsync(FindOwnEntry(volume.Objects.GetLock()), _closing.Token).NoContext();
        }

        if (!ReferenceEquals(catalog.LockOwners.GetOrAdd(_key, this), this))
        {
            WasRefused = true;
            throw new VolumeException(
                ErrorCode.VolumeInUse,
                "this process already has the volume open for writing; reuse that instance or close it first"
            );
        }

        try
        {
            await retryPolicy.RunAsync(() => SubmitAcquireAsync(getRefusalReason)).NoContext();

            // The previous owner may have flattened or resized it.
            await retryPolicy.RunAsync(() => volume.RefreshAsync()).NoContext();

            // This query is also the barrier, after which every PG rejects the previous owner. A PG that has not
            // replied does so before it serves any request of this process, and the object map makes no claims about
            // its objects.
            BitArray exist = await QueryChunkAsync(
                    _isShared ? long.MaxValue : first - (first % ObjectBitmap.ChunkObjects)
                )
                .NoContext();
            if (!_isShared)
            {
                Objects.LoadChunk(ObjectBitmap.GetChunkIndex(first), exist);
            }
        }
        catch (Exception e)
        {
            WasRefused = e is VolumeLockException;
            Unregister();
            throw;
        }

        Writes = _location.AsOfEpoch(AcquiredEpoch);
        volume.OnLockAcquired();
        Volatile.Write(ref _resumed, null);
        (_isInterrupted, _wasOwner, _isOwner) = (false, true, true);
        WasRefused = false;
        _flattening =
            volume.CloneLayer is { } clone && !mode.HasFlag(VolumeMode.Job)
                ? new Flattener(volume, clone, catalog.Time).RunAsync(this, _closing.Token)
                : Task.CompletedTask;
        _ = WatchForTakeoverAsync();
    }

    private async Task SubmitAcquireAsync(Func<NamespaceLock, string?>? getRefusalReason)
    {
        (CairnClient client, OpenHandle handle) = (catalog.Client, volume.Handle!);
        for (bool isRefreshed = false; ; )
        {
            PoolContext objects = volume.Objects;
            (objects, NamespaceLock state) = getRefusalReason is null
                ? (objects, objects.GetLock())
                : await GetStateAsync().NoContext();
            _location = objects;
            if (getRefusalReason?.Invoke(state) is { } reason)
            {
                // The owner may have released the lock a moment ago.
                await (
                    isRefreshed ? throw new VolumeLockException(reason) : client.RefreshMapAsync(_closing.Token)
                ).NoContext();
                isRefreshed = true;
                continue;
            }

            // An exclusive writer relies on being the only one, and would not see our writes.
            bool joins = _isShared && state.Owners.All(o => o.IsShared || o.ClientId == client.Id);
            Command acquire = TakeoverProtocol.CreateAcquireCommand(
                new NamespaceId(objects.PoolId, objects.Namespace),
                new Maps.Epoch((uint)state.Epoch),
                client.Entity,
                client.Id,
                client.HostName,
                joins,
                handle.Endpoint,
                _isShared
            );
            (acquire.NamespaceAcquire.OpenedVersion, acquire.NamespaceAcquire.PreservesContent) = (
                handle.OpenedVersion,
                mode.HasFlag(VolumeMode.PreservesContent)
            );
            acquire.NamespaceAcquire.Resumes = _wasOwner;
            CommandResult result = await SubmitAsync(acquire).NoContext();
            if (result.Status == CommandStatus.Ok)
            {
                AcquiredEpoch = result.Epoch;
                return;
            }

            if (result.Code == ErrorCode.VolumeInvalidated)
            {
                handle.Invalidate(result.Message);
            }

            if (result.Status != CommandStatus.Exists) // Otherwise another client won the race, and the current map identifies it.
            {
                throw result.Code switch
                {
                    ErrorCode.VolumeInUse or ErrorCode.VolumeInTrash => new VolumeLockException(
                        result.Message,
                        code: result.Code
                    ),
                    ErrorCode.LimitExceeded or ErrorCode.VolumeMoved => new VolumeException(
                        ErrorCode.Unavailable,
                        result.Message
                    ),
                    _ => VolumeException.Create(result.Code, result.Message),
                };
            }
        }
    }

    private async Task<CommandResult> SubmitAsync(Command command)
    {
        try
        {
            return await catalog.SubmitAsync(command, CancellationToken.None).NoContext();
        }
        catch (OperationTimeoutException e)
        {
            // A guest waits for the monitors to have a quorum again.
            throw new VolumeException(ErrorCode.Unavailable, e.Message, e);
        }
    }

    private Task<BitArray> QueryChunkAsync(long start) =>
        QueryAsync(
            ObjectNames.GetRange(
                start,
                (int)Math.Clamp(volume.CountObjects(volume.Info.DataEnd) - start, 0, ObjectBitmap.ChunkObjects)
            )
        );

    private async Task<BitArray> QueryAsync(string[] names)
    {
        TimeSpan timeout = mode.HasFlag(VolumeMode.Job) ? Timeout.InfiniteTimeSpan : ObjectBitmap.QueryTimeout;
        (BitArray exists, bool timedOut) = await volume
            .Views.QueryAsync(view => view.Objects.FindObjectsAsync(names, timeout, _closing.Token))
            .NoContext();
        if (timedOut)
        {
            _hasTimedOut = true;
        }

        return exists;
    }

    private async Task WatchForTakeoverAsync()
    {
        try
        {
            (PoolContext objects, long acquired, CancellationToken writes) = (_location, AcquiredEpoch, WritesToken);
            for (NamespaceLock state; FindOwnEntry(state = objects.GetLock())?.Epoch == acquired && !Lost.IsCompleted; )
            {
                await catalog.Client.WaitForEpochAsync(state.Epoch + 1, _closing.Token).NoContext();
            }

            if (!writes.IsCancellationRequested)
            {
                Interrupt();
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // The volume was closed, or the client was disposed.
        }
    }

    private NamespaceLockOwner? FindOwnEntry(NamespaceLock state) =>
        state.Owners.FirstOrDefault(o => o.ClientId == catalog.Client.Id);

    private void Unregister() => catalog.LockOwners.TryRemove(new KeyValuePair<(long, string), object>(_key, this));

    public readonly struct WriteScope(ExclusiveLock owner) : IDisposable
    {
        public void Dispose() => Interlocked.Decrement(ref owner._writesInFlight);
    }
}

/// <summary>
/// A write was abandoned, and must be repeated after <see cref="ExclusiveLock.Resumed"/>. It never leaves the library.
/// </summary>
internal sealed class LockInterruptedException() : VolumeException(ErrorCode.VolumeBusy, "the volume is being moved");
