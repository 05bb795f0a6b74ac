using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Numerics;
using System.Runtime.InteropServices;
using Cairn.Common;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Recycles payload arrays, because touching fresh memory is expensive. Small arrays come from the shared .NET pool.
/// Arrays of 16 KiB and more are pinned, and their usable part starts on a page boundary. While the total size exceeds
/// a limit, idle arrays are released to the garbage collector. Arrays that stay idle for some time are decommitted.
/// Thread-safe.
/// </summary>
internal sealed class BufferPool
{
    public const int PageBytes = 4096;
    private const int MinAlignedBytes = 16 << 10;

    /// <summary>
    /// The extra space in each size class beyond its power of two. Object sizes are often a power of two, and a replica
    /// receives a few hundred bytes along with the object's data.
    /// </summary>
    private const int SlackBytes = 4096;
    private const int MinClassLog2 = 14;
    private const int ClassCount = 14; // 16 KiB, 32 KiB, ... 128 MiB.

    /// <summary>
    /// The amount of growth after which the owner is notified, because it is significant for a memory target.
    /// </summary>
    private const long GrowthBytes = 8 << 20;

    private readonly Lock _lock = new();
    private readonly SizeClass[] _classes = [.. Enumerable.Range(0, ClassCount).Select(static _ => new SizeClass())];
    private long _bytes;
    private long _decommitted;
    private long _lastNotifiedBytes;

    public static BufferPool Shared { get; } = new();

    /// <summary>The total array size above which idle arrays are discarded.</summary>
    public long MaxBytes { get; set; } = 128L << 20;

    /// <summary>
    /// Called on the renting thread when the pool's memory has grown significantly. It must not block.
    /// </summary>
    public Action? OnGrowth { get; set; }

    /// <summary>The memory used by all arrays, in use or idle, excluding decommitted ones.</summary>
    public long MemoryBytes
    {
        get
        {
            lock (_lock)
            {
                return _bytes - _decommitted;
            }
        }
    }

    public PooledBuffer Rent(int length, ClientReceiveBudget? share, int pendingBytes = 0)
    {
        if (length == 0 && share is null)
        {
            return PooledBuffer.Empty;
        }

        if (length < MinAlignedBytes)
        {
            // An empty buffer only tracks its share of the budget.
            return new PooledBuffer(length == 0 ? [] : ArrayPool<byte>.Shared.Rent(length), 0, length, share);
        }

        (byte[] large, int start) = RentArray(length);
        return new PooledBuffer(large, start, length, share, pendingBytes);
    }

    /// <returns>
    /// A pinned array and the offset of its usable part, which is at least one page longer than requested.
    /// </returns>
    public (byte[] Array, int Start) RentArray(int length)
    {
        int index = GetSizeClass(length);
        int size = (index < ClassCount ? GetSizeClassBytes(index) : length + SlackBytes) + PageBytes;
        byte[]? array = null;
        bool hasGrown = false;
        lock (_lock)
        {
            if (index >= ClassCount || !_classes[index].TryTakeIdle(out array))
            {
                if (index < ClassCount && _classes[index].Decommitted.TryPop(out array))
                {
                    _decommitted -= size;
                }
                else
                {
                    _bytes += size;
                }

                hasGrown = ShouldNotifyGrowth();
            }
        }

        if (array is null)
        {
            array = GC.AllocateUninitializedArray<byte>(size, pinned: true);
            if (size >= MemoryAdvisor.MinHugeBytes)
            {
                MemoryAdvisor.AdviseHugePages(array);
            }
        }

        if (hasGrown)
        {
            OnGrowth?.Invoke();
        }

        return (array, GetAlignedOffset(array));
    }

    /// <summary>Releases an array to the garbage collector and stops accounting for it.</summary>
    public void Untrack(byte[] array)
    {
        if (array.Length >= MinAlignedBytes + PageBytes)
        {
            lock (_lock)
            {
                _bytes -= array.Length;
            }
        }
    }

    public void Return(byte[] array) => Return(array, array.Length);

    /// <summary>
    /// Returns a partly written array. Poisoning the rest of it would commit memory that no budget covers.
    /// </summary>
    public void Return(byte[] array, int usedBytes)
    {
        if (array.Length < MinAlignedBytes + PageBytes)
        {
            BufferRelease.ReturnToSharedPool(array, usedBytes);
            return;
        }

        BufferRelease.OnReleased(array.AsSpan(0, usedBytes));
        int usable = array.Length - PageBytes;
        int index = GetSizeClass(usable);
        if (index >= ClassCount || usable != GetSizeClassBytes(index))
        {
            Untrack(array);
            MemoryAdvisor.Decommit(array); // The garbage collector may not run for a long time.
            return;
        }

        List<byte[]>? dropped = null;
        lock (_lock)
        {
            _classes[index].Idle.Push(array);
            while (_bytes > MaxBytes && EvictIdleArray(index) is { } other)
            {
                _bytes -= other.Length;
                (dropped ??= []).Add(other);
            }
        }

        dropped?.ForEach(MemoryAdvisor.Decommit);
    }

    /// <summary>Decommits the arrays that have not been used since the previous call.</summary>
    public void DecommitIdle()
    {
        foreach (SizeClass sizeClass in _classes)
        {
            byte[]? array;
            do
            {
                lock (_lock)
                {
                    array = sizeClass.TakeUnused();
                }

                if (array is not null)
                {
                    MemoryAdvisor.Decommit(array);
                    lock (_lock)
                    {
                        sizeClass.Decommitted.Push(array);
                        _decommitted += array.Length;
                    }
                }
            } while (array is not null);

            lock (_lock)
            {
                sizeClass.Unused = sizeClass.Idle.Count;
            }
        }

        lock (_lock)
        {
            _lastNotifiedBytes = Math.Min(_lastNotifiedBytes, _bytes - _decommitted);
        }
    }

    private bool ShouldNotifyGrowth()
    {
        if (_bytes - _decommitted < _lastNotifiedBytes + GrowthBytes)
        {
            return false;
        }

        _lastNotifiedBytes = _bytes - _decommitted;
        return true;
    }

    // Decommitted arrays are dropped first, then the others. Size classes that are no longer used must free space for
    // those in use.
    private byte[]? EvictIdleArray(int keptClass)
    {
        for (int index = ClassCount - 1; index >= 0; index--)
        {
            if (_classes[index].Decommitted.TryPop(out byte[]? empty))
            {
                _decommitted -= empty.Length;
                return empty;
            }
        }

        for (int index = ClassCount - 1; index >= 0; index--)
        {
            if (index != keptClass && _classes[index].TryTakeIdle(out byte[]? other))
            {
                return other;
            }
        }

        return _classes[keptClass].TryTakeIdle(out byte[]? own) ? own : null;
    }

    private static int GetSizeClass(int length) =>
        length - SlackBytes <= MinAlignedBytes
            ? 0
            : BitOperations.Log2((uint)(length - SlackBytes) - 1) + 1 - MinClassLog2;

    private static int GetSizeClassBytes(int index) => (1 << (MinClassLog2 + index)) + SlackBytes;

    private static unsafe int GetAlignedOffset(byte[] array)
    {
        // The array is pinned, so its address never changes.
        nuint address = (nuint)
            System.Runtime.CompilerServices.Unsafe.AsPointer(ref MemoryMarshal.GetArrayDataReference(array));
        return (int)(-(nint)address & (PageBytes - 1));
    }

    /// <summary>The idle arrays of one size class, guarded by the pool's lock.</summary>
    private sealed class SizeClass
    {
        public Stack<byte[]> Idle { get; } = [];

        /// <summary>Idle arrays that have been decommitted.</summary>
        public Stack<byte[]> Decommitted { get; } = [];

        /// <summary>The number of arrays that have been idle continuously since this was last reset.</summary>
        public int Unused { get; set; }

        public bool TryTakeIdle([NotNullWhen(true)] out byte[]? array)
        {
            bool found = Idle.TryPop(out array);
            Unused = Math.Min(Unused, Idle.Count);
            return found;
        }

        /// <summary>Removes an unused array, or returns null if none is left.</summary>
        public byte[]? TakeUnused()
        {
            if (Unused == 0)
            {
                return null;
            }

            Unused--;
            return Idle.Pop();
        }
    }
}
