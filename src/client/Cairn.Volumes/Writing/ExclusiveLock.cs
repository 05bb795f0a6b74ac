using System.Collections;
using System.Runtime.ExceptionServices;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Clones;

namespace Cairn.Volumes.Writing;

/// <summary>
/// Acquires and watches the exclusive lock for one handle of a volume. <see cref="LockState"/> makes the decisions, and
/// this class sends the commands and holds back the writes.
/// </summary>
/// <remarks>
/// <para>
/// Every write carries its generation, which is the epoch in which the monitors granted the lock. The OSDs reject it
/// once the lock has changed hands. An owner that crashes or stalls is therefore harmless, and the next writer takes
/// over without its cooperation.
/// </para>
/// <para>
/// A move, a flatten or a loss of data suspends the lock. The owner's writes in flight are then abandoned, and are
/// repeated in a new generation, with a new object map, wherever the volume is by then.
/// </para>
/// </remarks>
internal sealed class ExclusiveLock
{
    private static readonly TimeSpan DrainInterval = TimeSpan.FromMilliseconds(5);

    private readonly Volume _volume;
    private readonly CatalogClient _catalog;
    private readonly RetryPolicy _retryPolicy;

    /// <summary>Serializes the attempts to acquire the lock, and the loading of the object map.</summary>
    private readonly SemaphoreSlim _acquireGate = new(1, 1);

    /// <summary>Makes each transition of <see cref="_state"/> atomic.</summary>
    private readonly Lock _transitionLock = new();

    private readonly CancellationTokenSource _closing = new();
    private readonly TaskCompletionSource _lost = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource _lostSource = new();
    private volatile CancellationTokenSource _writesSource = new();
    private volatile LockState _state;
    private volatile Task _resumed = Task.CompletedTask;

    /// <summary>The namespace in which the lock was last granted.</summary>
    private volatile PoolContext _lockNamespace;

    private int _writesInFlight;
    private Task _claiming = Task.CompletedTask;
    private Task _flattening = Task.CompletedTask;

    /// <param name="retryPolicy">Retries during an outage in which the cluster cannot grant the lock.</param>
    public ExclusiveLock(Volume volume, CatalogClient catalog, RetryPolicy retryPolicy, VolumeMode mode)
    {
        _volume = volume;
        _catalog = catalog;
        _retryPolicy = retryPolicy;
        _lockNamespace = volume.Objects;

        LockPhase phase = volume.Handle is { InheritsLock: true } ? LockPhase.Entitled : LockPhase.Reading;
        _state = new LockState(phase, IsJob: mode.HasFlag(VolumeMode.Job));
        ObjectMap = new WriterObjectMap(volume, _state.IsJob, _closing.Token);
    }

    /// <summary>Completes when the lock has been taken over or broken, or the handle has become invalid.</summary>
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
    public Task Resumed => _resumed;

    /// <summary>Whether this handle owns the lock now, as far as it knows.</summary>
    public bool IsOwner => _state.Phase == LockPhase.Writing && !_closing.IsCancellationRequested;

    /// <summary>Whether this handle is the writer or its successor, as far as it knows.</summary>
    public bool HasRightToLock => _state.Phase is not (LockPhase.Reading or LockPhase.Lost);

    /// <inheritdoc cref="LockState.Generation"/>
    public long AcquiredEpoch => _state.Generation;

    /// <summary>The context for writes, which are valid only in this generation, however often they are retried.</summary>
    public PoolContext Writes { get; private set; } = null!;

    /// <summary>The objects that exist. Call <see cref="EnsureAcquiredAsync"/> before using it.</summary>
    public WriterObjectMap ObjectMap { get; }

    /// <summary>
    /// Whether reads may rely on <see cref="ObjectMap"/>. A suspended process may have missed a takeover.
    /// </summary>
    private bool IsObjectMapCurrent =>
        IsOwner
        && !_volume.IsShared
        && _volume.RequiredHandle.HasLease
        && ReferenceEquals(_lockNamespace, _volume.Objects);

    /// <summary>Whether the object is known not to exist.</summary>
    public bool IsObjectAbsent(long number)
    {
        if (!IsOwner)
        {
            return false;
        }

        ObjectBitmap objectMap = ObjectMap.Objects;
        if (objectMap.MayExist(number))
        {
            return false;
        }

        // The lock may have been interrupted in the meantime, so the map that was consulted must still be in use.
        return IsObjectMapCurrent && ReferenceEquals(objectMap, ObjectMap.Objects);
    }

    /// <summary>Checks which of these objects exist, regardless of who owns the lock.</summary>
    public Task<BitArray> FindObjectsAsync(ReadView view, long first, int count)
    {
        long last = first + count - 1;
        bool canUseObjectMap =
            IsObjectMapCurrent && ReferenceEquals(view, _volume.View) && ObjectMap.IsRangeLoaded(first, last);
        if (!canUseObjectMap)
        {
            return view.Objects.FindObjectsAsync(ObjectNames.GetRange(first, count));
        }

        BitArray mayExist = new(count);
        for (int i = 0; i < count; i++)
        {
            mayExist[i] = ObjectMap.Objects.MayExist(first + i);
        }

        return Task.FromResult(mayExist);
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

    /// <summary>
    /// Ensures that the lock is owned and that the existence of these objects is known. Call it before writing to them.
    /// </summary>
    /// <exception cref="VolumeException">The lock was lost, or is interrupted.</exception>
    public ValueTask EnsureAcquiredAsync(long first, long last)
    {
        if (IsOwner && (_volume.IsShared || ObjectMap.IsRangeLoaded(first, last)))
        {
            return ValueTask.CompletedTask;
        }

        return new ValueTask(AcquireAndLoadAsync(first, last, LockIntent.TakeOver));
    }

    /// <summary>Acquires the lock now, unless it is already owned.</summary>
    /// <param name="intent">Which owners may be displaced.</param>
    /// <exception cref="VolumeException">The lock was lost, or the monitors have refused it.</exception>
    public async Task AcquireAsync(LockIntent intent)
    {
        while (!IsOwner)
        {
            try
            {
                // The lock covers the whole volume. The range only selects objects whose existence is preloaded.
                await AcquireAndLoadAsync(first: 0, last: 0, intent).NoContext();
                return;
            }
            catch (LockInterruptedException)
            {
                await Resumed.NoContext();
            }
        }
    }

    /// <summary>
    /// Makes this handle the successor of the lock's owner in a live migration. The lock is handed over at the first
    /// write, or when the owner closes the volume. A shared handle joins the owners at once, and for a read-only one
    /// the monitors only check the source.
    /// </summary>
    /// <exception cref="VolumeException">The migration has no running source, or that may be stale.</exception>
    public Task ExpectHandoverAsync() => RequestAsync(LockIntent.Succeed);

    /// <summary>
    /// Starts a generation if the monitors have made this handle the writer without its asking, so that it does a
    /// writer's background work even while its guest is idle. Calls must not be concurrent.
    /// </summary>
    public void ClaimIfGranted()
    {
        if (_state.Phase != LockPhase.Entitled)
        {
            return;
        }

        LockObservation map = Observe(_volume.Objects.GetLock());
        Transition(state => state.Phase == LockPhase.Entitled ? state.OnMap(map) : state);
        if (map.Generation == Attachment.SuspendedGeneration && _claiming.IsCompleted)
        {
            _claiming = ClaimInBackgroundAsync();
        }
    }

    /// <summary>Stops all writes, because the OSDs reject them. Unless the lock is lost, it is claimed again.</summary>
    public void Interrupt()
    {
        LockObservation map = Observe(_lockNamespace.GetLock());
        Transition(state => state.OnWriteRejected(map));
    }

    /// <summary>Whether a write has failed because the parent from which it copies up no longer exists.</summary>
    public bool IsParentMissing(CairnException error) =>
        _volume.CloneLayer is not null && error is SnapshotNotFoundException or PoolNotFoundException;

    /// <summary>
    /// Prepares to repeat such a write after <see cref="Resumed"/>. While this process was stalled, another may have
    /// borrowed the lock, flattened the clone and removed the parent.
    /// </summary>
    /// <exception cref="CairnException">The volume still depends on its parent.</exception>
    public async Task RecoverFromMissingParentAsync(CairnException error)
    {
        await _retryPolicy.RunAsync(() => _volume.RefreshAsync()).NoContext();
        if (_volume.View.Parent is not null)
        {
            ExceptionDispatchInfo.Throw(error);
        }

        // Only a new generation drops the clone's write path, and one may have started in the meantime.
        if (_volume.CloneLayer is not null)
        {
            Interrupt();
        }
    }

    /// <summary>Records that this handle can no longer write.</summary>
    public void MarkLost() => Transition(static state => state.OnLost());

    /// <summary>
    /// Returns the error for a write after the lock was lost. It distinguishes a takeover from a change to the volume.
    /// </summary>
    public async Task<VolumeException> GetLossErrorAsync(Exception? cause = null)
    {
        MarkLost();
        try
        {
            await _volume.RefreshAsync().NoContext();
        }
        catch (CairnException)
        {
            // The refresh only determines which error is reported. The write fails in either case.
        }

        VolumeException? handleError = _volume.RequiredHandle.Error;
        if (handleError is not null)
        {
            return new VolumeException(handleError.Reason, handleError.Message, cause);
        }

        // A loss of data suspends the lock, and a job cannot continue in a new generation.
        if (_state.IsJob && _volume.Record.LastLossEpoch != _volume.RequiredHandle.Description.Record.LastLossEpoch)
        {
            return _volume.CreateInterruptedByLossError();
        }

        return new VolumeLockException("the volume has been taken over by another process", cause);
    }

    /// <summary>Ends the background work. The lock itself is released when the handle is closed.</summary>
    public async Task StopAsync()
    {
        _closing.Cancel();

        // An acquisition in progress may still start a flatten. Passing through the gate waits for that.
        await _acquireGate.WaitAsync().NoContext();
        _acquireGate.Release();

        await _flattening.NoContext();
    }

    /// <summary>Gives an input to the state machine, and starts what its new phase calls for.</summary>
    private void Transition(Func<LockState, LockState> input)
    {
        TaskCompletionSource? resumed = null;
        lock (_transitionLock)
        {
            LockState next = input(_state);
            if (next.Phase == LockPhase.Suspended && _state.Phase != LockPhase.Suspended)
            {
                // The signal is replaced first, because a write that sees the new phase waits for it.
                resumed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
                _resumed = resumed.Task;
            }

            _state = next;
        }

        if (resumed is not null)
        {
            _ = ResumeAsync(resumed);
        }

        if (_state.Phase == LockPhase.Lost)
        {
            _volume.RequiredHandle.IsFenced = true;
            _lost.TrySetResult();
            _lostSource.Cancel();
            _writesSource.Cancel();
        }
    }

    private LockObservation Observe(NamespaceLock state) =>
        LockObservation.Of(state, _catalog.Client.Id, _volume.RequiredHandle.Number);

    /// <summary>A failure is ignored, because the next heartbeat or write tries again, and a write reports it.</summary>
    private async Task ClaimInBackgroundAsync() =>
        await AcquireAsync(LockIntent.Claim).NoContext(ConfigureAwaitOptions.SuppressThrowing);

    /// <summary>
    /// Prepares writes to the objects from first to last, inclusive: acquires the volume's lock unless this handle has
    /// done so before, and loads the part of the object map that records which of those objects exist.
    /// </summary>
    /// <exception cref="LockInterruptedException">The caller must retry after <see cref="Resumed"/>.</exception>
    private async Task AcquireAndLoadAsync(long first, long last, LockIntent intent)
    {
        // ResumeAsync claims the lock only after all writes in flight have ended, including the caller's. Waiting for
        // it here would deadlock, so the exception ends the caller's write.
        if (_state.Phase == LockPhase.Suspended)
        {
            throw new LockInterruptedException();
        }

        await _acquireGate.WaitAsync().NoContext();
        try
        {
            _closing.Token.ThrowIfCancellationRequested();
            if (_state.Phase is LockPhase.Reading or LockPhase.Entitled)
            {
                await StartGenerationAsync(intent, objectToPreload: first).NoContext();
            }

            if (_state.Phase == LockPhase.Lost)
            {
                throw await GetLossErrorAsync().NoContext();
            }

            await ObjectMap.LoadAsync(first, last).NoContext();
        }
        finally
        {
            _acquireGate.Release();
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
            await Task.Delay(DrainInterval, _catalog.Time, _closing.Token).NoContext();
        }
    }

    /// <summary>Reads the number of writes in flight with a full memory barrier.</summary>
    private bool HasWritesInFlight() => Interlocked.CompareExchange(ref _writesInFlight, 0, 0) > 0;

    private async Task ReacquireAsync()
    {
        await _acquireGate.WaitAsync().NoContext();
        try
        {
            _writesSource = CancellationTokenSource.CreateLinkedTokenSource(_lostSource.Token);
            await StartGenerationAsync(LockIntent.Claim, objectToPreload: 0).NoContext();
        }
        finally
        {
            _acquireGate.Release();
        }
    }

    /// <summary>
    /// Obtains a generation from the monitors, waits until no write of an earlier one can be applied, and then allows
    /// writes. The caller holds <see cref="_acquireGate"/>.
    /// </summary>
    /// <param name="objectToPreload">The query that fences the previous owner also finds out if this exists.</param>
    private async Task StartGenerationAsync(LockIntent intent, long objectToPreload)
    {
        Invariant.Require(
            _acquireGate.CurrentCount == 0,
            $"the lock of volume {_volume.Info} is acquired outside the gate"
        );
        ObjectMap.Reset();

        // A later command of the same epoch may have given the same generation to another handle of this process.
        // The OSDs could not distinguish the two, so a grant counts only if the map shows it.
        long generation;
        do
        {
            generation = await RequestAsync(intent).NoContext();
        } while (Observe(_lockNamespace.GetLock()).Generation != generation);

        // The previous owner may have flattened or resized the volume.
        await _retryPolicy.RunAsync(() => _volume.RefreshAsync()).NoContext();
        await ObjectMap.FencePreviousOwnerAndLoadChunkAsync(objectToPreload).NoContext();

        Writes = _lockNamespace.AsOfEpoch(generation);
        _volume.OnLockAcquired();
        Transition(state => state.OnBarrierPassed(generation));

        _flattening = FlattenInBackgroundAsync();
        _ = WatchMapsAsync(_lockNamespace, generation);
    }

    /// <summary>Asks the monitors until they grant or refuse the request.</summary>
    /// <returns>The epoch of the grant.</returns>
    private async Task<long> RequestAsync(LockIntent intent)
    {
        while (true)
        {
            try
            {
                return await RequestOnceAsync(intent).NoContext();
            }
            catch (CairnException e) when (e.Status is CairnStatus.TimedOut or CairnStatus.OutcomeUnknown)
            {
                // If the command was applied after all, repeating it only gives this handle another generation.
                await _retryPolicy.WaitAsync(new VolumeException(ErrorCode.Unavailable, e.Message, e)).NoContext();
            }
            catch (CairnException e) when (RetryPolicy.IsRetryable(e))
            {
                await _retryPolicy.WaitAsync(e).NoContext();
            }
        }
    }

    private async Task<long> RequestOnceAsync(LockIntent intent)
    {
        CommandResult result = await SubmitAsync(intent).NoContext();
        if (result.Code == ErrorCode.ConcurrentChange)
        {
            // The refresh registers the handle again, follows a move, or finds that the handle is invalid.
            await _volume.RefreshAsync().NoContext();
            result = await SubmitAsync(intent).NoContext();
        }

        if (result.Status != CommandStatus.Ok)
        {
            CairnException error = CreateError(result);
            if (result.Code == ErrorCode.VolumeFenced)
            {
                MarkLost();
            }
            else if (error is VolumeLockException)
            {
                Transition(static state => state.OnRefused());
            }

            throw error;
        }

        // The destination of a read-only disk has been accepted, but has no right to the lock.
        if (_volume.IsReadOnly)
        {
            return result.Epoch;
        }

        // The readers of a clone may rely on their caches until their leases have expired.
        Transition(static state => state.OnGranted());
        await _catalog.WaitForLeasesAsync(result.Volume, _closing.Token).NoContext();
        return result.Epoch;
    }

    private async Task<CommandResult> SubmitAsync(LockIntent intent)
    {
        _closing.Token.ThrowIfCancellationRequested();
        PoolContext objects = _volume.Objects;
        _lockNamespace = objects;
        VolumeTarget target = new() { Pool = objects.PoolId, Id = objects.Namespace[VolumeNamespace.Prefix.Length..] };

        // An earlier handle of this process would count as a rival if its close did not reach the monitors.
        foreach (NamespaceLockOwner owner in objects.GetLock().Owners.Where(o => o.ClientId == _catalog.Client.Id))
        {
            await _catalog.CloseIfStrayAsync(target, owner.Attachment).NoContext();
        }

        VolumeCommand command = new()
        {
            Volumes = { target },
            Handle = _volume.RequiredHandle.Number,
            Acquire = new VolumeAcquire { Intent = _state.ChooseIntent(intent) },
        };
        return await _catalog.SubmitAsync(command, CancellationToken.None).NoContext();
    }

    private static CairnException CreateError(CommandResult refusal)
    {
        if (refusal.Code is ErrorCode.VolumeInUse or ErrorCode.VolumeAttached)
        {
            return new VolumeLockException(refusal.Message, code: refusal.Code);
        }

        // These refusals are reported as an outage, so that the request is repeated.
        if (refusal.Code is ErrorCode.LimitExceeded or ErrorCode.VolumeBusy or ErrorCode.ConcurrentChange)
        {
            return new VolumeException(ErrorCode.Unavailable, refusal.Message);
        }

        return VolumeException.Create(refusal.Code, refusal.Message);
    }

    /// <summary>Gives each new cluster map to the state machine, until the generation has ended.</summary>
    private async Task WatchMapsAsync(PoolContext objects, long generation)
    {
        bool IsWatched(LockState state) => state.Phase == LockPhase.Writing && state.Generation == generation;

        try
        {
            while (IsWatched(_state) && !_closing.IsCancellationRequested)
            {
                NamespaceLock current = objects.GetLock();
                Transition(state => IsWatched(state) ? state.OnMap(Observe(current)) : state);
                await _catalog.Client.WaitForEpochAsync(current.Epoch + 1, _closing.Token).NoContext();
            }
        }
        catch (Exception e) when (e is OperationCanceledException or ObjectDisposedException)
        {
            // The volume was closed, or the client was disposed.
        }
    }

    /// <summary>Flattens a clone if that becomes due during this period of ownership.</summary>
    private async Task FlattenInBackgroundAsync()
    {
        CloneLayer? clone = _volume.CloneLayer;
        if (clone is null || _state.IsJob)
        {
            return;
        }

        // The scope keeps the next period of ownership from beginning before the flatten has stopped.
        using WriteScope scope = BeginWrite();
        using var stopping = CancellationTokenSource.CreateLinkedTokenSource(_closing.Token, WritesToken);
        await new Flattener(_volume, clone).RunInBackgroundAsync(stopping.Token).NoContext();
    }

    /// <summary>A write in flight. See <see cref="BeginWrite"/>.</summary>
    public readonly struct WriteScope(ExclusiveLock owner) : IDisposable
    {
        public void Dispose()
        {
            int remaining = Interlocked.Decrement(ref owner._writesInFlight);
            Invariant.Require(remaining >= 0, $"a write to volume {owner._volume.Info} has ended twice");
        }
    }
}

/// <summary>
/// A write was abandoned, and must be repeated after <see cref="ExclusiveLock.Resumed"/>. It never leaves the library.
/// </summary>
internal sealed class LockInterruptedException() : VolumeException(ErrorCode.VolumeBusy, "the volume is being moved");
