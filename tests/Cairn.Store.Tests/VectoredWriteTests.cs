using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>The bulk data of many transactions is written with one write and one sync.</summary>
public sealed class VectoredWriteTests
{
    private const int Count = 6;

    /// <summary>
    /// The segment that holds all the data. The maintenance loop preallocates others in the meantime.
    /// </summary>
    private const string Segment = "data/000000";

    private static readonly PgId Pg = new(1, 0);

    [Fact]
    public async Task Transactions_queued_during_a_write_share_the_next_sync()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        ObjectStore store = ObjectStore.Open(storage, TemporaryStore.Small);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        int syncs = 0;
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Sync && name == Segment)
            {
                Interlocked.Increment(ref syncs);
            }
        };
        using var writing = new CallBlocker(storage, static (call, name) => call == DiskCall.Write && name == Segment);
        List<ValueTask> durable = [Submit(store, 0)];
        await writing.WaitUntilBlockedAsync();
        durable.AddRange(Enumerable.Range(1, Count - 1).Select(number => Submit(store, number)));
        writing.Release();
        foreach (ValueTask one in durable)
        {
            await one;
        }

        Assert.Equal(2, syncs);
        for (int number = 0; number < Count; number++)
        {
            using StoreBuffer? read = await store.ReadAsync(
                Pg,
                GetObjectId(number),
                0,
                1 << 20,
                CancellationToken.None
            );
            Assert.Equal(CreateData(number), read!.Memory.ToArray());
        }

        await store.DisposeAsync();
    }

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    [InlineData(600)] // More than fit in one system call.
    public unsafe void Pieces_are_written_contiguously(int count)
    {
        using var directory = new TemporaryStore();
        using var storage = new DirectoryStorage(directory.Directory);
        using IBlockFile file = storage.Open("pieces", create: true);
        using var memory = new AlignedBuffer(2 * count * IBlockFile.BlockSize);
        RandomNumberGenerator.Fill(memory.Span);
        var pieces = new IoBuffer[count];
        byte[] expected = new byte[count * IBlockFile.BlockSize];
        for (int i = 0; i < count; i++)
        {
            int at = 2 * i * IBlockFile.BlockSize;
            pieces[i] = new IoBuffer((byte*)memory.Pin(at).Pointer, IBlockFile.BlockSize);
            memory.Span.Slice(at, IBlockFile.BlockSize).CopyTo(expected.AsSpan(i * IBlockFile.BlockSize));
        }

        file.Allocate(0, expected.Length + IBlockFile.BlockSize);
        file.Write(IBlockFile.BlockSize, pieces);
        file.Sync();

        using var read = new AlignedBuffer(expected.Length);
        file.Read(IBlockFile.BlockSize, read.Span);
        Assert.True(expected.AsSpan().SequenceEqual(read.Span));
    }

    private static ValueTask Submit(ObjectStore store, int number) =>
        store.SubmitAsync(
            Pg,
            new StoreTransaction().Add(new WriteData(GetObjectId(number), 0, CreateData(number))),
            CancellationToken.None
        );

    private static ObjectId GetObjectId(int number) => new(1, "", $"object-{number}");

    private static byte[] CreateData(int number)
    {
        byte[] data = new byte[(64 << 10) + number];
        new Random(number).NextBytes(data);
        return data;
    }
}
