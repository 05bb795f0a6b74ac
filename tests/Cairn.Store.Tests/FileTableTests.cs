using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests the two copies of a device's file table.</summary>
public sealed class FileTableTests
{
    private static readonly PgId Pg = new(1, 0);

    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        MaxWalBytes = 1 << 20,
        WalFileBytes = 256 << 10,
        IndexMemoryBytes = 8 << 20,
        IndexPool = new Index.IndexCache.Pool(),
    };

    private readonly FaultStorage _disk = new();

    public FileTableTests() => FaultDevice.Create(_disk).Dispose();

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void A_damaged_copy_does_not_bring_back_an_older_table(int slot)
    {
        using DeviceStorage storage = Open(_disk);
        AddFile(storage, "a");
        AddFile(storage, "b");

        FaultDevice.DamageFileTable(_disk, slot);

        Assert.Equal(["a", "b"], Open(_disk).List(""));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public async Task A_damaged_copy_loses_no_acknowledged_write(int slot)
    {
        ObjectStore.Create(Open(_disk), TemporaryStore.Identity, Options);
        await using ObjectStore store = ObjectStore.Open(Open(_disk), Options);
        for (int count = 1; count <= 12; count++)
        {
            StoreTransaction transaction = new StoreTransaction()
                .Add(new CreateCollection())
                .Add(new WriteData(new ObjectId(1, "", $"o{count}"), 0, new byte[100_000]));
            await store.SubmitAsync(Pg, transaction, CancellationToken.None);

            FaultStorage killed = _disk.Copy();
            FaultDevice.DamageFileTable(killed, slot);

            await using ObjectStore restarted = ObjectStore.Open(Open(killed), Options);
            Assert.Equal(count, restarted.Usage.ObjectCount);
        }
    }

    /// <summary>The first update fails at one of its two writes, and leaves that copy damaged or outdated.</summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    public void An_update_after_a_failed_one_overwrites_the_best_copy_last(int failingWrite)
    {
        using DeviceStorage storage = Open(_disk);
        AddFile(storage, "a");
        TearWrite(failingWrite);
        Assert.Throws<ShortWriteException>(() => AddLargeEntry(storage, 'b'));

        TearWrite(1);
        Assert.Throws<ShortWriteException>(() => AddLargeEntry(storage, 'c'));

        Assert.Equal(failingWrite, Open(_disk).List("").Count);
    }

    [Fact]
    public void Writing_to_allocated_space_does_not_write_the_table()
    {
        using DeviceStorage storage = Open(_disk);
        using IBlockFile file = storage.Open("a", create: true);
        file.Allocate(0, 1 << 20);
        file.Sync();
        int eventsBefore = _disk.EventCount;

        using var block = new AlignedBuffer(IBlockFile.BlockSize);
        block.Span.Clear();
        file.Write(0, block.Span);
        file.Sync();
        storage.SyncDirectory("");

        IEnumerable<Type> events = _disk.GetEventsAfter(eventsBefore).Select(static e => e.GetType());
        Assert.Equal([typeof(WriteEvent), typeof(SyncEvent)], events);
    }

    private static DeviceStorage Open(FaultStorage disk) => new(disk.Open(FaultDevice.Name, create: false));

    private static void AddFile(DeviceStorage storage, string name)
    {
        storage.Open(name, create: true).Dispose();
        storage.SyncDirectory("");
    }

    /// <summary>Adds a file whose name is so long that half of a write does not cover the table.</summary>
    private static void AddLargeEntry(DeviceStorage storage, char letter) => AddFile(storage, new string(letter, 3000));

    /// <summary>Makes one of the next writes fail after half of its bytes.</summary>
    private void TearWrite(int number)
    {
        int writes = 0;
        _disk.Fault = (call, _) =>
        {
            if (call != DiskCall.Write)
            {
                return;
            }

            writes++;
            if (writes == number)
            {
                throw new ShortWriteException("injected short write");
            }
        };
    }
}
