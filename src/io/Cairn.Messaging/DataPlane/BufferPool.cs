using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Numerics;
using System.Runtime.CompilerServices;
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

    /// <summary>An array of at least this length is pinned. A shorter one belongs to the shared .NET pool.</summary>
    private const int MinPinnedArrayBytes = MinAlignedBytes + PageBytes;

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

    /// <summary>The size of all large arrays: rented, idle and decommitted.</summary>
    private long _totalBytes;
    private long _decommittedBytes;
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
                return _totalBytes - _decommittedBytes;
            }
        }
    }

    /// <summary>
    /// Rents a buffer. When it is disposed, it releases the budget that the caller has reserved in
    /// <paramref name="share"/>.
    /// </summary>
    public PooledBuffer Rent(int length, ClientReceiveBudget? share, int pendingBytes = 0)
    {
        if (length == 0 && share is null)
        {
            return PooledBuffer.Empty;
        }

        if (length < MinAlignedBytes)
        {
            // An empty buffer only tracks its share of the budget.
            byte[] small = length == 0 ? [] : ArrayPool<byte>.Shared.Rent(length);
            return new PooledBuffer(small, start: 0, length, share);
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
        int usableBytes = index < ClassCount ? GetSizeClassBytes(index) : length + SlackBytes;
        int arrayBytes = usableBytes + PageBytes;

        byte[]? array = TakeFromPool(index, arrayBytes, out bool hasGrown);
        array ??= AllocatePinned(arrayBytes);
        if (hasGrown)
        {
            OnGrowth?.Invoke();
        }

        return (array, GetAlignedOffset(array));
    }

    /// <summary>Releases an array to the garbage collector and stops accounting for it.</summary>
    public void Untrack(byte[] array)
    {
        if (array.Length >= MinPinnedArrayBytes)
        {
            lock (_lock)
            {
                _totalBytes -= array.Length;
            }
        }
    }

    public void Return(byte[] array) => Return(array, array.Length);

    /// <summary>Returns an array to the pool, which keeps it for reuse if there is room.</summary>
    public void Return(byte[] array, int usedBytes)
    {
        // Small arrays were rented from the shared .NET pool.
        if (array.Length < MinPinnedArrayBytes)
        {
            BufferRelease.ReturnToSharedPool(array, usedBytes);
            return;
        }

        // As a debugging aid, this may overwrite the used part. Touching the rest would commit memory that no budget
        // covers.
        BufferRelease.OnReleased(array.AsSpan(0, usedBytes));

        // The pool keeps arrays of fixed sizes (size classes) only. Each array has one extra page for alignment.
        int usableBytes = array.Length - PageBytes;
        int index = GetSizeClass(usableBytes);
        bool isReusable = index < ClassCount && usableBytes == GetSizeClassBytes(index);
        if (!isReusable)
        {
            // The array is left to the garbage collector, so it no longer counts toward the pool's total size.
            Untrack(array);
            MemoryAdvisor.Decommit(array); // The garbage collector may not run for a long time.
            return;
        }

        AddToPool(array, index);
    }

    /// <summary>Adds an idle array to its size class, and evicts arrays if the pool exceeds its limit.</summary>
    private void AddToPool(byte[] array, int classIndex)
    {
        List<byte[]>? evicted;
        lock (_lock)
        {
            _classes[classIndex].Idle.Push(array);
            evicted = EvictToLimit(keptClass: classIndex);
        }

        if (evicted is null)
        {
            return;
        }

        // Decommitting is a system call, so it is done outside the lock.
        foreach (byte[] evictedArray in evicted)
        {
            MemoryAdvisor.Decommit(evictedArray);
        }
    }

    /// <summary>Decommits the arrays that have not been used since the previous call.</summary>
    public void DecommitIdle()
    {
        foreach (SizeClass sizeClass in _classes)
        {
            DecommitUnusedArrays(sizeClass);
            lock (_lock)
            {
                sizeClass.Unused = sizeClass.Idle.Count;
            }
        }

        lock (_lock)
        {
            _lastNotifiedBytes = Math.Min(_lastNotifiedBytes, _totalBytes - _decommittedBytes);
        }
    }

    /// <summary>
    /// Takes an idle array, or else a decommitted one (whose pages were returned to the kernel), and accounts for any
    /// memory that this adds.
    /// </summary>
    /// <param name="index">The size class. The pool keeps no arrays beyond the largest class.</param>
    /// <param name="arrayBytes">The length of the array.</param>
    /// <param name="hasGrown">Whether the caller must call <see cref="OnGrowth"/>.</param>
    /// <returns>The array, or null if the caller must allocate one, which has already been accounted for.</returns>
    private byte[]? TakeFromPool(int index, int arrayBytes, out bool hasGrown)
    {
        SizeClass? sizeClass = index < ClassCount ? _classes[index] : null;
        lock (_lock)
        {
            // An idle array still has its memory, so reusing it does not grow the pool.
            if (sizeClass is not null && sizeClass.TryTakeIdle(out byte[]? idle))
            {
                hasGrown = false;
                return idle;
            }

            byte[]? decommitted = TakeDecommittedOrReserve(sizeClass, arrayBytes);
            hasGrown = TryClaimGrowthNotification();
            return decommitted;
        }
    }

    /// <summary>
    /// Takes a decommitted array, which gets its memory back when it is written to. If there is none, it accounts for
    /// the array that the caller will allocate, and returns null. The lock must be held.
    /// </summary>
    private byte[]? TakeDecommittedOrReserve(SizeClass? sizeClass, int arrayBytes)
    {
        if (sizeClass is not null && sizeClass.Decommitted.TryPop(out byte[]? decommitted))
        {
            _decommittedBytes -= arrayBytes;
            return decommitted;
        }

        _totalBytes += arrayBytes;
        return null;
    }

    private static byte[] AllocatePinned(int arrayBytes)
    {
        byte[] array = GC.AllocateUninitializedArray<byte>(arrayBytes, pinned: true);
        if (arrayBytes >= MemoryAdvisor.MinHugeBytes)
        {
            MemoryAdvisor.AdviseHugePages(array);
        }

        return array;
    }

    /// <summary>Decommits a class's unused arrays one by one. The lock is not held during the system calls.</summary>
    private void DecommitUnusedArrays(SizeClass sizeClass)
    {
        while (true)
        {
            byte[]? array;
            lock (_lock)
            {
                array = sizeClass.TakeUnused();
            }

            if (array is null)
            {
                return;
            }

            MemoryAdvisor.Decommit(array);
            lock (_lock)
            {
                sizeClass.Decommitted.Push(array);
                _decommittedBytes += array.Length;
            }
        }
    }

    /// <summary>
    /// Returns true if the pool has grown enough since the last notification, in which case the caller must notify the
    /// owner. The lock must be held.
    /// </summary>
    private bool TryClaimGrowthNotification()
    {
        long committedBytes = _totalBytes - _decommittedBytes;
        if (committedBytes < _lastNotifiedBytes + GrowthBytes)
        {
            return false;
        }

        _lastNotifiedBytes = committedBytes;
        return true;
    }

    /// <summary>Evicts arrays until the pool is within its limit or has no idle array. The lock must be held.</summary>
    /// <returns>The evicted arrays, or null if there are none.</returns>
    private List<byte[]>? EvictToLimit(int keptClass)
    {
        List<byte[]>? evicted = null;
        while (_totalBytes > MaxBytes)
        {
            byte[]? array = EvictIdleArray(keptClass);
            if (array is null)
            {
                break;
            }

            _totalBytes -= array.Length;
            evicted ??= [];
            evicted.Add(array);
        }

        return evicted;
    }

    /// <summary>
    /// Removes one array from the pool, or returns null if it has none. Decommitted arrays are evicted first, and those
    /// of <paramref name="keptClass"/> last, so that size classes that are no longer used free space for those in use.
    /// A decommitted array is one whose pages were returned to the kernel. The lock must be held.
    /// </summary>
    private byte[]? EvictIdleArray(int keptClass)
    {
        for (int index = ClassCount - 1; index >= 0; index--)
        {
            if (_classes[index].Decommitted.TryPop(out byte[]? empty))
            {
                _decommittedBytes -= empty.Length;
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

    /// <summary>Returns the smallest size class that holds this many bytes. It may be beyond the last class.</summary>
    private static int GetSizeClass(int length)
    {
        int bytesWithoutSlack = length - SlackBytes;
        if (bytesWithoutSlack <= MinAlignedBytes)
        {
            return 0;
        }

        int log2RoundedUp = BitOperations.Log2((uint)bytesWithoutSlack - 1) + 1;
        return log2RoundedUp - MinClassLog2;
    }

    private static int GetSizeClassBytes(int index) => (1 << (MinClassLog2 + index)) + SlackBytes;

    /// <summary>Returns the offset of the first page boundary in the array.</summary>
    private static unsafe int GetAlignedOffset(byte[] array)
    {
        // The array is pinned, so its address never changes.
        nuint address = (nuint)Unsafe.AsPointer(ref MemoryMarshal.GetArrayDataReference(array));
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
