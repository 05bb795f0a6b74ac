using System.Collections;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes.Writing;

/// <summary>
/// A process's exclusive lock on a volume. The first write acquires the lock, and its owner tracks which objects exist.
/// After a takeover by another process, the volume must be reopened before the lock can be acquired again.
/// </summary>
/// <remarks>
/// <para>
/// The monitors record the lock's owners in the cluster map, each with the epoch in which it acquired the lock. Every
/// write carries that epoch, and the OSDs reject it once the lock has changed hands. An owner that crashes or stalls is
/// therefore harmless, and the next writer takes over without its cooperation.
/// </para>
/// <para>
/// A move suspends the lock. The owner's writes in flight are then abandoned, and are repeated once the lock has been
/// acquired again, with a new object map, wherever the volume is by then.
/// </para>
/// </remarks>
/// <param name="retryPolicy">Retries during an outage in which the cluster cannot grant the lock.</param>
internal sealed class ExclusiveLock(Volume volume, CatalogClient catalog, RetryPolicy retryPolicy, VolumeMode mode)
{
    private static readonly TimeSpan DrainInterval = TimeSpan.FromMilliseconds(5);

    /// <summary>
    /// How often the owner of a clone looks for a flatten job in the record that its heartbeats bring.
    /// </summary>
    private static readonly TimeSpan FlattenCheckInterval = TimeSpan.FromSeconds(1);

    /// <summary>The key under which this instance registers in <see cref="CatalogClient.LockOwners"/>.</summary>
    private readonly (long Pool, string Id) _key = volume.Info.Identity;

    private readonly bool _isShared = mode.HasFlag(VolumeMode.Shared);
    private readonly bool _isJob = mode.HasFlag(VolumeMode.Job);

    /// <summary>Serializes the attempts to acquire the lock, and the replacement of the object map.</summary>
    private readonly SemaphoreSlim _acquireGate = new(1, 1);

    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource _lost = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _lostSource = new();
    private volatile CancellationTokenSource _writesSource = new();
    private int _writesInFlight;
    private Task _flattening = Task.CompletedTask;

    /// <summary>Whether this instance owns the lock now, as far as it knows.</summary>
    private volatile bool _isOwner;

    /// <summary>Whether this instance has ever owned the lock.</summary>
    private volatile bool _hasEverOwned;

    /// <summary>Whether an interrupted lock is being acquired again. It stays set if that fails.</summary>
    private volatile bool _isReacquiring;

    /// <summary>The source of <see cref="Resumed"/>, or null if the lock is not interrupted.</summary>
    private TaskCompletionSource? _resumed;

    /// <summary>The namespace in which the lock is being acquired, or was last acquired.</summary>
    private volatile PoolContext _lockNamespace = volume.Objects;

    /// <summary>Whether a query has timed out, and so may have reported objects that do not exist.</summary>
    private volatile bool _hasTimedOut;

    /// <summary>Completes when another process has taken over the lock, or the handle has become invalid.</summary>
    public Task Lost => _lost.Task;

    /// <summary>A token that is canceled when <see cref="Lost"/> completes.</summary>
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

    /// <inheritdoc cref="_isOwner"/>
    public bool IsOwner => _isOwner;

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
        _isOwner && !_isShared && volume.RequiredHandle.HasLease && ReferenceEquals(_lockNamespace, volume.Objects);

    /// <summary>Formats the lock owners for a message.</summary>
    public static string FormatOwners(IEnumerable<NamespaceLockOwner> owners) =>
        string.Join(
            ", ",
            owners.Select(static o => $"{o.Entity} on {o.Host} since {o.Since.ToLocalTime():yyyy-MM-ddTHH:mm:sszzz}")
        );

    /// <summary>Whether the object is known not to exist.</summary>
    public bool IsObjectAbsent(long number)
    {
        if (!_isOwner)
        {
            return false;
        }

        ObjectBitmap objectMap = Objects;
        if (objectMap.MayExist(number))
        {
            return false;
        }

        // The lock may have been interrupted in the meantime, so the map that was consulted must still be in use.
        return IsObjectMapCurrent && ReferenceEquals(objectMap, Objects);
    }

    /// <summary>
    /// Registers a write in flight. Until the result is disposed, the object map and the context for writes are not
    /// replaced.
    /// </summary>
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

    /// <summary>Records that an object no longer exists. Call <see cref="EnsureAcquiredAsync"/> first.</summary>
    public void MarkObjectRemoved(long number)
    {
        if (!_isShared)
        {
            Objects.Remove(number);
        }
    }

    /// <summary>
    /// Lists the objects in a range that may exist, in order. The lock must be owned, and no write to the range may be
    /// in flight.
    /// </summary>
    /// <param name="to">The end of the range, exclusive.</param>
    public IAsyncEnumerable<long> ListExistingObjectsAsync(long first, long to) =>
        to - first > ObjectBitmap.MaxProbedObjects ? ScanObjectsAsync(first, to) : ProbeObjectsAsync(first, to);

    /// <summary>
    /// Ensures that the lock is owned and that the existence of these objects is known. Call it before writing to them.
    /// </summary>
    /// <exception cref="VolumeException">The lock was lost, or is interrupted.</exception>
    public ValueTask EnsureAcquiredAsync(long first, long last)
    {
        if (_isOwner && (_isShared || IsRangeLoaded(first, last)))
        {
            return ValueTask.CompletedTask;
        }

        return new ValueTask(AcquireAndLoadAsync(first, last, getRefusalReason: null));
    }

    /// <summary>Acquires the lock now, unless it is already owned.</summary>
    /// <param name="getRefusalReason">
    /// Returns a reason not to take over the lock from its current owners, or null. It may be called more than once,
    /// and is called even if the lock is already owned. The state that it last saw is still current when the lock is
    /// acquired.
    /// </param>
    /// <exception cref="VolumeException">The lock was lost, or the takeover was refused.</exception>
    public async Task AcquireAsync(Func<NamespaceLock, string?>? getRefusalReason)
    {
        while (true)
        {
            try
            {
                NamespaceLock? ownedState = GetStateIfOwned();
                if (ownedState is null)
                {
                    // The lock covers the whole volume. The range only selects objects whose existence is preloaded.
                    await AcquireAndLoadAsync(first: 0, last: 0, getRefusalReason).NoContext();
                }
                else
                {
                    // The lock is already owned, but the caller may still refuse its state.
                    ThrowIfRefused(getRefusalReason, ownedState);
                }

                return;
            }
            catch (LockInterruptedException)
            {
                // The lock is being acquired again, as during a move. Resumed completes when it is time to retry.
            }

            await Resumed.NoContext();
        }
    }

    /// <summary>
    /// Stops all writes, because the OSDs reject them. Unless the lock is clearly lost, it is acquired again.
    /// </summary>
    public void Interrupt()
    {
        // IsClearlyLost examines this client's cluster map, whereas Lost records a loss that was detected earlier.
        if (IsClearlyLost(_lockNamespace.GetLock()))
        {
            MarkLost();
            return;
        }

        if (Lost.IsCompleted)
        {
            return;
        }

        // Several writes may be rejected at once. Only the caller that sets _resumed starts to acquire the lock again.
        TaskCompletionSource resumed = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TaskCompletionSource? earlier = Interlocked.CompareExchange(ref _resumed, resumed, null);
        if (earlier is not null)
        {
            return;
        }

        // These flags make new writes wait for Resumed, and ResumeAsync cancels the writes in flight.
        _isReacquiring = true;
        _isOwner = false;
        _ = ResumeAsync(resumed);
    }

    /// <summary>Records that this process can no longer write.</summary>
    public void MarkLost()
    {
        _isOwner = false;
        UnregisterAsProcessWriter();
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
            // The refresh only determines which error is reported. The write fails in either case.
        }

        VolumeException? handleError = volume.RequiredHandle.Error;
        if (handleError is not null)
        {
            return new VolumeException(handleError.Reason, handleError.Message, cause);
        }

        return new VolumeLockException("the volume has been taken over by another process", cause);
    }

    /// <summary>
    /// Releases the lock, so that others can acquire it without a takeover. This is never required for safety.
    /// </summary>
    /// <param name="mayReconnect">Whether this process's clients may reconnect here and resume writing.</param>
    public async Task ReleaseAsync(bool mayReconnect)
    {
        _closing.Cancel();

        // An acquisition may still succeed even if its caller is no longer waiting, so it has to complete first.
        // Passing through the gate waits for that.
        await _acquireGate.WaitAsync().NoContext();
        _acquireGate.Release();

        try
        {
            await _flattening.NoContext();
        }
        finally
        {
            // A flatten fails only because of a bug. The caller gets that error, but the lock is released first.
            await SendReleaseAsync(mayReconnect).NoContext();
        }
    }

    /// <summary>
    /// Asks the monitors to release the volume's lock, and to forget this process's address (endpoint), which they
    /// remember for clients that reconnect. Nothing is sent if neither is needed, and a failure is ignored.
    /// </summary>
    /// <param name="mayReconnect">Whether this process's clients may reconnect, and so still need the endpoint.</param>
    private async Task SendReleaseAsync(bool mayReconnect)
    {
        _isOwner = false;

        // To release the lock, this instance registers as the process's only writer until the finally block. That keeps
        // other instances in this process from acquiring the lock during the release.
        PoolContext lockNamespace = volume.Objects;
        bool releasesLock = RegisterForReleaseIfHeld(lockNamespace.GetLock());
        bool givesUpEndpoint = !mayReconnect && volume.RequiredHandle.Endpoint.Length > 0;
        try
        {
            // The monitors know the endpoint only if the lock was once acquired. Otherwise, giving it up is not worth a
            // command of its own.
            bool mustForgetEndpoint = givesUpEndpoint && _hasEverOwned;
            if (releasesLock || mustForgetEndpoint)
            {
                Command command = CreateReleaseCommand(lockNamespace, releasesLock, givesUpEndpoint);
                await catalog.SubmitAsync(command, CancellationToken.None).NoContext();
            }
        }
        catch (Exception e) when (e is CairnException or ObjectDisposedException)
        {
            // The next writer can take over the lock anyway.
        }
        finally
        {
            UnregisterAsProcessWriter();
        }
    }

    /// <summary>Checks which of these objects exist, regardless of who owns the lock.</summary>
    public Task<BitArray> FindObjectsAsync(ReadView view, long first, int count)
    {
        long last = first + count - 1;
        bool canUseObjectMap = IsObjectMapCurrent && ReferenceEquals(view, volume.View) && IsRangeLoaded(first, last);
        if (!canUseObjectMap)
        {
            return view.Objects.FindObjectsAsync(ObjectNames.GetRange(first, count));
        }

        BitArray mayExist = new(count);
        for (int i = 0; i < count; i++)
        {
            mayExist[i] = Objects.MayExist(first + i);
        }

        return Task.FromResult(mayExist);
    }

    private static bool IsSuspended(NamespaceLockOwner? owner) => owner?.Epoch == NamespaceWriter.Suspended.Value;

    private static void ThrowIfRefused(Func<NamespaceLock, string?>? getRefusalReason, NamespaceLock state)
    {
        string? reason = getRefusalReason?.Invoke(state);
        if (reason is not null)
        {
            throw new VolumeLockException(reason);
        }
    }

    /// <summary>
    /// Returns the lock's state if the client's map confirms the current ownership, and otherwise null.
    /// </summary>
    private NamespaceLock? GetStateIfOwned()
    {
        if (!_isOwner)
        {
            return null;
        }

        NamespaceLock state = _lockNamespace.GetLock();
        return FindOwnEntry(state)?.Epoch == AcquiredEpoch ? state : null;
    }

    /// <summary>
    /// Whether the lock is certainly lost, now that the storage daemons (OSDs) reject this instance's writes. A move of
    /// the volume also causes rejections, so the result is false in case of doubt. The lock has one entry per process,
    /// but a process has one instance of this class for each time that it opens the volume.
    /// </summary>
    /// <param name="state">The lock's owners, each with the cluster map version (epoch) of its acquisition.</param>
    private bool IsClearlyLost(NamespaceLock state)
    {
        // A job, such as an import, never acquires its lock a second time.
        if (_isJob)
        {
            return true;
        }

        // This process is not an owner. Any trace of another owner means a takeover, because a move leaves no state.
        NamespaceLockOwner? ownEntry = FindOwnEntry(state);
        if (ownEntry is null)
        {
            return ShowsTakeover(state);
        }

        // The entry is still this instance's, either unchanged or suspended for the duration of a move.
        if (IsSuspended(ownEntry) || ownEntry.Epoch == AcquiredEpoch)
        {
            return false;
        }

        // The entry comes from a newer acquisition by this process. If this instance is not reacquiring the lock, that
        // acquisition was made by a different instance, which now owns it.
        return !_isReacquiring;
    }

    /// <summary>A volume that has been moved leaves no state behind, so any state is evidence of a takeover.</summary>
    private static bool ShowsTakeover(NamespaceLock state) =>
        state.Owners.Count > 0 || state.TakenOverEndpoints.Count > 0;

    /// <summary>
    /// Decides whether this instance may release the lock and, if so, registers it as the owner within this process.
    /// </summary>
    private bool RegisterForReleaseIfHeld(NamespaceLock state)
    {
        // The map decides, because the monitors may have granted the lock although the acquisition failed.
        NamespaceLockOwner? ownEntry = FindOwnEntry(state);
        if (ownEntry is null || !mode.HasFlag(VolumeMode.Write))
        {
            return false;
        }

        // After this instance has lost the lock, another one in this process may own it.
        if (_isJob && _hasEverOwned && ownEntry.Epoch != AcquiredEpoch)
        {
            return false;
        }

        return TryRegisterAsProcessWriter();
    }

    /// <summary>
    /// Prepares writes to the objects from first to last, inclusive: acquires the volume's lock unless this instance
    /// has done so before, and loads the part of the object map that records which of those objects exist.
    /// </summary>
    /// <param name="getRefusalReason">Returns a reason not to accept the lock in a given state, or null.</param>
    /// <exception cref="LockInterruptedException">The caller must retry after <see cref="Resumed"/>.</exception>
    private async Task AcquireAndLoadAsync(long first, long last, Func<NamespaceLock, string?>? getRefusalReason)
    {
        // ResumeAsync reacquires the lock only after all writes in flight have ended, including the caller's. Waiting
        // for it here would deadlock, so the exception ends the caller's write.
        if (_isReacquiring && !Lost.IsCompleted)
        {
            throw new LockInterruptedException();
        }

        await _acquireGate.WaitAsync().NoContext();
        try
        {
            _closing.Token.ThrowIfCancellationRequested();
            if (Lost.IsCompleted)
            {
                throw await GetLossErrorAsync().NoContext();
            }

            if (!_hasEverOwned)
            {
                await TakeOverAsync(objectToPreload: first, getRefusalReason).NoContext();
            }
            else if (getRefusalReason is not null)
            {
                // The lock has been acquired before, but the caller may still refuse its present state.
                (_, NamespaceLock state) = await GetCurrentStateAsync().NoContext();
                ThrowIfRefused(getRefusalReason, state);
            }

            await LoadObjectMapAsync(first, last).NoContext();
        }
        finally
        {
            _acquireGate.Release();
        }
    }

    /// <summary>Loads the object map for a range of objects. The caller holds <see cref="_acquireGate"/>.</summary>
    private async Task LoadObjectMapAsync(long first, long last)
    {
        RequireGate();

        // A shared volume has no object map, because other clients create and remove objects at any time.
        if (_isShared)
        {
            return;
        }

        for (long start = ObjectBitmap.GetChunkStart(first); start <= last; start += ObjectBitmap.ChunkObjects)
        {
            if (!Objects.IsLoaded(start))
            {
                BitArray exists = await QueryChunkAsync(start).NoContext();
                Objects.LoadChunk(ObjectBitmap.GetChunkIndex(start), exists);
            }
        }
    }

    /// <summary>
    /// Recovers from an interruption of the lock, such as a move of the volume: abandons the writes in flight, and
    /// acquires the lock again.
    /// </summary>
    /// <param name="resumed">
    /// The signal that the abandoned writes wait for. It is completed when the lock has been acquired again or lost.
    /// </param>
    private async Task ResumeAsync(TaskCompletionSource resumed)
    {
        try
        {
            await AbandonWritesAsync().NoContext();
            await ReacquireAsync().NoContext();
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // The volume was closed, or the client was disposed.
            resumed.SetCanceled();
            return;
        }
        catch (InvariantException bug)
        {
            // The writes that are waiting to be repeated fail with the bug, which would otherwise look like a takeover.
            MarkLost();
            resumed.SetException(bug);
            return;
        }
        catch (Exception)
        {
            // The signal still succeeds below, so that each waiting write retries, finds the lock lost, and reports
            // why.
            MarkLost();
        }

        resumed.SetResult();
    }

    /// <summary>Cancels the writes in flight, and waits until all of them have ended.</summary>
    private async Task AbandonWritesAsync()
    {
        _writesSource.Cancel();
        while (HasWritesInFlight())
        {
            await Task.Delay(DrainInterval, catalog.Time, _closing.Token).NoContext();
        }
    }

    /// <summary>Acquires an interrupted lock with a new object map, if this process still has a claim to it.</summary>
    private async Task ReacquireAsync()
    {
        await _acquireGate.WaitAsync().NoContext();
        try
        {
            Objects = new ObjectBitmap();
            _writesSource = CancellationTokenSource.CreateLinkedTokenSource(LostToken);

            long previousEpoch = AcquiredEpoch;
            await TakeOverAsync(objectToPreload: 0, state => CanResume(state, previousEpoch) ? null : "lost")
                .NoContext();
        }
        finally
        {
            _acquireGate.Release();
        }
    }

    private void RequireGate() =>
        Invariant.Require(
            _acquireGate.CurrentCount == 0,
            $"the lock or the object map of volume {volume.Info} is changed outside the gate"
        );

    /// <summary>Reads the number of writes in flight with a full memory barrier.</summary>
    private bool HasWritesInFlight() => Interlocked.CompareExchange(ref _writesInFlight, 0, 0) > 0;

    /// <summary>
    /// Whether this process still has a claim to an interrupted lock. Its entry then has a higher epoch than before,
    /// because the entry is suspended or is the result of an attempt whose reply was lost.
    /// </summary>
    private bool CanResume(NamespaceLock state, long previousEpoch) =>
        !Lost.IsCompleted && FindOwnEntry(state)?.Epoch > previousEpoch;

    /// <summary>Returns the namespace in which the volume was last seen, and the state of the lock there.</summary>
    private (PoolContext Objects, NamespaceLock State) GetCachedState()
    {
        PoolContext objects = volume.Objects;
        return (objects, objects.GetLock());
    }

    /// <summary>Returns the volume's namespace, even if it has just been moved, and the lock's state there.</summary>
    private async Task<(PoolContext Objects, NamespaceLock State)> GetCurrentStateAsync()
    {
        while (true)
        {
            (PoolContext objects, NamespaceLock state) = GetCachedState();

            // A namespace without owners may be one that the volume has just been moved out of.
            if (state.Owners.Count == 0)
            {
                await RefreshVolumeAsync().NoContext();
            }

            if (ReferenceEquals(objects, volume.Objects))
            {
                return (objects, state);
            }
        }
    }

    private Task RefreshVolumeAsync() => retryPolicy.RunAsync(() => volume.RefreshAsync());

    /// <summary>
    /// Makes this instance give way to another one of this process if it has lost the lock. It would otherwise notice
    /// the loss only asynchronously.
    /// </summary>
    /// <param name="ownEntry">This process's entry among the lock's present owners.</param>
    private async Task GiveWayIfLostAsync(NamespaceLockOwner? ownEntry, CancellationToken cancellationToken)
    {
        TaskCompletionSource? resumed = _resumed;
        if (ownEntry is null && resumed is not null)
        {
            // This instance is already finding out whether the lock was broken or the volume was moved.
            await resumed.Task.WaitAsync(cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            cancellationToken.ThrowIfCancellationRequested();
            return;
        }

        bool expectsToOwn = _hasEverOwned && !_closing.IsCancellationRequested && !_isReacquiring;
        if (expectsToOwn && !IsSuspended(ownEntry) && ownEntry?.Epoch != AcquiredEpoch)
        {
            MarkLost();
        }
    }

    /// <summary>
    /// Takes the volume's lock from any previous owner, none of whose writes can be applied afterward. The caller holds
    /// <see cref="_acquireGate"/>.
    /// </summary>
    /// <param name="objectToPreload">The query that fences the previous owner also finds out if this exists.</param>
    /// <param name="getRefusalReason">Returns a reason not to take the lock from its present owners, or null.</param>
    private async Task TakeOverAsync(long objectToPreload, Func<NamespaceLock, string?>? getRefusalReason)
    {
        RequireGate();

        // A process may open a volume several times, but the cluster sees it as one writer. So this instance must first
        // become the only writer within the process.
        await UnregisterOtherInstanceIfLostAsync().NoContext();
        RegisterAsProcessWriterOrRefuse();

        try
        {
            await retryPolicy.RunAsync(() => RequestLockFromMonitorsAsync(getRefusalReason)).NoContext();

            // The previous owner may have flattened or resized the volume.
            await RefreshVolumeAsync().NoContext();

            // Fencing makes the storage daemons reject any write of the previous owner that is still in flight.
            await FencePreviousOwnerAndLoadChunkAsync(objectToPreload).NoContext();
        }
        catch (Exception e)
        {
            // WasRefused lets the volume skip its wait for reconnecting clients, which could not write anyway.
            WasRefused = e is VolumeLockException;
            UnregisterAsProcessWriter();
            throw;
        }

        BeginOwnership();
    }

    /// <summary>Makes the process's registered writer give way if it is another one, and has lost the lock.</summary>
    private Task UnregisterOtherInstanceIfLostAsync()
    {
        if (catalog.LockOwners.GetValueOrDefault(_key) is ExclusiveLock other && other != this)
        {
            NamespaceLockOwner? ownEntry = FindOwnEntry(volume.Objects.GetLock());
            return other.GiveWayIfLostAsync(ownEntry, _closing.Token);
        }

        return Task.CompletedTask;
    }

    /// <summary>Makes this instance the process's only writer of the volume, or throws if another one is.</summary>
    private void RegisterAsProcessWriterOrRefuse()
    {
        if (!TryRegisterAsProcessWriter())
        {
            WasRefused = true;
            throw new VolumeException(
                ErrorCode.VolumeInUse,
                "this process already has the volume open for writing; reuse that instance or close it first"
            );
        }
    }

    /// <summary>Waits until the PGs reject the previous owner, and loads an object's chunk of the object map.</summary>
    private async Task FencePreviousOwnerAndLoadChunkAsync(long number)
    {
        // The query is also the barrier, after which every PG rejects the previous owner. A PG that has not replied
        // does so before it serves any request of this process, and the object map makes no claims about its objects.
        if (_isShared)
        {
            // A shared volume has no object map, so its query starts beyond the end and names no objects.
            await QueryChunkAsync(start: long.MaxValue).NoContext();
            return;
        }

        BitArray exists = await QueryChunkAsync(ObjectBitmap.GetChunkStart(number)).NoContext();
        Objects.LoadChunk(ObjectBitmap.GetChunkIndex(number), exists);
    }

    /// <summary>Allows writes, and starts the background tasks of a period of ownership.</summary>
    private void BeginOwnership()
    {
        Writes = _lockNamespace.AsOfEpoch(AcquiredEpoch);
        volume.OnLockAcquired();

        Volatile.Write(ref _resumed, null);
        _isReacquiring = false;
        _hasEverOwned = true;
        _isOwner = true;
        WasRefused = false;

        _flattening = FlattenInBackgroundAsync();
        _ = WatchForTakeoverAsync();
    }

    /// <summary>Flattens a clone if that becomes due during this period of ownership.</summary>
    private async Task FlattenInBackgroundAsync()
    {
        CloneLayer? clone = volume.CloneLayer;
        if (clone is null || _isJob)
        {
            return;
        }

        // The scope keeps the next period of ownership from beginning before the wait has ended.
        using WriteScope scope = BeginWrite();
        bool isDue = await WaitUntilFlattenIsDueAsync().NoContext();
        if (!isDue)
        {
            return;
        }

        Flattener flattener = new(volume, clone, catalog.Time);
        await flattener.RunAsync(this, _closing.Token).NoContext();
    }

    /// <returns>False if the volume was closed, or the period of ownership has ended.</returns>
    private async Task<bool> WaitUntilFlattenIsDueAsync()
    {
        using var stopping = CancellationTokenSource.CreateLinkedTokenSource(_closing.Token, WritesToken);
        int depth = volume.Ancestors.Count();
        try
        {
            while (!FlattenPolicy.IsDueInBackground(volume.RequiredHandle.Record, depth))
            {
                await Task.Delay(FlattenCheckInterval, catalog.Time, stopping.Token).NoContext();
            }

            return true;
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            return false;
        }
    }

    /// <summary>
    /// Asks the monitors for the volume's lock. They grant it only if its state is still the one that the request is
    /// based on. If another client has won a race for it, the request is repeated with the new state.
    /// </summary>
    /// <param name="getRefusalReason">
    /// Lets the caller veto a takeover: it returns the reason, or null to accept the lock's state.
    /// </param>
    private async Task RequestLockFromMonitorsAsync(Func<NamespaceLock, string?>? getRefusalReason)
    {
        bool isMapRefreshed = false;
        while (true)
        {
            // A cached state suffices for a request, because the monitors reject an outdated one. A veto never reaches
            // the monitors, so it must be based on the volume's current location.
            (PoolContext lockNamespace, NamespaceLock state) = getRefusalReason is null
                ? GetCachedState()
                : await GetCurrentStateAsync().NoContext();
            _lockNamespace = lockNamespace;

            string? vetoReason = getRefusalReason?.Invoke(state);
            if (vetoReason is not null)
            {
                if (isMapRefreshed)
                {
                    throw new VolumeLockException(vetoReason);
                }

                // The state comes from this client's cluster map, which may not show a recent release yet. A veto is
                // therefore final only after one refresh of that map.
                await catalog.Client.RefreshMapAsync(_closing.Token).NoContext();
                isMapRefreshed = true;
                continue;
            }

            CommandResult result = await SubmitAsync(CreateAcquireCommand(lockNamespace, state)).NoContext();
            if (result.Status == CommandStatus.Ok)
            {
                AcquiredEpoch = result.Epoch;

                // Processes that the takeover has evicted may rely on their caches until their leases have expired.
                await catalog.WaitForLeasesAsync(result.Volume, _closing.Token).NoContext();
                return;
            }

            // The reply has also updated the cluster map, so after a lost race the next attempt sees the winner.
            ThrowUnlessRaceWasLost(result);
        }
    }

    /// <summary>Handles a refusal by the monitors. It returns only if the request should be repeated.</summary>
    private void ThrowUnlessRaceWasLost(CommandResult result)
    {
        if (result.Code == ErrorCode.VolumeInvalidated)
        {
            volume.RequiredHandle.Invalidate(result.Message);
        }

        // If another client won the race, the current map identifies it, and the next attempt is based on that.
        bool lostRace = result.Status == CommandStatus.Exists;
        if (!lostRace)
        {
            throw CreateAcquireError(result);
        }
    }

    /// <summary>Returns the command that acquires the lock, provided that it is still in the given state.</summary>
    private Command CreateAcquireCommand(PoolContext objects, NamespaceLock state)
    {
        CairnClient client = catalog.Client;
        OpenHandle handle = volume.RequiredHandle;

        // A shared writer takes the lock from an exclusive one instead of joining it, because that one relies on being
        // the only writer and would not see the other's writes.
        bool joinsOwners = _isShared && state.Owners.All(o => o.IsShared || o.ClientId == client.Id);

        Command command = TakeoverProtocol.CreateAcquireCommand(
            new NamespaceId(objects.PoolId, objects.Namespace),
            seen: new Maps.Epoch((uint)state.Epoch),
            client.Entity,
            client.Id,
            client.HostName,
            joinsOwners,
            handle.Endpoint,
            _isShared
        );
        command.NamespaceAcquire.OpenedVersion = handle.OpenedVersion;

        // PreservesContent keeps the caches of earlier clients valid. Resumes is refused if this process has ceased to
        // be an owner. EndsReadLeases makes the readers of a clone stop relying on their cached object maps.
        command.NamespaceAcquire.PreservesContent = mode.HasFlag(VolumeMode.PreservesContent);
        command.NamespaceAcquire.Resumes = _hasEverOwned;
        command.NamespaceAcquire.EndsReadLeases = true;
        return command;
    }

    /// <param name="releasesLock">Whether to release the lock. Otherwise the command only reports the endpoint.</param>
    /// <param name="givesUpEndpoint">Whether to report that no client will reconnect at this endpoint.</param>
    private Command CreateReleaseCommand(PoolContext objects, bool releasesLock, bool givesUpEndpoint)
    {
        NamespaceRelease release = new()
        {
            Pool = objects.PoolId,
            Namespace = objects.Namespace,
            LeftEndpoint = givesUpEndpoint ? volume.RequiredHandle.Endpoint : "",
            Entity = releasesLock ? catalog.Client.Entity : "",
            Incarnation = releasesLock ? catalog.Client.Id : 0,
        };
        return new Command { NamespaceRelease = release };
    }

    private static CairnException CreateAcquireError(CommandResult result)
    {
        if (result.Code is ErrorCode.VolumeInUse or ErrorCode.VolumeInTrash)
        {
            return new VolumeLockException(result.Message, code: result.Code);
        }

        // These refusals are reported as an outage, so that the retry policy repeats the attempt.
        if (result.Code is ErrorCode.LimitExceeded or ErrorCode.VolumeMoved)
        {
            return new VolumeException(ErrorCode.Unavailable, result.Message);
        }

        return VolumeException.Create(result.Code, result.Message);
    }

    private async Task<CommandResult> SubmitAsync(Command command)
    {
        try
        {
            return await catalog.SubmitAsync(command, CancellationToken.None).NoContext();
        }
        catch (CairnException e) when (e.Status is CairnStatus.TimedOut or CairnStatus.OutcomeUnknown)
        {
            // The retry policy retries this error, so a guest's write waits until the monitors have a quorum again.
            // If the command was applied after all, the next attempt finds the lock changed, and acquires it again.
            throw new VolumeException(ErrorCode.Unavailable, e.Message, e);
        }
    }

    /// <summary>
    /// Watches new cluster maps, and interrupts the writes as soon as one no longer lists this process as an owner of
    /// the lock with the epoch in which it acquired it.
    /// </summary>
    private async Task WatchForTakeoverAsync()
    {
        try
        {
            // These values are captured because a reacquisition replaces them, and this task watches only one
            // ownership.
            PoolContext objects = _lockNamespace;
            long acquiredEpoch = AcquiredEpoch;
            CancellationToken writesToken = WritesToken;

            // An epoch is a cluster map version: state.Epoch is that of the map just read, and advances in each pass.
            NamespaceLock state = objects.GetLock();
            while (FindOwnEntry(state)?.Epoch == acquiredEpoch && !Lost.IsCompleted)
            {
                await catalog.Client.WaitForEpochAsync(state.Epoch + 1, _closing.Token).NoContext();
                state = objects.GetLock();
            }

            // If the token is canceled, this period of ownership has already been interrupted or lost.
            if (!writesToken.IsCancellationRequested)
            {
                Interrupt();
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // The volume was closed, or the client was disposed.
        }
    }

    /// <summary>Finds the objects in a very large range by listing all objects of the volume.</summary>
    private async IAsyncEnumerable<long> ScanObjectsAsync(long first, long to)
    {
        long[] all = await volume.Changes.ListOwnChangedObjectsAsync(since: null, _closing.Token).NoContext();
        foreach (long number in all.Where(n => n >= first && n < to))
        {
            await EnsureAcquiredAsync(number, number).NoContext();
            yield return number;
        }
    }

    /// <summary>
    /// Lists the objects in a range that may exist, according to the object map. That is a bitmap, which is loaded from
    /// the OSDs in chunks. If loading times out, the unanswered objects are assumed to exist.
    /// </summary>
    /// <param name="to">The end of the range, exclusive.</param>
    private async IAsyncEnumerable<long> ProbeObjectsAsync(long first, long to)
    {
        long next = first;
        while (next < to)
        {
            long chunkStart = ObjectBitmap.GetChunkStart(next);
            long endInChunk = Math.Min(to, chunkStart + ObjectBitmap.ChunkObjects);

            // A shared volume uses a temporary map, because other clients create and remove objects at any time.
            ObjectBitmap objectMap = _isShared ? new ObjectBitmap() : Objects;
            if (!objectMap.IsLoaded(chunkStart))
            {
                // If this query times out, it reports the unanswered objects as existing.
                BitArray exists = await QueryChunkAsync(chunkStart).NoContext();
                objectMap.LoadChunk(ObjectBitmap.GetChunkIndex(chunkStart), exists);
            }

            List<long> candidates = objectMap.FindAll(next, endInChunk);
            if (MayIncludeManyAssumedObjects(candidates))
            {
                // An earlier query timed out, so many candidates may be only assumed to exist. Asking again may get an
                // answer now, and costs far less than the caller's work on each absent object.
                BitArray mayExist = await QueryAsync([.. candidates.Select(ObjectNames.Get)]).NoContext();
                foreach (long number in DropAbsentAndCorrectMap(candidates, mayExist, first, to))
                {
                    yield return number;
                }
            }
            else
            {
                foreach (long number in candidates)
                {
                    yield return number;
                }
            }

            next = endInChunk;
        }
    }

    /// <summary>Whether a timeout may have left many objects in the object map that do not exist.</summary>
    private bool MayIncludeManyAssumedObjects(List<long> candidates) =>
        !_isShared && _hasTimedOut && candidates.Count > Volume.ObjectConcurrency;

    /// <summary>Yields the candidates that may exist, and corrects the object map for the others.</summary>
    /// <param name="mayExist">One bit for each candidate.</param>
    private IEnumerable<long> DropAbsentAndCorrectMap(List<long> candidates, BitArray mayExist, long first, long to)
    {
        for (int i = 0; i < candidates.Count; i++)
        {
            if (mayExist[i])
            {
                yield return candidates[i];
            }
            else
            {
                CorrectObjectMap(absentObject: candidates[i], first, to);
            }
        }
    }

    /// <summary>
    /// Records that an object in the listed range turned out not to exist. Otherwise, each later discard of a few
    /// objects would remove them one by one.
    /// </summary>
    private void CorrectObjectMap(long absentObject, long first, long to)
    {
        // The range may cover only a part of its first and last object, so other writes may be creating those.
        long last = to - 1;
        if (absentObject > first && absentObject < last)
        {
            MarkObjectRemoved(absentObject);
        }
    }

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

    /// <summary>Asks the OSDs which objects of a chunk may exist, up to the end of the volume's data.</summary>
    private Task<BitArray> QueryChunkAsync(long start)
    {
        long remaining = volume.CountObjects(volume.Info.DataEnd) - start;
        int count = (int)Math.Clamp(remaining, 0, ObjectBitmap.ChunkObjects);
        return QueryAsync(ObjectNames.GetRange(start, count));
    }

    /// <summary>Asks the OSDs which of these objects may exist. Only a job waits indefinitely for a PG.</summary>
    private async Task<BitArray> QueryAsync(string[] names)
    {
        TimeSpan timeout = _isJob ? Timeout.InfiniteTimeSpan : ObjectBitmap.QueryTimeout;
        (BitArray exists, bool timedOut) = await volume
            .Views.QueryAsync(view => view.Objects.FindObjectsAsync(names, timeout, _closing.Token))
            .NoContext();
        if (timedOut)
        {
            _hasTimedOut = true;
        }

        return exists;
    }

    private NamespaceLockOwner? FindOwnEntry(NamespaceLock state) =>
        state.Owners.FirstOrDefault(o => o.ClientId == catalog.Client.Id);

    /// <summary>
    /// Registers this instance as the volume's writer within this process, which the cluster sees as one writer.
    /// </summary>
    /// <returns>False if another instance is registered.</returns>
    private bool TryRegisterAsProcessWriter()
    {
        object registered = catalog.LockOwners.GetOrAdd(_key, this);
        return ReferenceEquals(registered, this);
    }

    private void UnregisterAsProcessWriter() =>
        catalog.LockOwners.TryRemove(new KeyValuePair<(long, string), object>(_key, this));

    /// <summary>A write in flight. See <see cref="BeginWrite"/>.</summary>
    public readonly struct WriteScope(ExclusiveLock owner) : IDisposable
    {
        public void Dispose()
        {
            int remaining = Interlocked.Decrement(ref owner._writesInFlight);
            Invariant.Require(remaining >= 0, $"a write to volume {owner._key.Id} has ended twice");
        }
    }
}

/// <summary>
/// A write was abandoned, and must be repeated after <see cref="ExclusiveLock.Resumed"/>. It never leaves the library.
/// </summary>
internal sealed class LockInterruptedException() : VolumeException(ErrorCode.VolumeBusy, "the volume is being moved");
