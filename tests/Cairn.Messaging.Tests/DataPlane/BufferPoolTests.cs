using Cairn.Common;
using Cairn.Messaging.DataPlane;

namespace Cairn.Messaging.Tests.DataPlane;

public sealed class BufferPoolTests
{
    private const int MiB = 1 << 20;

    [Fact]
    public void A_returned_array_is_overwritten_in_tests()
    {
        var pool = new BufferPool();
        (byte[] array, _) = pool.RentArray(MiB);
        Array.Clear(array);

        pool.Return(array);

        Assert.Equal(-1, array.AsSpan().IndexOfAnyExcept(BufferRelease.PoisonByte));
    }

    [Fact]
    public void The_memory_of_bytes_that_never_arrived_is_not_touched()
    {
        // The shared .NET pool keeps the array for this thread, so no other test writes to it.
        byte[] array = new byte[1024];
        var buffer = new PooledBuffer(array, start: 0, array.Length, share: null, pendingBytes: array.Length);
        buffer.RecordReceived(100);

        buffer.Dispose();

        Assert.Equal(100, array.AsSpan().Count(BufferRelease.PoisonByte));
    }

    [Fact]
    public void A_returned_array_is_reused()
    {
        var pool = new BufferPool { MaxBytes = 9 * MiB };
        (byte[] array, _) = pool.RentArray(4 * MiB);
        pool.Return(array);
        Assert.Same(array, pool.RentArray(4 * MiB).Array);
    }

    [Fact]
    public void Untracked_arrays_do_not_count_toward_the_limit()
    {
        var pool = new BufferPool { MaxBytes = 9 * MiB };
        pool.Untrack(pool.RentArray(4 * MiB).Array);
        pool.Untrack(pool.RentArray(4 * MiB).Array);
        (byte[] array, _) = pool.RentArray(4 * MiB);
        pool.Return(array);
        Assert.Same(array, pool.RentArray(4 * MiB).Array);
    }

    [Fact]
    public void Arrays_unused_between_two_checks_are_decommitted_and_can_be_reused()
    {
        var pool = new BufferPool();
        (byte[] first, int start) = pool.RentArray(4 * MiB);
        (byte[] second, _) = pool.RentArray(4 * MiB);
        first.AsSpan().Fill(1);
        pool.Return(second);
        pool.Return(first);
        pool.DecommitIdle();
        Assert.Equal(first.Length + second.Length, pool.MemoryBytes); // They may have been in use until just now.

        pool.Return(pool.RentArray(4 * MiB).Array); // Only one of the two is used.
        pool.DecommitIdle();
        Assert.Equal(first.Length, pool.MemoryBytes);
        pool.DecommitIdle();
        Assert.Equal(0, pool.MemoryBytes);
        Assert.Equal(0, first[start + 2 * MiB]); // Its pages have been zeroed.

        byte[][] again = [pool.RentArray(4 * MiB).Array, pool.RentArray(4 * MiB).Array];
        Assert.Contains(first, again);
        Assert.Contains(second, again);
        Assert.Equal(first.Length + second.Length, pool.MemoryBytes);
    }

    [Fact]
    public void Arrays_dropped_to_stay_within_the_limit_are_decommitted()
    {
        var pool = new BufferPool { MaxBytes = 5 * MiB };
        byte[][] arrays = [pool.RentArray(4 * MiB).Array, pool.RentArray(4 * MiB).Array];
        foreach (byte[] array in arrays)
        {
            array.AsSpan().Fill(1);
            pool.Return(array);
        }

        Assert.Equal(arrays[0].Length, pool.MemoryBytes);
        Assert.Single(arrays, static array => array[2 * MiB] == 0);
    }

    [Fact]
    public void Growth_is_reported_every_8_MiB_and_again_after_decommitting()
    {
        int notifications = 0;
        var pool = new BufferPool { OnGrowth = () => notifications++ };
        byte[][] arrays = [.. Enumerable.Range(0, 8).Select(_ => pool.RentArray(2 * MiB).Array)];
        Assert.Equal(2, notifications);

        foreach (byte[] array in arrays)
        {
            pool.Return(array);
        }

        pool.DecommitIdle();
        pool.DecommitIdle();
        arrays = [.. Enumerable.Range(0, 8).Select(_ => pool.RentArray(2 * MiB).Array)];
        Assert.Equal(4, notifications);
    }

    [Theory]
    [InlineData(16 << 10)]
    [InlineData(MiB)]
    [InlineData(MiB + 4097)]
    [InlineData(200 * MiB)] // Larger than any size class.
    public void An_array_is_page_aligned_and_one_page_longer_than_requested(int length)
    {
        (byte[] array, int start) = new BufferPool().RentArray(length);
        Assert.True(array.Length - start >= length + BufferPool.PageBytes);
        unsafe
        {
            fixed (byte* first = &array[start])
            {
                Assert.Equal(0, (long)(nint)first % BufferPool.PageBytes);
            }
        }
    }
}
