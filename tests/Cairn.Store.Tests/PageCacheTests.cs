using System.Runtime.InteropServices;
using Cairn.Linux;
using Cairn.Store.Devices;

namespace Cairn.Store.Tests;

/// <summary>Tests direct writes combined with buffered reads on a real file system.</summary>
public sealed partial class PageCacheTests : IDisposable
{
    private const int ProtectionRead = 1,
        MapShared = 1;
    private const int Blocks = 64;
    private const int Length = Blocks * IBlockFile.BlockSize;
    private readonly string _path = Path.Combine(DiskDirectory.Create(), "device");
    private readonly RawDevice _device;

    public PageCacheTests()
    {
        using (FileStream file = File.Create(_path))
        {
            file.SetLength(Length);
        }

        _device = new RawDevice(_path);
    }

    [Fact]
    public void A_buffered_read_never_returns_overwritten_data()
    {
        var random = new Random(1);
        byte[] content = new byte[Length];
        using var memory = new AlignedBuffer(Length);
        int cached = 0;
        for (int i = 0; i < Campaign.Choose(quick: 1_000, full: 5_000); i++)
        {
            int from = random.Next(Blocks) * IBlockFile.BlockSize;
            int count = random.Next(1, Blocks - from / IBlockFile.BlockSize + 1) * IBlockFile.BlockSize;
            Span<byte> buffer = memory.Span[..count];
            switch (random.Next(3))
            {
                case 0:
                    random.NextBytes(buffer);
                    buffer.CopyTo(content.AsSpan(from));
                    _device.Write(from, buffer);
                    break;
                case 1:
                    _device.ReadBuffered(from, buffer);
                    Assert.True(buffer.SequenceEqual(content.AsSpan(from, count)));
                    break;
                default:
                    int copied = _device.ReadIfCached(from, buffer);
                    cached += copied;
                    Assert.True(buffer[..copied].SequenceEqual(content.AsSpan(from, copied)));
                    break;
            }
        }

        Assert.True(cached > 0, "no read was served from the page cache");
    }

    /// <summary>A read that is concurrent with a write must not leave the old block in the cache.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)] // Two halves, both in flight concurrently.
    public async Task A_concurrent_buffered_read_does_not_leave_stale_data_in_the_cache(bool isGroup)
    {
        var group = new WriteGroup();
        using var stop = new CancellationTokenSource();
        Task reader = Task.Run(() =>
        {
            using var readBuffer = new AlignedBuffer(Length);
            while (!stop.IsCancellationRequested)
            {
                _device.ReadBuffered(0, readBuffer.Span[..Length]);
            }
        });

        using var memory = new AlignedBuffer(Length);
        for (int i = 0; i < Campaign.Choose(quick: 200, full: 1_000) && !reader.IsCompleted; i++)
        {
            memory.Span[..Length].Fill((byte)i);
            if (isGroup)
            {
                _device.Write(0, [memory.AsIoBuffer(Length / 2)], group);
                _device.Write(Length / 2, [memory.AsIoBuffer(Length / 2)], group);
                group.SubmitAndWait();
            }
            else
            {
                _device.Write(0, memory.Span[..Length]);
            }

            memory.Span[..Length].Clear();
            _device.ReadBuffered(0, memory.Span[..Length]);
            Assert.Equal(-1, memory.Span[..Length].IndexOfAnyExcept((byte)i));
        }

        await stop.CancelAsync();
        await reader;
    }

    [Fact]
    public void An_invalidated_range_is_no_longer_cached()
    {
        using var memory = new AlignedBuffer(Length);
        _device.Write(0, memory.Span[..Length]); // A hole would be readable without I/O.
        _device.ReadBuffered(0, memory.Span[..Length]);
        Assert.Equal(Length, _device.ReadIfCached(0, memory.Span[..Length]));
        Assert.True(IsCached(IBlockFile.BlockSize));
        _device.InvalidateCache(IBlockFile.BlockSize, IBlockFile.BlockSize);
        Assert.False(IsCached(IBlockFile.BlockSize));
    }

    /// <summary>Uses mincore, because ReadIfCached starts readahead, which may complete before it returns.</summary>
    private unsafe bool IsCached(int offset)
    {
        int file = Libc.open(_path, 0, 0); // A FileStream would respect the device's lock.
        nint address = Libc.mmap(0, Length, ProtectionRead, MapShared, file, 0);
        Assert.Equal(0, Libc.close(file));
        byte* pages = stackalloc byte[Blocks];
        Assert.Equal(0, mincore(address, Length, pages));
        Assert.Equal(0, Libc.munmap((void*)address, Length));
        return (pages[offset / Environment.SystemPageSize] & 1) != 0;
    }

    [LibraryImport("libc")]
    private static unsafe partial int mincore(nint address, nuint length, byte* pages);

    public void Dispose()
    {
        _device.Dispose();
        Directory.Delete(Path.GetDirectoryName(_path)!, recursive: true);
    }
}
