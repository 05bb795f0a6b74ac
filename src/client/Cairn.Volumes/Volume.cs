using Cairn.Client;
using Cairn.Maps.Namespaces;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Extents;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes;

/// <summary>
/// A disk of any size out of a pool, read and written at any offset and length as a file. Thread-safe: many operations may be under way at
/// once.
/// </summary>
/// <remarks>
/// A write that returned is on stable media on all acting OSDs: there is no cache to be flushed. Full pools, full quotas and outages are
/// no errors: operations wait, and
/// <see cref="WaitsFor"/> says for what. Writes that touch the same bytes are applied in the order of the calls. The first write takes the
/// volume: from
/// then on no other process can write it, until one takes it over in the same way. Buffers are lent until the call's task completes;
/// cancelling ends the wait, not
/// the operation, so leave them alone for good then.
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

    /// <summary>What is known of it. Who resizes or renames it elsewhere is heard within a second or two.</summary>
    public VolumeInfo Info => Volatile.Read(ref _info);

    /// <summary>Its bytes.</summary>
    public long Size => Info.Size;

    /// <summary>Opened only to read.</summary>
    public bool IsReadOnly { get; }

    /// <summary>Others may write it beside this process: see <see cref="VolumePool.OpenSharedAsync"/>.</summary>
    public bool IsShared { get; }

    /// <summary>Those who had the volume from this process may look for it here again, and write on: who serves them then is to learn
    /// whether others have written since.</summary>
    internal bool UsersMayReturn { get; set; }

    /// <summary>A sentence on what operations wait for, such as space in the pool; null: nothing.</summary>
    public string? WaitsFor => _patience.Reason;

    /// <summary>Completes when another process has taken the volume over. Nothing that is written here is applied from then on: writes
    /// fail with <see cref="VolumeTakenException"/>.</summary>
    public Task Lost => _hold.Lost;

    /// <summary>Null: it has none, or none any more.</summary>
    internal ParentLayer? Parent { get; init; }

    /// <summary>What it showed of its parent at a snapshot; null: it never had one, or nothing needs it any more.</summary>
    internal Func<long, CancellationToken, Task<ParentLayer?>>? ParentAt { get; init; }

    /// <summary>Makes it independent of its parent while it is in use; null: nobody does.</summary>
    internal Independence? Independence { get; init; }

    internal CloneLayer CloneLayer { get; }

    internal ExtentMap Extents { get; }

    internal ChangeMap Changes { get; }

    /// <summary>Reads into the caller's memory.</summary>
    /// <returns>Bytes read: fewer than asked, or none, where the volume ends.</returns>
    public ValueTask<int> ReadAsync(long offset, Memory<byte> destination, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        cancellationToken.ThrowIfCancellationRequested();
        destination = destination[..(int)Math.Clamp(Size - offset, 0, destination.Length)];
        return destination.IsEmpty ? ValueTask.FromResult(0) : Cancellable(ReadCoreAsync(offset, destination), cancellationToken);
    }

    /// <summary>Writes; returns when the data is on stable media.</summary>
    /// <exception cref="ArgumentOutOfRangeException">It reaches past the volume's end.</exception>
    /// <exception cref="VolumeTakenException">Another process has taken the volume over.</exception>
    public ValueTask WriteAsync(long offset, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default)
    {
        CheckChange(offset, data.Length);
        cancellationToken.ThrowIfCancellationRequested();
        return data.IsEmpty ? ValueTask.CompletedTask : Cancellable(WriteCoreAsync(offset, data), cancellationToken);
    }

    /// <summary>Does nothing: what was written is durable. For programs that expect a disk to have it.</summary>
    public ValueTask FlushAsync(CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_isClosed != 0, this);
        return cancellationToken.IsCancellationRequested ? ValueTask.FromCanceled(cancellationToken) : ValueTask.CompletedTask;
    }

    /// <summary>
    /// Says that nobody needs these bytes any more: the space they take is given back. They read as zeroes, but for less than 4 KiB at each
    /// end, and in a full pool.
    /// </summary>
    /// <inheritdoc cref="WriteAsync" path="/exception"/>
    public ValueTask DiscardAsync(long offset, long length, CancellationToken cancellationToken = default)
    {
        CheckChange(offset, length);
        cancellationToken.ThrowIfCancellationRequested();
        // The store gives back whole blocks only: to zero less would take space.
        long start = (offset + SectorBytes - 1) & -SectorBytes;
        long end = offset + length == Size ? Size : (offset + length) & -SectorBytes;
        return start >= end ? ValueTask.CompletedTask : Cancellable(ClearCoreAsync(start, end - start, isAdvice: true), cancellationToken);
    }

    /// <summary>Has these bytes read as zeroes, for next to nothing.</summary>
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
    /// Which parts of a range hold data, in order and without gaps. Neighbours differ. What is written meanwhile is seen or not.
    /// </summary>
    public IAsyncEnumerable<VolumeExtent> MapAsync(
        long offset, long length, CancellationToken cancellationToken = default) =>
        Extents.MapAsync(offset, length, cancellationToken);

    /// <summary>
    /// Which parts of a range may differ from what they were at an earlier snapshot, exact to 4 KiB, in order and with gaps. It reads no
    /// data, and
    /// costs as much as there is of changes. As the volume is now, it sees what is written meanwhile or not.
    /// </summary>
    /// <param name="since">The snapshot's number: see <see cref="VolumeSnapshot.Id"/>. Null: all that the volume holds.</param>
    /// <param name="offset">Where to begin.</param>
    /// <param name="length">How far to go.</param>
    /// <param name="cancellationToken">Ends it.</param>
    /// <returns>Neighbours of the same kind are one. What is not data is zero now, and may have been data then.</returns>
    /// <exception cref="SnapshotNotFoundException">There is no such snapshot any more.</exception>
    public IAsyncEnumerable<VolumeExtent> MapChangesAsync(
        long? since, long offset, long length, CancellationToken cancellationToken = default) =>
        Changes.MapChangesAsync(since, offset, length, cancellationToken);

    /// <summary>Takes the volume now, as else the first write does.</summary>
    /// <param name="objection">See <see cref="IVolumeWriters.TakeAsync"/>.</param>
    /// <exception cref="VolumeTakenException">It was taken from this process before, or something speaks against taking it.</exception>
    internal Task TakeAsync(Func<NamespaceState, string?>? objection = null) => _hold.TakeAsync(objection);

    /// <summary>The volume as a stream that can seek, from its first byte on. It does not grow, and closing it leaves the volume
    /// open.</summary>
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

    /// <summary>It is another's from now on.</summary>
    internal void Lose() => _hold.Lose();

    /// <summary>What somebody else changed.</summary>
    internal void Update(VolumeInfo info)
    {
        Volatile.Write(ref _info, info);
        _throttle.Set(info.Limits);
    }

    /// <summary>To be called when all writes have ended.</summary>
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
            throw new VolumeException($"volume {Info} was opened only to read");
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
