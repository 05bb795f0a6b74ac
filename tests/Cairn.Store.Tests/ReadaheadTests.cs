using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Reading;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>A sequential reader finds the next piece in memory.</summary>
public sealed class ReadaheadTests
{
    private const int ObjectBytes = 2 << 20;
    private const int PieceBytes = 16 << 10;
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");
    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        MaxCacheBytes = 4 << 20,
        MaxReadaheadBytes = 256 << 10,
    };

    [Fact]
    public async Task A_sequential_reader_needs_few_disk_reads()
    {
        (FaultStorage storage, byte[] content) = await CreatePopulatedStorage();
        Assert.InRange(
            await CountReads(storage, content, Options, Enumerable.Range(0, ObjectBytes / PieceBytes)),
            4,
            ObjectBytes / PieceBytes / 3
        );
    }

    [Fact]
    public void A_reader_past_its_window_does_not_wait_for_the_readahead_task()
    {
        const ulong Size = 8 * ReadaheadState.MinWindow;
        var stream = new ReadaheadState(ReadaheadState.MinWindow);
        (ulong from, ulong to) = stream.Advance(0, Size);
        Assert.True(to > from);
        stream.Pending = new TaskCompletionSource().Task;
        Assert.Equal(default, stream.Advance(to - PieceBytes, Size));
        Assert.Equal(to, stream.Advance(to, Size).From);
    }

    [Fact]
    public async Task Without_readahead_every_read_goes_to_the_disk()
    {
        (FaultStorage storage, byte[] content) = await CreatePopulatedStorage();
        StoreOptions without = Options with { MaxReadaheadBytes = 0 };
        Assert.Equal(
            ObjectBytes / PieceBytes,
            await CountReads(storage, content, without, Enumerable.Range(0, ObjectBytes / PieceBytes))
        );
    }

    [Fact]
    public async Task A_non_sequential_reader_triggers_no_readahead()
    {
        (FaultStorage storage, byte[] content) = await CreatePopulatedStorage();
        List<int> pieces = [.. Enumerable.Range(0, ObjectBytes / PieceBytes).Reverse()];
        Assert.Equal(pieces.Count, await CountReads(storage, content, Options, pieces));
    }

    [Fact]
    public async Task A_reader_sees_data_written_after_the_readahead()
    {
        (FaultStorage storage, byte[] content) = await CreatePopulatedStorage();
        ObjectStore store = ObjectStore.Open(storage, Options);
        var random = new Random(2);
        for (int at = 0; at < ObjectBytes; at += PieceBytes)
        {
            Assert.True((await Read(store, at)).AsSpan().SequenceEqual(content.AsSpan(at, PieceBytes)), $"at {at}");
            if (at + PieceBytes < ObjectBytes)
            {
                // Write just ahead of the reader. Small writes are staged and destaged, and large ones replace the
                // extent.
                byte[] overwrite = new byte[at % (4 * PieceBytes) == 0 ? 64 << 10 : 5000];
                random.NextBytes(overwrite);
                int length = Math.Min(overwrite.Length, ObjectBytes - at - PieceBytes);
                overwrite.AsSpan(0, length).CopyTo(content.AsSpan(at + PieceBytes));
                await store.SubmitAsync(
                    Pg,
                    new StoreTransaction().Add(
                        new WriteData(Id, (ulong)(at + PieceBytes), overwrite.AsMemory(0, length))
                    ),
                    CancellationToken.None
                );
            }

            if (at % (16 * PieceBytes) == 0)
            {
                await store.CheckpointAsync();
            }
        }

        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_readahead_error_fails_only_the_read_of_that_block()
    {
        (FaultStorage storage, byte[] content) = await CreatePopulatedStorage();
        ObjectStore store = ObjectStore.Open(storage, Options);
        await Read(store, 0);
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal))
            {
                throw new IOException($"{name}: injected");
            }
        };

        // This also starts a readahead.
        await Assert.ThrowsAsync<ObjectCorruptException>(() => Read(store, PieceBytes));
        storage.Fault = null;
        Assert.False(store.Failed.IsCompleted);
        for (int at = PieceBytes; at < ObjectBytes; at += PieceBytes)
        {
            byte[] read = await Read(store, at);
            Assert.True(read.AsSpan().SequenceEqual(content.AsSpan(at, PieceBytes)), $"at {at}");
        }

        await store.DisposeAsync();
    }

    private static async Task<int> CountReads(
        FaultStorage storage,
        byte[] content,
        StoreOptions options,
        IEnumerable<int> pieces
    )
    {
        ObjectStore store = ObjectStore.Open(storage, options);
        int reads = 0;
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal))
            {
                Interlocked.Increment(ref reads);
            }
        };
        foreach (int piece in pieces)
        {
            byte[] read = await Read(store, piece * PieceBytes);
            Assert.True(read.AsSpan().SequenceEqual(content.AsSpan(piece * PieceBytes, PieceBytes)), $"piece {piece}");
        }

        await store.DisposeAsync();
        return reads;
    }

    private static async Task<(FaultStorage Storage, byte[] Content)> CreatePopulatedStorage()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        byte[] content = new byte[ObjectBytes];
        new Random(1).NextBytes(content);
        await store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new CreateCollection()).Add(new WriteData(Id, 0, content)),
            CancellationToken.None
        );
        await store.DisposeAsync();
        return (storage, content);
    }

    private static async Task<byte[]> Read(ObjectStore store, int at)
    {
        using StoreBuffer? data = await store.ReadAsync(Pg, Id, (ulong)at, PieceBytes, CancellationToken.None);
        return data!.Memory.ToArray();
    }
}
