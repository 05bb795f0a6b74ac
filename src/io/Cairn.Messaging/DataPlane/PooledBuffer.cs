using Cairn.Common;
using Cairn.Objects;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Received bytes in a pooled array, with a reference count. It starts with one reference. Each <see cref="Retain"/>
/// adds one, and each <see cref="Dispose"/> drops one. After the last, the array is reused.
/// </summary>
/// <remarks>
/// Buffers of 16 KiB and more start on a page boundary, so that a store can write them with O_DIRECT.
/// </remarks>
public sealed class PooledBuffer : IDisposable
{
    private readonly byte[] _array;
    private readonly int _start;
    private ClientReceiveBudget? _share;
    private ChecksummedMemory? _checksummed;
    private long _reservedBytes;

    /// <summary>The number of reserved bytes that have not arrived yet.</summary>
    private int _pendingBytes;
    private int _references = 1;

    internal PooledBuffer(byte[] array, int start, int length, ClientReceiveBudget? share, int pendingBytes = 0)
    {
        _array = array;
        _start = start;
        Length = length;
        _share = share;
        _reservedBytes = length;
        _pendingBytes = pendingBytes;
    }

    /// <summary>The empty buffer. Retaining or disposing it has no effect.</summary>
    public static PooledBuffer Empty { get; } = new([], start: 0, length: 0, share: null);

    /// <summary>
    /// The total size of this process's large buffers, in use or idle, above which idle buffers are discarded.
    /// </summary>
    public static long MaxPooledBytes
    {
        get => BufferPool.Shared.MaxBytes;
        set => BufferPool.Shared.MaxBytes = value;
    }

    /// <summary>Called when this process's large buffers have grown by several MiB. It must not block.</summary>
    public static Action? OnGrowth
    {
        get => BufferPool.Shared.OnGrowth;
        set => BufferPool.Shared.OnGrowth = value;
    }

    public int Length { get; }

    public ReadOnlyMemory<byte> Memory => _checksummed?.Memory ?? new ReadOnlyMemory<byte>(_array, _start, Length);

    internal Memory<byte> Writable => new(_array, _start, Length);

    /// <summary>Whether the buffer has an array to return or a share of a budget to release.</summary>
    private bool IsReferenceCounted => _array.Length > 0 || _share is not null;

    /// <summary>Decommits the large buffers that have not been used since the previous call.</summary>
    public static void DecommitIdle() => BufferPool.Shared.DecommitIdle();

    /// <summary>Rents a buffer with undefined contents, for the caller to fill.</summary>
    public static PooledBuffer Rent(int length, out Memory<byte> memory)
    {
        PooledBuffer buffer = BufferPool.Shared.Rent(length, share: null);
        memory = buffer.Writable;
        return buffer;
    }

    /// <summary>Copies the bytes into a new buffer once the budget allows it.</summary>
    public static async ValueTask<PooledBuffer> CopyAsync(
        ReadOnlyMemory<byte> bytes,
        ClientReceiveBudget share,
        CancellationToken cancellationToken
    )
    {
        await share.AcquireAsync(bytes.Length, pendingBytes: 0, cancellationToken).ConfigureAwait(false);
        PooledBuffer copy = BufferPool.Shared.Rent(bytes.Length, share);
        bytes.CopyTo(copy.Writable);
        return copy;
    }

    /// <summary>Attaches block checksums to the buffer's memory.</summary>
    internal void SetChecksums(uint[] checksums) =>
        _checksummed = new ChecksummedMemory(_array, _start, Length, checksums);

    /// <summary>Records that more bytes have arrived. From now on, they count against other clients' budget.</summary>
    internal void RecordReceived(int bytes)
    {
        if (bytes > 0)
        {
            _pendingBytes -= bytes;
            _share?.Adjust(bytes: 0, pendingBytes: -bytes);
        }
    }

    /// <summary>Reserves budget for a reply of this size, replacing the previous estimate.</summary>
    public void ReserveForReply(long bytes)
    {
        long reservedBytes = Length + bytes;
        if (_share is not null && reservedBytes != _reservedBytes)
        {
            _share.Adjust(reservedBytes - _reservedBytes);
            _reservedBytes = reservedBytes;
        }
    }

    /// <summary>
    /// Releases the buffer's reservation early, because another limit now covers it. The caller must be its only owner.
    /// </summary>
    public void ReleaseReservation()
    {
        _share?.Release(_reservedBytes, _pendingBytes);
        _share = null;
    }

    /// <summary>Adds a reference for an additional owner, which must dispose it.</summary>
    public PooledBuffer Retain()
    {
        if (IsReferenceCounted)
        {
            int references = Interlocked.Increment(ref _references);
            Invariant.Require(references > 1, "a buffer was retained after its last owner disposed it");
        }

        return this;
    }

    public void Dispose()
    {
        if (!IsReferenceCounted)
        {
            return;
        }

        int references = Interlocked.Decrement(ref _references);
        Invariant.Require(references >= 0, "a buffer was disposed more times than it was retained");
        if (references == 0)
        {
            int receivedBytes = Length - _pendingBytes;
            BufferPool.Shared.Return(_array, usedBytes: _start + receivedBytes);
            _share?.Release(_reservedBytes, _pendingBytes);
        }
    }
}
