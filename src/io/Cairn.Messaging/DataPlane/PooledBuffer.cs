using Cairn.Common;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Received bytes in a pooled array, with a reference count. It starts with one reference. Each <see cref="Retain"/> adds one, and each
/// <see cref="Dispose"/> drops one. After the last, the array is reused.
/// </summary>
/// <remarks>From 16 KiB on the bytes begin at a page boundary, so that a store can write them with O_DIRECT.</remarks>
public sealed class PooledBuffer : IDisposable
{
    private readonly byte[] _array;
    private readonly int _start;
    private readonly ReceiveShare? _share;
    private SummedMemory? _summed;
    private long _part;

    /// <summary>How many bytes of its share of the budget have not arrived yet.</summary>
    private int _awaited;
    private int _references = 1;

    internal PooledBuffer(byte[] array, int start, int length, ReceiveShare? share, int awaited = 0)
    {
        _array = array;
        _start = start;
        Length = length;
        _share = share;
        _part = length;
        _awaited = awaited;
    }

    /// <summary>No bytes; retaining and disposing it does nothing.</summary>
    public static PooledBuffer Empty { get; } = new([], 0, 0, null);

    /// <summary>When this process's large buffers, used and idle, take more than this, idle ones are not kept.</summary>
    public static long PooledBytesMax
    {
        get => BufferPool.Shared.BytesMax;
        set => BufferPool.Shared.BytesMax = value;
    }

    /// <summary>Called when this process's large buffers have grown by some MiB. It must not wait.</summary>
    public static Action? Grew
    {
        get => BufferPool.Shared.Grew;
        set => BufferPool.Shared.Grew = value;
    }

    public int Length { get; }

    public ReadOnlyMemory<byte> Memory => _summed?.Memory ?? new ReadOnlyMemory<byte>(_array, _start, Length);

    /// <summary>Gives the machine the memory of the large buffers that nobody used since the last call.</summary>
    public static void GiveBackIdle() => BufferPool.Shared.GiveBackIdle();

    internal Memory<byte> Writable => new(_array, _start, Length);

    /// <summary>A copy of these bytes, once the budget has room for it.</summary>
    public static async ValueTask<PooledBuffer> CopyAsync(
        ReadOnlyMemory<byte> bytes, ReceiveShare share, CancellationToken cancellationToken)
    {
        await share.AcquireAsync(bytes.Length, awaited: 0, cancellationToken).ConfigureAwait(false);
        PooledBuffer copy = BufferPool.Shared.Rent(bytes.Length, share);
        bytes.CopyTo(copy.Writable);
        return copy;
    }

    /// <summary>Attaches the checksums of its blocks to its memory.</summary>
    internal void KnowSums(uint[] sums) => _summed = new SummedMemory(_array, _start, Length, sums);

    /// <summary>Notes that more of its bytes have arrived. From now on they take room that others could have.</summary>
    internal void Arrived(int bytes)
    {
        if (_share is not null && bytes > 0)
        {
            _awaited -= bytes;
            _share.Correct(0, -bytes);
        }
    }

    /// <summary>
    /// Reserves room for an answer of this size in a request's share of the budget, in place of the previous estimate.
    /// </summary>
    public void ReckonWithAnswer(long bytes)
    {
        long part = Length + bytes;
        if (_share is not null && part != _part)
        {
            _share.Correct(part - _part);
            _part = part;
        }
    }

    /// <summary>Adds a reference, for one more owner that will dispose it.</summary>
    public PooledBuffer Retain()
    {
        if (_array.Length > 0 || _share is not null)
        {
            int references = Interlocked.Increment(ref _references);
            Invariant.Require(references > 1, "a buffer was retained after its last owner disposed it");
        }

        return this;
    }

    /// <summary>
    /// Leaves the array to the garbage collector, and stops counting it. This is for when nobody can tell how long the bytes are needed.
    /// </summary>
    public void Abandon()
    {
        BufferPool.Shared.Forget(_array);
        _share?.Release(_part, _awaited);
    }

    public void Dispose()
    {
        if (_array.Length == 0 && _share is null)
        {
            return;
        }

        int references = Interlocked.Decrement(ref _references);
        Invariant.Require(references >= 0, "a buffer was disposed more often than retained");
        if (references == 0)
        {
            BufferPool.Shared.Return(_array);
            _share?.Release(_part, _awaited);
        }
    }
}
