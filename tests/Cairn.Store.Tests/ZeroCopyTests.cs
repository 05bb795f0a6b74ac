using System.Collections;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Commit;
using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Reading;
using Cairn.Store.Segments;
using Cairn.Store.Staging;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Transactions;

namespace Cairn.Store.Tests;

/// <summary>
/// Bulk data moves from the submitter's memory to the disk, and from the disk to the reader's memory, without an
/// intermediate copy.
/// </summary>
public sealed class ZeroCopyTests
{
    private const int MiB = 1 << 20;
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");

    [Theory]
    [InlineData(0, 0, MiB, true)]
    [InlineData(4096, 0, 128 << 10, true)]
    [InlineData(100, 0, MiB, false)] // The units on disk would not be aligned with the blocks in memory.
    [InlineData(0, 16, MiB, false)] // The memory is not block-aligned.
    [InlineData(0, 0, MiB - 1, false)] // The last block needs padding.
    public void Bulk_data_is_borrowed_if_it_can_be_written_in_place(
        ulong offset,
        int shift,
        int length,
        bool isBorrowed
    )
    {
        using var buffers = new AlignedBufferPool(0);
        var preparer = new TransactionPreparer(new StoreOptions(), 8 * MiB, buffers, new StagedBlobPool(0));
        Memory<byte> data = AllocateAligned(length + shift)[shift..];
        Random.Shared.NextBytes(data.Span);
        var pending = new PendingTransaction();

        preparer.Prepare(new StoreTransaction().Add(new WriteData(Id, offset, data)), pending);

        Assert.Equal(isBorrowed, pending.Bulk.Copy.IsEmpty);
        Assert.Equal(
            isBorrowed,
            Unsafe.AreSame(ref data.Span[0], ref MemoryMarshal.GetReference(pending.Bulk.Slice(0, 1)))
        );
        Assert.Equal(data.Span[..4096], pending.Bulk.Slice(0, 4096));
        pending.Clear(buffers);
    }

    [Theory]
    [InlineData(0, 3 * MiB)]
    [InlineData(0, MiB + 100)]
    [InlineData(8192, 200_000)]
    [InlineData(5000, MiB)]
    public async Task Borrowed_data_can_be_read_before_and_after_it_is_on_disk(ulong offset, int length)
    {
        var storage = new FaultStorage();
        ObjectStore store = CreateStore(storage);
        Memory<byte> data = AllocateAligned(4 * MiB);
        Random.Shared.NextBytes(data.Span);
        using var mayWrite = new ManualResetEventSlim();
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Write && name.StartsWith("data/", StringComparison.Ordinal))
            {
                mayWrite.Wait();
            }
        };
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        ValueTask durable = store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new WriteData(Id, 0, data)),
            CancellationToken.None
        );

        byte[] expected = data.Slice((int)offset, length).ToArray();
        Assert.Equal(expected, await ReadAsync(store, offset, length));
        mayWrite.Set();
        await durable;
        data.Span.Clear(); // The store no longer uses the buffer.
        Assert.Equal(expected, await ReadAsync(store, offset, length));
        await store.DisposeAsync();
    }

    [Theory]
    [InlineData(0, MiB)]
    [InlineData(8192, 200_000)]
    [InlineData(5000, MiB)]
    public async Task Data_that_does_not_match_its_incoming_checksums_is_never_returned(ulong offset, int length)
    {
        ObjectStore store = CreateStore(new FaultStorage());
        ChecksummedMemory data = CreateChecksummed(length);
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new CreateCollection()).Add(new WriteData(Id, offset, data.Memory)),
            CancellationToken.None
        );
        Assert.Equal(data.Memory.ToArray(), await ReadAsync(store, offset, length));

        data.GetSpan()[6000] ^= 1; // Corrupt the data in memory, between the network and the store.
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new WriteData(Id, offset, data.Memory)),
            CancellationToken.None
        );
        await Assert.ThrowsAsync<ObjectCorruptException>(() => ReadAsync(store, offset, length));
        await store.DisposeAsync();
    }

    [Theory]
    [InlineData(0, MiB, true)]
    [InlineData(4096, 200_000, true)]
    [InlineData(128 << 10, 128 << 10, true)]
    [InlineData(100, 200_000, false)] // The blocks of the result are not aligned with the store's units.
    [InlineData(MiB, 300_000, false)] // A hole is not read from disk.
    public async Task A_large_read_carries_the_checksums_that_verified_it(ulong offset, int length, bool hasChecksums)
    {
        ObjectStore store = CreateStore(new FaultStorage());
        byte[] data = new byte[MiB];
        Random.Shared.NextBytes(data);
        await store.SubmitAsync(
            Pg,
            new StoreTransaction()
                .Add(new CreateCollection())
                .Add(new WriteData(Id, 0, data))
                .Add(new WriteData(Id, MiB + (128 << 10), data)),
            CancellationToken.None
        );

        using StoreBuffer? read = await store.ReadAsync(Pg, Id, offset, length, CancellationToken.None);
        uint[] checksums = ChecksummedMemory.GetChecksums(read!.Memory).ToArray();
        Assert.Equal(hasChecksums ? length / 4096 : 0, checksums.Length);
        Assert.Equal(
            [
                .. Enumerable
                    .Range(0, checksums.Length)
                    .Select(i => Crc32C.Compute(read.Memory.Span.Slice(i * 4096, 4096))),
            ],
            checksums
        );
        await store.DisposeAsync();
    }

    [Fact]
    public void An_aligned_read_goes_directly_into_the_result()
    {
        byte[] content = new byte[2 * MiB];
        Random.Shared.NextBytes(content);
        using var buffers = new AlignedBufferPool(0);
        var file = new RecordingFile(content);
        Memory<byte> result = AllocateAligned(300 << 10);
        const int Count = (256 << 10) + 100;
        ExtentRead[] pieces =
        [
            CreatePiece(file, content, 4096, 128 << 10, 0),
            CreatePiece(file, content, 4096 + (128 << 10), (128 << 10) + 100, 128 << 10),
        ];

        new DiskReader(buffers).Read(pieces, result.Span, Count, new ReadContext("a"));

        Assert.Equal(content.AsSpan(4096, Count), result.Span[..Count]);
        Assert.Equal([(4096L, (256 << 10) + 4096)], file.Reads);
        Assert.True(file.HasFilled(result));
    }

    [Fact]
    public void A_read_whose_last_block_would_overwrite_later_bytes_uses_a_bounce_buffer()
    {
        byte[] content = new byte[MiB];
        Random.Shared.NextBytes(content);
        using var buffers = new AlignedBufferPool(0);
        var file = new RecordingFile(content);
        Memory<byte> result = AllocateAligned(64 << 10);
        result.Span.Fill(7);

        new DiskReader(buffers).Read(
            [CreatePiece(file, content, 0, 20_000, 0)],
            result.Span,
            40_000,
            new ReadContext("a")
        );

        Assert.Equal(content.AsSpan(0, 20_000), result.Span[..20_000]);
        Assert.Equal(-1, result.Span[20_000..].IndexOfAnyExcept((byte)7));
        Assert.False(file.HasFilled(result));
    }

    [Fact]
    public void A_heap_array_is_pinned_during_a_read() =>
        AssertPinnedDuringRead(collect: static () =>
            GC.Collect(1, GCCollectionMode.Forced, blocking: true, compacting: true)
        );

    [Fact]
    [Soak]
    public void A_heap_array_stays_pinned_through_a_full_collection() =>
        AssertPinnedDuringRead(collect: static () =>
            GC.Collect(2, GCCollectionMode.Aggressive, blocking: true, compacting: true)
        );

    private static void AssertPinnedDuringRead(Action collect)
    {
        byte[] content = new byte[MiB];
        Random.Shared.NextBytes(content);
        using var buffers = new AlignedBufferPool(0);
        var file = new RecordingFile(content);
        Memory<byte> result = AllocateAligned(2 * IBlockFile.BlockSize, pinned: false);
        var pieces = new GcTriggeringList([CreatePiece(file, content, 0, 2 * IBlockFile.BlockSize, 0)], collect);

        new DiskReader(buffers).Read(pieces, result.Span, "a");

        Assert.True(file.WasAligned, "the GC moved the array to an address that O_DIRECT would reject");
    }

    [Fact]
    public void The_read_buffer_pool_retains_buffers_only_up_to_its_limit()
    {
        var buffers = new ReadBufferPool(maxBytes: 3 * MiB);
        (byte[] Array, int Start)[] rented = [.. Enumerable.Range(0, 8).Select(_ => buffers.Rent(MiB))];
        foreach ((byte[] array, _) in rented)
        {
            buffers.Return(array);
        }

        Assert.InRange(buffers.Bytes, 2 * MiB, 3 * MiB);
        Assert.Contains(buffers.Rent(MiB - 1).Array, rented.Select(static r => r.Array));
    }

    [Fact]
    public void Idle_buffers_of_an_unused_size_are_evicted_in_favor_of_a_size_in_use()
    {
        var buffers = new ReadBufferPool(maxBytes: 9 * MiB);
        (byte[] Array, int Start)[] large = [buffers.Rent(4 * MiB), buffers.Rent(4 * MiB)];
        foreach ((byte[] array, _) in large)
        {
            buffers.Return(array);
        }
        (byte[] Array, int Start)[] small = [buffers.Rent(MiB), buffers.Rent(MiB)];
        foreach ((byte[] array, _) in small)
        {
            buffers.Return(array);
        }

        Assert.Contains(buffers.Rent(MiB).Array, small.Select(static r => r.Array));
        Assert.InRange(buffers.Bytes, 0, 9 * MiB);
    }

    [Fact]
    public async Task A_store_serves_large_reads_from_the_supplied_pool_and_returns_the_arrays()
    {
        using var directory = new TemporaryStore();
        var arrays = new ReadBufferPool(maxBytes: 3 * MiB);
        await using ObjectStore store = await directory.OpenAsync(
            TemporaryStore.Small with
            {
                ReadBufferPool = arrays,
            }
        );
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new WriteData(Id, 0, new byte[MiB])),
            CancellationToken.None
        );
        using (StoreBuffer? read = await store.ReadAsync(Pg, Id, 0, MiB, CancellationToken.None))
        {
            Assert.Equal(MiB, read!.Memory.Length);
            Assert.InRange(arrays.Bytes, MiB, 2 * MiB);
        }

        long pooledBytes = arrays.Bytes;
        using StoreBuffer? again = await store.ReadAsync(Pg, Id, 0, MiB, CancellationToken.None);
        Assert.Equal(pooledBytes, arrays.Bytes);
    }

    private static ObjectStore CreateStore(FaultStorage storage)
    {
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        return ObjectStore.Open(storage, TemporaryStore.Small);
    }

    private static ExtentRead CreatePiece(RecordingFile file, byte[] content, int position, int length, int target)
    {
        uint[] checksums = new uint[ExtentLayout.GetChecksumUnitCount(length)];
        for (int unit = 0; unit < checksums.Length; unit++)
        {
            int at = unit * ExtentLayout.UnitBytes;
            checksums[unit] = Crc32C.Compute(
                content.AsSpan(position + at, Math.Min(ExtentLayout.UnitBytes, length - at))
            );
        }

        return new ExtentRead(file.Segment, file, new Extent(0, length, 0, position, 0, length, checksums), target);
    }

    private static async Task<byte[]> ReadAsync(ObjectStore store, ulong offset, int length)
    {
        using StoreBuffer? read = await store.ReadAsync(Pg, Id, offset, length, CancellationToken.None);
        return read!.Memory.ToArray();
    }

    private static ChecksummedMemory CreateChecksummed(int length)
    {
        byte[] data = new byte[length];
        Random.Shared.NextBytes(data);
        return new ChecksummedMemory(
            data,
            0,
            length,
            [.. Enumerable.Range(0, length / 4096).Select(i => Crc32C.Compute(data.AsSpan(i * 4096, 4096)))]
        );
    }

    private static unsafe Memory<byte> AllocateAligned(int length, bool pinned = true)
    {
        byte[] array = GC.AllocateUninitializedArray<byte>(length + (2 * IBlockFile.BlockSize), pinned);
        int start = (int)(-(nint)Unsafe.AsPointer(ref array[0]) & (IBlockFile.BlockSize - 1));
        return array.AsMemory(start, length);
    }

    /// <summary>A file that records its reads and their target addresses.</summary>
    private sealed class RecordingFile(byte[] content) : IBlockFile
    {
        private nint _firstTarget;

        public Segment Segment { get; } = new(0);

        public List<(long Offset, int Length)> Reads { get; } = [];

        public string Name => "data/000000";

        public long Length => content.Length;

        public unsafe bool HasFilled(Memory<byte> memory) =>
            _firstTarget == (nint)Unsafe.AsPointer(ref MemoryMarshal.GetReference(memory.Span));

        public void Allocate(long offset, long length) { }

        public bool WasAligned { get; private set; }

        public unsafe void Read(long offset, Span<byte> buffer)
        {
            WasAligned = BulkData.IsAligned(buffer);
            Reads.Add((offset, buffer.Length));
            _firstTarget = (nint)Unsafe.AsPointer(ref MemoryMarshal.GetReference(buffer));
            content.AsSpan((int)offset, buffer.Length).CopyTo(buffer);
        }

        public void Write(long offset, ReadOnlySpan<byte> data) => throw new NotSupportedException();

        public void Sync() { }

        public void Dispose() { }
    }

    /// <summary>A list that triggers a compacting collection on every access after the first.</summary>
    private sealed class GcTriggeringList(IReadOnlyList<ExtentRead> pieces, Action collect) : IReadOnlyList<ExtentRead>
    {
        private int _taken;

        public int Count => pieces.Count;

        public ExtentRead this[int index]
        {
            get
            {
                if (_taken++ > 0)
                {
                    collect();
                }

                return pieces[index];
            }
        }

        public IEnumerator<ExtentRead> GetEnumerator() => pieces.GetEnumerator();

        IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
    }
}
