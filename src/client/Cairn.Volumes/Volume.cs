using Cairn.Client;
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
public sealed partial class Volume : IAsyncDisposable
{
    private readonly ExclusiveLock _exclusiveLock;
    private readonly RetryPolicy _retryPolicy;
    private readonly VolumeThrottle _volumeThrottle;
    private readonly int _shift;
    private VolumeInfo _info;
    private int _isClosed;

    /// <summary>
    /// The volume's metadata. A resize or rename by another process is reflected within a few seconds.
    /// </summary>
    public VolumeInfo Info => Volatile.Read(ref _info);

    /// <summary>Gets the size in bytes.</summary>
    public long Size => Info.Size;

    /// <summary>Whether the volume was opened read-only.</summary>
    public bool IsReadOnly => !_mode.HasFlag(VolumeMode.Write);

    /// <summary>
    /// Whether other processes may write to the volume concurrently. See <see cref="VolumePool.OpenSharedAsync"/>.
    /// </summary>
    public bool IsShared => _mode.HasFlag(VolumeMode.Shared);

    /// <summary>
    /// Whether clients that used the volume through this process may reconnect and continue writing. The process that
    /// serves them then must be able to detect whether others have written in between.
    /// </summary>
    internal bool ClientsMayReconnect { get; set; }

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
        destination = destination[..(int)Math.Clamp(Size - offset, 0, destination.Length)];
        return destination.IsEmpty
            ? ValueTask.FromResult(0)
            : WithCancellation(ReadCoreAsync(offset, destination), cancellationToken);
    }

    /// <summary>Writes data and returns when it is durable.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The write extends beyond the end of the volume.</exception>
    /// <exception cref="VolumeLockException">Another process has taken over the volume.</exception>
    public ValueTask WriteAsync(long offset, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default)
    {
        ValidateWrite(offset, data.Length);
        cancellationToken.ThrowIfCancellationRequested();
        return data.IsEmpty
            ? ValueTask.CompletedTask
            : WithCancellation(WriteCoreAsync(offset, data), cancellationToken);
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
        long start = (offset + SectorBytes - 1) & -SectorBytes;
        long end = offset + length == Size ? Size : (offset + length) & -SectorBytes;
        return start >= end
            ? ValueTask.CompletedTask
            : WithCancellation(PunchHoleAsync(start, end - start, isHint: true), cancellationToken);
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
        return length == 0
            ? ValueTask.CompletedTask
            : WithCancellation(
                allocate ? ZeroWriter.WriteAsync(this, offset, length) : PunchHoleAsync(offset, length),
                cancellationToken
            );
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
    /// only on the amount of change. Concurrent writes may or may not be reflected.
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
    ) =>
        since is { } id
            ? BlockExtents.ListAsync(offset, length, Size, (from, to) =>
                Changes.GetChangedExtentsAsync(id, from, to, cancellationToken)
            )
            : MapAsync(offset, length, cancellationToken).Where(static e => e.IsData);

    /// <summary>Acquires the exclusive lock now instead of at the first write.</summary>
    /// <inheritdoc cref="ExclusiveLock.AcquireAsync(Func{NamespaceLock, string})"/>
    internal Task AcquireLockAsync(Func<NamespaceLock, string?>? getRefusalReason = null) =>
        _exclusiveLock.AcquireAsync(getRefusalReason);

    /// <summary>
    /// Opens a seekable stream at the start of the volume. It cannot grow, and closing it leaves the volume open.
    /// </summary>
    public Stream OpenStream() => new VolumeStream(this);

    /// <summary>Waits for in-flight writes and releases the exclusive lock.</summary>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isClosed, 1) != 0)
        {
            return;
        }

        _retryPolicy.Cancel();
        await Sequencer.WhenIdleAsync().NoContext();
        if (Handle is { } handle)
        {
            // After a takeover or a refusal, a client that reconnects cannot write, so it is not worth waiting for.
            bool staysOpen =
                ClientsMayReconnect && (handle.Error is not null || !(Lost.IsCompleted || _exclusiveLock.WasRefused));
            await Task.WhenAll(_exclusiveLock.ReleaseAsync(ClientsMayReconnect), handle.CloseAsync(staysOpen))
                .NoContext();
        }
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
