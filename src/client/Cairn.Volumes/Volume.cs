using Cairn.Client;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Extents;
using Cairn.Volumes.Writing;
using static Cairn.Volumes.Concurrency;

namespace Cairn.Volumes;

/// <summary>
/// A block device of any size, stored in a pool. It can be read and written at any offset and length, like a file. It
/// is thread-safe, and many operations may be in flight concurrently.
/// </summary>
/// <remarks>
/// A completed write is durable on all acting OSDs, so there is no cache to flush. Full pools, exceeded quotas and
/// outages are not errors: operations wait until the condition clears, and <see cref="WaitReason"/> gives the reason.
/// Overlapping writes are applied in call order. The first write acquires the volume's exclusive lock. From then on, no
/// other process can write to the volume unless it takes over the lock in the same way. Buffers are borrowed until the
/// call's task completes. Cancellation ends the wait but not the operation, so never reuse the buffers of a canceled
/// call.
/// </remarks>
public sealed class Volume : IAsyncDisposable
{
    internal const int SectorBytes = 4096;

    /// <summary>The number of objects that a large operation processes concurrently.</summary>
    internal const int ObjectConcurrency = 32;

    private readonly CatalogClient _catalog;
    private readonly RetryPolicy _retryPolicy;
    private readonly VolumeMode _mode;
    private readonly VolumeMetadataTracker _metadata;
    private readonly ObjectLayout _layout;
    private readonly ExclusiveLock _exclusiveLock;
    private readonly VolumeReader _reader;
    private readonly VolumeWriter _writer;
    private readonly HolePuncher _holePuncher;
    private VolumeThrottle _throttle;
    private int _isClosed;

    /// <summary>Assembles the parts that read and write a volume or one of its snapshots.</summary>
    /// <param name="snapshot">The snapshot to read, or 0 for the live volume.</param>
    /// <param name="ancestors">The volume's parent, its parent, and so on.</param>
    /// <param name="retryPolicy">The policy, which the volume shares with the ancestors that it reads from.</param>
    /// <param name="handle">
    /// The handle, or null for content that is protected in another way, such as a parent snapshot.
    /// </param>
    internal Volume(
        CatalogClient catalog,
        PoolContext pool,
        VolumeRecord record,
        ulong snapshot,
        IReadOnlyList<VolumeRecord> ancestors,
        RetryPolicy retryPolicy,
        VolumeMode mode = VolumeMode.Read,
        OpenHandle? handle = null
    )
    {
        _catalog = catalog;
        _retryPolicy = retryPolicy;
        _mode = mode;
        Handle = handle;

        // The metadata comes first, because the constructors of the other parts read it.
        _metadata = new VolumeMetadataTracker(catalog, pool, record, snapshot, ancestors, retryPolicy, mode, handle);
        _layout = new ObjectLayout(Info.ObjectSize);
        _throttle = new VolumeThrottle(catalog.Time);
        _exclusiveLock = new ExclusiveLock(this, catalog, retryPolicy, mode);
        _reader = new VolumeReader(this, _layout);
        _writer = new VolumeWriter(this, _layout, _exclusiveLock, retryPolicy);
        _holePuncher = new HolePuncher(this, _layout, _exclusiveLock, mode);
        Extents = new ExtentMapper(this);
        Changes = new VolumeDiffCalculator(this);
    }

    /// <summary>
    /// The volume's metadata. A resize or rename by another process is reflected within a few seconds.
    /// </summary>
    public VolumeInfo Info => _metadata.Info;

    /// <summary>Gets the size in bytes.</summary>
    public long Size => Info.Size;

    /// <summary>Whether the volume was opened read-only.</summary>
    public bool IsReadOnly => !_mode.HasFlag(VolumeMode.Write);

    /// <summary>
    /// Whether other processes may write to the volume concurrently. See <see cref="VolumePool.OpenSharedAsync"/>.
    /// </summary>
    public bool IsShared => _mode.HasFlag(VolumeMode.Shared);

    /// <summary>
    /// A sentence that describes what operations are waiting for, such as free space in the pool, or null if they are
    /// not waiting.
    /// </summary>
    public string? WaitReason => _retryPolicy.Reason;

    /// <summary>
    /// Completes when another process has taken over the volume, or when it was removed, restored or shrunk by force.
    /// From then on, no write from this process is applied. After a takeover, writes fail with
    /// <see cref="VolumeLockException"/>. After a forced change, every operation fails with the code
    /// VOLUME_INVALIDATED.
    /// </summary>
    public Task Lost => _exclusiveLock.Lost;

    /// <summary>The handle, or null for content that is protected in another way, such as a parent snapshot.</summary>
    internal OpenHandle? Handle { get; }

    /// <summary>The handle of a volume that is known to have one, such as any that can be written.</summary>
    internal OpenHandle RequiredHandle
    {
        get
        {
            Invariant.Require(Handle is not null, "the volume was opened without a handle");
            return Handle;
        }
    }

    /// <inheritdoc cref="VolumeMetadataTracker.Objects"/>
    internal PoolContext Objects => _metadata.Objects;

    /// <inheritdoc cref="VolumeMetadataTracker.Record"/>
    internal VolumeRecord Record => _metadata.Record;

    internal ReadViewTracker Views => _metadata.Views;

    internal ReadView View => Views.Current;

    /// <summary>
    /// The write path of a clone, or null. It is set when the lock is acquired, and stays even after a flatten.
    /// </summary>
    internal CloneLayer? CloneLayer { get; private set; }

    /// <summary>The pool and ID of each ancestor that the volume's content depends on.</summary>
    internal IEnumerable<VolumeInfo> Ancestors
    {
        get
        {
            Volume? parent = View.Parent?.Volume;
            return parent is null ? [] : parent.Ancestors.Prepend(parent.Info);
        }
    }

    internal ExclusiveLock ExclusiveLock => _exclusiveLock;

    internal WriteSequencer Sequencer { get; } = new();

    internal ExtentMapper Extents { get; }

    internal VolumeDiffCalculator Changes { get; }

    /// <summary>Reads data into the caller's buffer.</summary>
    /// <returns>The number of bytes read, which is less than requested, or 0, at the end of the volume.</returns>
    public ValueTask<int> ReadAsync(
        long offset,
        Memory<byte> destination,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        cancellationToken.ThrowIfCancellationRequested();
        ObjectDisposedException.ThrowIf(_isClosed != 0, this);
        Handle?.ThrowIfInvalid();

        int length = (int)Math.Clamp(Size - offset, 0, destination.Length);
        if (length == 0)
        {
            return ValueTask.FromResult(0);
        }

        return WithCancellation(_reader.ReadAsync(offset, destination[..length]), cancellationToken);
    }

    /// <summary>Writes data and returns when it is durable.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The write extends beyond the end of the volume.</exception>
    /// <exception cref="VolumeLockException">Another process has taken over the volume.</exception>
    public ValueTask WriteAsync(long offset, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default)
    {
        ValidateWrite(offset, data.Length);
        cancellationToken.ThrowIfCancellationRequested();
        if (data.IsEmpty)
        {
            return ValueTask.CompletedTask;
        }

        return WithCancellation(_writer.WriteAsync(offset, data), cancellationToken);
    }

    /// <summary>
    /// Does nothing, because every write is already durable. It exists for applications that expect a disk to support
    /// flushing.
    /// </summary>
    public ValueTask FlushAsync(CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_isClosed != 0, this);
        Handle?.ThrowIfInvalid();
        return cancellationToken.IsCancellationRequested
            ? ValueTask.FromCanceled(cancellationToken)
            : ValueTask.CompletedTask;
    }

    /// <summary>
    /// Releases the space of a range that is no longer needed. The range reads as zeros afterward. Less than 4 KiB at
    /// each end may keep its data, as may any part of the range if the pool is full.
    /// </summary>
    /// <inheritdoc cref="WriteAsync" path="/exception"/>
    public ValueTask DiscardAsync(long offset, long length, CancellationToken cancellationToken = default)
    {
        ValidateWrite(offset, length);
        cancellationToken.ThrowIfCancellationRequested();

        // The store frees only complete blocks. Zeroing part of a block would consume space.
        long start = RoundDownToSector(offset + SectorBytes - 1);
        bool reachesEnd = offset + length == Size;
        long end = reachesEnd ? Size : RoundDownToSector(offset + length);
        if (start >= end)
        {
            return ValueTask.CompletedTask;
        }

        return WithCancellation(_holePuncher.PunchAsync(start, end - start, isHint: true), cancellationToken);
    }

    /// <summary>Makes a range read as zeros, at almost no cost.</summary>
    /// <param name="allocate">Whether to store the zeros like data, at the cost of writing them.</param>
    /// <inheritdoc cref="WriteAsync" path="/exception"/>
    public ValueTask WriteZeroesAsync(
        long offset,
        long length,
        bool allocate = false,
        CancellationToken cancellationToken = default
    )
    {
        ValidateWrite(offset, length);
        cancellationToken.ThrowIfCancellationRequested();
        if (length == 0)
        {
            return ValueTask.CompletedTask;
        }

        if (allocate)
        {
            return WithCancellation(ZeroWriter.WriteAsync(this, _writer, offset, length), cancellationToken);
        }

        return WithCancellation(_holePuncher.PunchAsync(offset, length, isHint: false), cancellationToken);
    }

    /// <summary>
    /// Lists the data extents and holes in a range, in order and without gaps. Adjacent extents are never of the same
    /// kind, and meet at a multiple of 4 KiB. Concurrent writes may or may not be reflected.
    /// </summary>
    public IAsyncEnumerable<VolumeExtent> MapAsync(
        long offset,
        long length,
        CancellationToken cancellationToken = default
    ) =>
        BlockExtents.ListAsync(offset, length, Size, (from, to) =>
            Extents.GetExtentsAsync(from, to, cancellationToken)
        );

    /// <summary>
    /// Lists the 4 KiB blocks in a range that may have changed since a snapshot, as extents in order. Its cost depends
    /// only on the amount of change. Concurrent writes may or may not be reflected. If the volume may have lost data since
    /// that snapshot, all blocks are listed.
    /// </summary>
    /// <param name="since">
    /// The snapshot ID (<see cref="VolumeSnapshot.Id"/>), or null to list all data in the volume.
    /// </param>
    /// <param name="offset">The start of the range.</param>
    /// <param name="length">The length of the range.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    /// <returns>
    /// The changed extents. Adjacent extents of the same kind are merged. An extent that is not data is now zero and
    /// may have contained data at the snapshot.
    /// </returns>
    /// <exception cref="SnapshotNotFoundException">The snapshot no longer exists.</exception>
    public IAsyncEnumerable<VolumeExtent> MapChangesAsync(
        long? since,
        long offset,
        long length,
        CancellationToken cancellationToken = default
    )
    {
        if (since is null)
        {
            return MapAsync(offset, length, cancellationToken).Where(static e => e.IsData);
        }

        return BlockExtents.ListAsync(offset, length, Size, (from, to) =>
            Changes.GetChangedExtentsAsync(since.Value, from, to, cancellationToken)
        );
    }

    /// <summary>
    /// Prepares a copy of this content. That is refused while the volume has a loss that has not been acknowledged,
    /// because nothing would show the loss in the copy.
    /// </summary>
    /// <returns>The epoch of the volume's last loss, for <see cref="RequireNoLossAfterAsync"/>.</returns>
    internal async Task<Epoch> RequireLossesAcknowledgedAsync(CancellationToken cancellationToken)
    {
        Epoch lastLoss = await GetLastLossEpochAsync(cancellationToken).NoContext();
        if (_catalog.Client.Map.Losses.IsUnacknowledged(lastLoss))
        {
            throw new VolumeException(
                ErrorCode.DataCorrupt,
                $"cannot copy {Info}: it may have lost data, and a copy would not show that; "
                    + "run 'cairn loss ls' to see which ranges, restore what you need from a backup, "
                    + "and then run the 'cairn loss ack' command that it prints"
            );
        }

        return lastLoss;
    }

    /// <summary>
    /// Throws if the volume may have lost data since a copy of it began. The copy would mix what it read before the
    /// loss with what it read afterward.
    /// </summary>
    /// <param name="known">The result of <see cref="RequireLossesAcknowledgedAsync"/> when the copy began.</param>
    internal async Task RequireNoLossAfterAsync(Epoch known, CancellationToken cancellationToken)
    {
        Epoch lastLoss = await RequireLossesAcknowledgedAsync(cancellationToken).NoContext();
        if (lastLoss != known)
        {
            throw CreateInterruptedByLossError();
        }
    }

    /// <summary>
    /// Throws if this snapshot may have lost data since it was created. A backup bears the time of its snapshot, and
    /// would pass for one from before the loss.
    /// </summary>
    internal async Task RequireNoLossSinceSnapshotAsync(CancellationToken cancellationToken)
    {
        await RequireLossesAcknowledgedAsync(cancellationToken).NoContext();
        if (Info.IsOlderThanLoss)
        {
            throw CreateInterruptedByLossError();
        }
    }

    internal VolumeException CreateInterruptedByLossError() =>
        new(
            ErrorCode.DataCorrupt,
            $"the operation cannot be completed: its volume in pool '{Info.Pool}' may have lost data since it began; "
                + "start it again"
        );

    /// <summary>Checks the handle with the monitors now, and applies any change, such as a new size.</summary>
    /// <exception cref="VolumeException">The handle is invalid, or the monitors cannot be reached.</exception>
    public Task RefreshAsync(CancellationToken cancellationToken = default)
    {
        if (Handle is null)
        {
            return Task.CompletedTask;
        }

        return Handle.RefreshAsync().WaitAsync(cancellationToken);
    }

    /// <summary>
    /// Opens a seekable stream at the start of the volume. It cannot grow, and closing it leaves the volume open.
    /// </summary>
    public Stream OpenStream() => new VolumeStream(this);

    /// <summary>Waits for in-flight writes and releases the exclusive lock.</summary>
    public ValueTask DisposeAsync() => CloseAsync(keepsGuest: false);

    /// <summary>Waits for in-flight writes, and closes the handle.</summary>
    /// <inheritdoc cref="OpenHandle.CloseAsync" path="/param"/>
    internal async ValueTask CloseAsync(bool keepsGuest)
    {
        if (Interlocked.Exchange(ref _isClosed, 1) != 0)
        {
            return;
        }

        _retryPolicy.Cancel();
        await Sequencer.WhenIdleAsync().NoContext();
        if (Handle is null)
        {
            return;
        }

        Task stopping = _exclusiveLock.StopAsync();
        Task closing = Handle.CloseAsync(keepsGuest);
        await Task.WhenAll(stopping, closing).NoContext();
    }

    /// <summary>Creates the volume for a handle that has just been opened.</summary>
    /// <param name="handle">The handle, which is closed if the volume cannot be used.</param>
    internal static async Task<Volume> OpenAsync(PoolContext pool, OpenHandle handle, VolumeMode mode)
    {
        try
        {
            CatalogClient catalog = handle.Catalog;
            VolumeDescription opened = handle.Description;
            RetryPolicy retryPolicy = new(catalog.Time, handle: handle);
            Volume volume = new(
                catalog,
                pool,
                opened.Record,
                handle.Snapshot,
                opened.Ancestors,
                retryPolicy,
                mode,
                handle
            );
            bool isClone = volume.View.Parent is not null;
            if (volume.IsShared && isClone)
            {
                throw new VolumeException(
                    ErrorCode.InvalidArgument,
                    $"cannot share volume '{volume.Info.Name}' because it is a clone; "
                        + $"flatten it first with 'cairn volume flatten {volume.Info}'"
                );
            }

            handle.Observe(volume.OnHandleChanged, getWaitReason: () => volume.WaitReason);
            return volume;
        }
        catch
        {
            await handle.CloseAsync().NoContext();
            throw;
        }
    }

    /// <summary>
    /// Gives access to one of this volume's snapshots, for as long as this volume is open. The result needs no
    /// disposal.
    /// </summary>
    internal Volume AtSnapshot(long id) => _metadata.OpenSnapshot(id);

    /// <summary>Acquires the exclusive lock now instead of at the first write.</summary>
    /// <inheritdoc cref="ExclusiveLock.AcquireAsync"/>
    internal Task AcquireLockAsync(LockIntent intent = LockIntent.TakeOver) => _exclusiveLock.AcquireAsync(intent);

    /// <summary>Applies the volume's I/O limits to both instances together. Call it before this one is used.</summary>
    internal void ShareLimitsWith(Volume other) => _throttle = other._throttle;

    /// <summary>
    /// Sets up the write path. The handle was refreshed after the lock was acquired, so the parent is current.
    /// </summary>
    internal void OnLockAcquired()
    {
        ParentLayer? parent = View.Parent;
        Invariant.Require(
            parent is null || !IsShared,
            $"the clone {Info} is shared, so its writers could overwrite each other's copy-ups"
        );
        CloneLayer = parent is null ? null : new CloneLayer(this, parent, _exclusiveLock);
    }

    /// <summary>Reports to the monitors that this process has completed a job.</summary>
    internal Task<VolumeReply> FinishJobAsync(VolumeJobKind kind, CancellationToken cancellationToken)
    {
        Invariant.Require(
            _exclusiveLock.Writes is not null,
            $"the job {kind} on volume {Info} is reported as complete, but never had the exclusive lock"
        );

        VolumeCommand finish = RequiredHandle.CreateCommand();
        finish.FinishJob = new VolumeFinishJob { Kind = kind, LockEpoch = (uint)_exclusiveLock.AcquiredEpoch };
        return _catalog.SendAsync(finish, cancellationToken);
    }

    /// <inheritdoc cref="VolumeReader.ReadChunkAsync"/>
    internal ValueTask<ObjectChunk> ReadChunkAsync(
        long offset,
        int length,
        CancellationToken cancellationToken = default
    ) => _reader.ReadChunkAsync(offset, length, cancellationToken);

    /// <inheritdoc cref="VolumeWriter.ModifyObjectAsync"/>
    internal ValueTask ModifyObjectAsync(
        long number,
        ObjectOperation steps,
        bool isHint = false,
        CancellationToken cancellationToken = default
    ) => _writer.ModifyObjectAsync(number, steps, isHint, cancellationToken);

    /// <inheritdoc cref="HolePuncher.TrimBeyondEndAsync"/>
    internal ValueTask TrimBeyondEndAsync(Action<long> onObject) => _holePuncher.TrimBeyondEndAsync(onObject);

    /// <inheritdoc cref="ObjectLayout.GetLengthInObject"/>
    internal int GetLengthInObject(long offset, long length) => _layout.GetLengthInObject(offset, length);

    internal long GetOffsetInObject(long offset) => _layout.GetOffsetInObject(offset);

    /// <inheritdoc cref="ObjectLayout.CountObjects"/>
    internal long CountObjects(long size) => _layout.CountObjects(size);

    /// <summary>Waits as long as the volume's QoS limits require.</summary>
    internal ValueTask ThrottleAsync(long bytes) =>
        _throttle.IsUnlimited ? ValueTask.CompletedTask : _throttle.WaitAsync(bytes);

    /// <summary>Returns the start time of an operation, for <see cref="RecordLoad"/>.</summary>
    internal long GetTimestamp() => _catalog.Time.GetTimestamp();

    /// <summary>Counts a completed operation in the load that the heartbeats report.</summary>
    internal void RecordLoad(bool isWrite, long bytes, long started) => Handle?.Load.Record(isWrite, bytes, started);

    private static long RoundDownToSector(long offset) => offset & -SectorBytes;

    /// <summary>Returns the epoch of the volume's last loss, with a current map and a record that is as new.</summary>
    private async Task<Epoch> GetLastLossEpochAsync(CancellationToken cancellationToken)
    {
        await _catalog.Client.RefreshAsync(cancellationToken).NoContext();

        // Most clusters have never lost data, and need no further request.
        if (!_catalog.Client.Map.Losses.Records.IsEmpty)
        {
            await _retryPolicy.RunAsync(() => RefreshAsync(cancellationToken)).WaitAsync(cancellationToken).NoContext();
        }

        return Record.LastLossEpoch;
    }

    /// <summary>Applies what the monitors have reported about the handle. Calls are not concurrent.</summary>
    private void OnHandleChanged()
    {
        OpenHandle handle = RequiredHandle;
        if (handle.Error is not null)
        {
            _exclusiveLock.MarkLost();
            return;
        }

        _metadata.UpdateRecord(handle);

        VolumeLimits limits = _mode.HasFlag(VolumeMode.Job) ? VolumeLimits.None : Info.Limits.Restrict(handle.Pace);
        _throttle.SetLimits(limits);

        _metadata.UpdateView(handle);
        _exclusiveLock.ClaimIfGranted();
    }

    private void ValidateWrite(long offset, long length)
    {
        ObjectDisposedException.ThrowIf(_isClosed != 0, this);
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        Handle?.ThrowIfInvalid();
        if (length > Size - offset)
        {
            throw new ArgumentOutOfRangeException(
                nameof(offset),
                $"the range of {length} bytes at offset {offset} extends beyond the end of volume {Info} ({Size} bytes)"
            );
        }

        if (IsReadOnly)
        {
            throw new VolumeException(ErrorCode.VolumeReadOnly, $"volume {Info} is open read-only");
        }
    }
}
