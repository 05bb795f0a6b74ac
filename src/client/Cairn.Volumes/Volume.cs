using Cairn.Client;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Extents;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes;

/// <summary>
/// A volume is a disk of any size in a pool. It is read and written at any offset and length, like a file. It is thread-safe, and many
/// operations may be under way at once.
/// </summary>
/// <remarks>
/// A write that has returned is on stable media on all acting OSDs, so there is no cache to flush. Full pools, full quotas and outages are
/// not errors. Operations wait for them to end, and <see cref="WaitsFor"/> says why. Writes that touch the same bytes are applied in the
/// order of the calls. The first write takes the volume. From then on no other process can write it, until one takes it over in the same
/// way. Buffers are lent until the call's task completes. Cancelling ends the wait but not the operation, so never use the buffers again
/// after it.
/// </remarks>
public sealed partial class Volume : IAsyncDisposable
{
    private readonly PoolContext _data;
    private readonly Action<Volume> _closed;
    private readonly VolumeHold _hold;
    private readonly Patience _patience;
    private readonly Throttle _throttle;
    private readonly WriteOrder _order = new();
    private readonly int _shift;
    private VolumeInfo _info;
    private int _isClosed;

    internal Volume(
        VolumeInfo info,
        PoolContext data,
        IVolumeWriters writers,
        TimeProvider time,
        bool isReadOnly,
        Action<Volume> closed,
        bool isShared = false)
    {
        _info = info;
        _data = data;
        _closed = closed;
        _shift = int.Log2(info.ObjectSize);
        _patience = new Patience(time);
        _hold = new VolumeHold(writers, () => CountObjects(Info.Reach), _patience, isShared);
        _throttle = new Throttle(time);
        _throttle.Set(info.Limits);
        IsReadOnly = isReadOnly;
        IsShared = isShared;
        CloneLayer = new CloneLayer(this, data, _hold);
        Extents = new ExtentMap(this, data, _hold);
        Changes = new ChangeMap(this, data, _hold);
    }

    /// <summary>Describes the volume. A resize or rename by another process shows here within a second or two.</summary>
    public VolumeInfo Info => Volatile.Read(ref _info);

    /// <summary>Gets the size in bytes.</summary>
    public long Size => Info.Size;

    /// <summary>Says whether the volume was opened only to read.</summary>
    public bool IsReadOnly { get; }

    /// <summary>Says whether other processes may write the volume too. See <see cref="VolumePool.OpenSharedAsync"/>.</summary>
    public bool IsShared { get; }

    /// <summary>
    /// Says that clients who used the volume through this process may come back and write on. The process that serves them then must learn
    /// whether others have written in between.
    /// </summary>
    internal bool UsersMayReturn { get; set; }

    /// <summary>Says in a sentence what operations wait for, such as space in the pool. It is null if they do not wait.</summary>
    public string? WaitsFor => _patience.Reason;

    /// <summary>Completes when another process has taken the volume over. Nothing that is written here is applied from then on: writes
    /// fail with <see cref="VolumeTakenException"/>.</summary>
    public Task Lost => _hold.Lost;

    /// <summary>Gets the parent's data as this clone sees it. It is null if the volume is not a clone, or no longer is.</summary>
    internal ParentLayer? Parent { get; init; }

    /// <summary>
    /// Opens what showed of the parent at a snapshot. It is null if there never was a parent, or nothing needs it any more.
    /// </summary>
    internal Func<long, CancellationToken, Task<ParentLayer?>>? ParentAt { get; init; }

    /// <summary>Makes a clone independent of its parent while it is in use. It is null if that is not to be done.</summary>
    internal Independence? Independence { get; init; }

    internal CloneLayer CloneLayer { get; }

    internal ExtentMap Extents { get; }

    internal ChangeMap Changes { get; }

    /// <summary>Reads into the caller's memory.</summary>
    /// <returns>The number of bytes read. Where the volume ends, that is fewer than were asked for, or none.</returns>
    public ValueTask<int> ReadAsync(long offset, Memory<byte> destination, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        cancellationToken.ThrowIfCancellationRequested();
        destination = destination[..(int)Math.Clamp(Size - offset, 0, destination.Length)];
        return destination.IsEmpty ? ValueTask.FromResult(0) : Cancellable(ReadCoreAsync(offset, destination), cancellationToken);
    }

    /// <summary>Writes data, and returns when it is on stable media.</summary>
    /// <exception cref="ArgumentOutOfRangeException">The write reaches past the volume's end.</exception>
    /// <exception cref="VolumeTakenException">Another process has taken the volume over.</exception>
    public ValueTask WriteAsync(long offset, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default)
    {
        CheckChange(offset, data.Length);
        cancellationToken.ThrowIfCancellationRequested();
        return data.IsEmpty ? ValueTask.CompletedTask : Cancellable(WriteCoreAsync(offset, data), cancellationToken);
    }

    /// <summary>Does nothing, because every write is already durable. It exists for programs that expect a disk to have it.</summary>
    public ValueTask FlushAsync(CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_isClosed != 0, this);
        return cancellationToken.IsCancellationRequested ? ValueTask.FromCanceled(cancellationToken) : ValueTask.CompletedTask;
    }

    /// <summary>
    /// Gives back the space of bytes that nobody needs any more. They read as zeroes afterwards. Less than 4 KiB at each end may keep their
    /// data, and so may any of the bytes in a full pool.
    /// </summary>
    /// <inheritdoc cref="WriteAsync" path="/exception"/>
    public ValueTask DiscardAsync(long offset, long length, CancellationToken cancellationToken = default)
    {
        CheckChange(offset, length);
        cancellationToken.ThrowIfCancellationRequested();
        // The store frees only whole blocks. Zeroing a part of one would take space.
        long start = (offset + SectorBytes - 1) & -SectorBytes;
        long end = offset + length == Size ? Size : (offset + length) & -SectorBytes;
        return start >= end ? ValueTask.CompletedTask : Cancellable(ClearCoreAsync(start, end - start, isAdvice: true), cancellationToken);
    }

    /// <summary>Makes these bytes read as zeroes, at almost no cost.</summary>
    /// <param name="allocate">Zeroes are to be stored there like data, at the cost of writing them.</param>
    /// <inheritdoc cref="WriteAsync" path="/exception"/>
    public ValueTask WriteZeroesAsync(long offset, long length, bool allocate = false, CancellationToken cancellationToken = default)
    {
        CheckChange(offset, length);
        cancellationToken.ThrowIfCancellationRequested();
        return length == 0 ? ValueTask.CompletedTask
            : Cancellable(allocate ? WriteStoredZeroesAsync(offset, length) : ClearCoreAsync(offset, length), cancellationToken);
    }

    /// <summary>
    /// Lists which parts of a range hold data, in order and without gaps. Neighbouring parts are never of the same kind. Writes that happen
    /// meanwhile may or may not be seen.
    /// </summary>
    public IAsyncEnumerable<VolumeExtent> MapAsync(
        long offset, long length, CancellationToken cancellationToken = default) =>
        Extents.MapAsync(offset, length, cancellationToken);

    /// <summary>
    /// Lists the parts of a range that may have changed since a snapshot, in order and exact to 4 KiB. It reads no data, and its cost grows
    /// only with the changes. Writes that happen meanwhile may or may not be seen.
    /// </summary>
    /// <param name="since">The snapshot's number (<see cref="VolumeSnapshot.Id"/>). Null lists all data that the volume holds.</param>
    /// <param name="offset">Where to begin.</param>
    /// <param name="length">How far to go.</param>
    /// <param name="cancellationToken">Ends it.</param>
    /// <returns>
    /// The changed parts. Neighbours of the same kind are joined. A part that is not data is zero now, and may have been data then.
    /// </returns>
    /// <exception cref="SnapshotNotFoundException">There is no such snapshot any more.</exception>
    public IAsyncEnumerable<VolumeExtent> MapChangesAsync(
        long? since, long offset, long length, CancellationToken cancellationToken = default) =>
        Changes.MapChangesAsync(since, offset, length, cancellationToken);

    /// <summary>Takes the volume now, instead of at the first write.</summary>
    /// <param name="objection">See <see cref="IVolumeWriters.TakeAsync"/>.</param>
    /// <exception cref="VolumeTakenException">It was taken from this process before, or something speaks against taking it.</exception>
    internal Task TakeAsync(Func<NamespaceState, string?>? objection = null) => _hold.TakeAsync(objection);

    /// <summary>Opens a seekable stream at the volume's first byte. The stream does not grow. Closing it leaves the volume open.</summary>
    public Stream OpenStream() => new VolumeStream(this);

    /// <summary>Waits for the writes under way, and lets others write the volume.</summary>
    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isClosed, 1) != 0)
        {
            return;
        }

        _patience.End();
        await _order.WhenIdleAsync().ConfigureAwait(false);
        await EndClonesAsync().ConfigureAwait(false);
        await _hold.ReleaseAsync(UsersMayReturn).ConfigureAwait(false);
        _closed(this);
    }

    /// <summary>Notes that another process has taken the volume.</summary>
    internal void Lose() => _hold.Lose();

    /// <summary>Applies what another process has changed, such as the size or the limits.</summary>
    internal void Update(VolumeInfo info)
    {
        Volatile.Write(ref _info, info);
        _throttle.Set(info.Limits);
    }

    /// <summary>Ends the background copying and closes the parent. All writes must have ended before.</summary>
    private async ValueTask EndClonesAsync()
    {
        await (Independence?.EndAsync() ?? Task.CompletedTask).ConfigureAwait(false);
        await (Parent?.DisposeAsync() ?? ValueTask.CompletedTask).ConfigureAwait(false);
    }

    private void CheckChange(long offset, long length)
    {
        ObjectDisposedException.ThrowIf(_isClosed != 0, this);
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        ArgumentOutOfRangeException.ThrowIfNegative(length);
        if (length > Size - offset)
        {
            throw new ArgumentOutOfRangeException(
                nameof(offset), $"{length} bytes at {offset} reach past the end of {Info}, which has {Size}");
        }

        if (IsReadOnly)
        {
            throw new VolumeException(ErrorCode.VolumeReadOnly, $"volume {Info} was opened only to read");
        }
    }

    private static ValueTask Cancellable(ValueTask operation, CancellationToken cancellationToken) =>
        cancellationToken.CanBeCanceled && !operation.IsCompleted
            ? new ValueTask(operation.AsTask().WaitAsync(cancellationToken))
            : operation;

    private static ValueTask<int> Cancellable(ValueTask<int> operation, CancellationToken cancellationToken) =>
        cancellationToken.CanBeCanceled && !operation.IsCompleted
            ? new ValueTask<int>(operation.AsTask().WaitAsync(cancellationToken))
            : operation;
}
