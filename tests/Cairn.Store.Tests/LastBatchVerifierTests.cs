using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Layout;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Wal;

namespace Cairn.Store.Tests;

/// <summary>
/// Tests a last WAL batch that reached the disk without the bulk data that the same sync should have covered.
/// </summary>
public sealed class LastBatchVerifierTests
{
    private static readonly PgId Pg = new(1, 0);

    /// <summary>No seal follows the last batch, so a copy of the disk is what a power loss would leave.</summary>
    private static readonly StoreOptions Options = TemporaryStore.Small with { WalSealDelay = TimeSpan.FromHours(1) };

    [Fact]
    public async Task An_incomplete_last_batch_is_discarded_at_the_next_startup_and_stays_discarded()
    {
        byte[] lost = RandomNumberGenerator.GetBytes(100_000);
        FaultStorage disk = await SubmitAndCopy(
            CreateOnDevice(),
            new StoreTransaction().Add(new CreateCollection()),
            new StoreTransaction().Add(new WriteData(GetObjectId("whole"), 0, RandomNumberGenerator.GetBytes(100_000))),
            new StoreTransaction().Add(new WriteData(GetObjectId("lost"), 0, lost))
        );
        FaultDevice.EraseBlock(disk, lost.AsSpan(4096 * 3, 4096));

        FaultStorage next = await SubmitAndCopy(
            disk,
            new StoreTransaction().Add(new WriteData(GetObjectId("later"), 0, new byte[10]))
        );
        await using ObjectStore store = Open(next);
        Assert.True(store.TryStat(Pg, GetObjectId("whole"), out _));
        Assert.False(store.TryStat(Pg, GetObjectId("lost"), out _));
        Assert.True(store.TryStat(Pg, GetObjectId("later"), out _));
    }

    /// <summary>
    /// Unreadable data at that location was never written successfully. A store that refused to open because of it
    /// would never open again.
    /// </summary>
    [Fact]
    public async Task The_last_batch_is_discarded_if_its_data_cannot_be_read()
    {
        FaultStorage disk = CreateWithSharedSync();
        ObjectStore store = ObjectStore.Open(disk, Options);
        await Submit(store, new CreateCollection());
        await Submit(store, new WriteData(GetObjectId("whole"), 0, RandomNumberGenerator.GetBytes(100)));
        await Submit(store, new WriteData(GetObjectId("lost"), 0, RandomNumberGenerator.GetBytes(100_000)));
        FaultStorage killed = disk.Copy();
        await store.CloseWithoutCheckpointAsync();

        killed.Fault = static (call, name) =>
        {
            if (call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal))
            {
                throw new IOException($"{name}: injected");
            }
        };
        await using ObjectStore next = ObjectStore.Open(killed, Options);
        Assert.True(next.TryStat(Pg, GetObjectId("whole"), out _));
        Assert.False(next.TryStat(Pg, GetObjectId("lost"), out _));
    }

    /// <summary>
    /// The batch was synced before the checkpoint, so missing data is corruption. Erasing the batch would destroy WAL
    /// that the checkpoint needs.
    /// </summary>
    [Fact]
    public async Task A_batch_that_is_partly_in_the_checkpoint_is_kept_even_if_its_data_is_corrupt()
    {
        FaultStorage disk = CreateWithSharedSync();
        ObjectStore store = ObjectStore.Open(disk, Options);
        using var committing = new CallBlocker(disk, static (call, name) =>
            call == DiskCall.Sync && CallBlocker.IsWal(name)
        );
        using var checkpointing = new CallBlocker(disk, static (call, name) =>
            call == DiskCall.Open && name.EndsWith(".run", StringComparison.Ordinal)
        );

        Task first = Submit(store, new CreateCollection());
        await committing.WaitUntilBlockedAsync();
        Task inCheckpoint = Submit(store, new SetMeta("n", new byte[] { 1 }));
        Task checkpoint = store.CheckpointAsync();
        await checkpointing.WaitUntilBlockedAsync();
        byte[] damaged = RandomNumberGenerator.GetBytes(100_000);
        Task afterCheckpoint = Submit(store, new WriteData(GetObjectId("damaged"), 0, damaged));
        checkpointing.Release();
        committing.Release();
        await Task.WhenAll(first, inCheckpoint, afterCheckpoint, checkpoint);
        FaultStorage killed = disk.Copy();
        await store.CloseWithoutCheckpointAsync();

        var wal = new WalReader(killed, Superblock.Read(killed).Salt);
        Manifest manifest = Manifest.Read(killed);
        wal.ReadRaw(manifest.WalFile, manifest.WalSequence, static _ => { });
        Assert.Equal((2ul, 2ul, 4ul), (manifest.Sequence, wal.LastBatch.FirstSequence, wal.NextSequence));
        FaultDevice.EraseBlock(killed, damaged.AsSpan(4096 * 3, 4096));
        for (int start = 0; start < 2; start++)
        {
            await using ObjectStore again = ObjectStore.Open(killed, Options);
            Assert.Equal([1], again.GetMeta(Pg, "n"));
            Assert.True(again.TryStat(Pg, GetObjectId("damaged"), out _));
            await Assert.ThrowsAsync<ObjectCorruptException>(() =>
                again.ReadAsync(Pg, GetObjectId("damaged"), 0, 100_000, CancellationToken.None).AsTask()
            );
        }
    }

    /// <summary>The power-loss tests verify that the sync waits for the data.</summary>
    [Fact]
    public async Task A_batch_is_written_concurrently_with_its_bulk_data()
    {
        FaultStorage disk = CreateWithSharedSync();
        ObjectStore store = ObjectStore.Open(disk, Options);
        await Submit(store, new CreateCollection());
        using var data = new CallBlocker(disk, static (call, name) =>
            call == DiskCall.Write && name.StartsWith("data/", StringComparison.Ordinal)
        );
        using var wal = new CallBlocker(disk, static (call, name) => call == DiskCall.Write && CallBlocker.IsWal(name));

        Task durable = Submit(store, new WriteData(GetObjectId("a"), 0, new byte[1 << 20]));
        await Task.WhenAll(data.WaitUntilBlockedAsync(), wal.WaitUntilBlockedAsync());
        wal.Release();
        data.Release();
        await durable;
        await store.CloseWithoutCheckpointAsync();
    }

    /// <summary>Writes that are adjacent in a segment are then coalesced.</summary>
    [Fact]
    public async Task Small_bulk_writes_that_arrive_while_the_disk_is_busy_share_one_sync()
    {
        FaultStorage disk = CreateWithSharedSync();
        ObjectStore store = ObjectStore.Open(disk, Options);
        await Submit(store, new CreateCollection());
        int commits = 0;
        disk.Fault = (call, name) => commits += call == DiskCall.Sync && CallBlocker.IsWal(name) ? 1 : 0;
        using var busy = new CallBlocker(disk, static (call, name) => call == DiskCall.Sync && CallBlocker.IsWal(name));
        Task first = Submit(store, new SetMeta("n", new byte[] { 1 }));
        await busy.WaitUntilBlockedAsync();
        int before = disk.EventCount;
        Task[] others =
        [
            .. Enumerable
                .Range(0, 5)
                .Select(i =>
                    Submit(store, new WriteData(GetObjectId($"{i}"), 0, RandomNumberGenerator.GetBytes(100_000)))
                ),
        ];
        // Ignore the zero-filling of preallocated WAL files.
        Assert.DoesNotContain(disk.GetEventsAfter(before).OfType<WriteEvent>(), static e =>
            e.Data.Length >= 100_000 && e.Data.AsSpan().ContainsAnyExcept((byte)0)
        );
        busy.Release();
        await Task.WhenAll([first, .. others]);

        Assert.Equal(2, commits);
        await store.CloseWithoutCheckpointAsync();
    }

    private static Task Submit(ObjectStore store, params StoreOp[] ops)
    {
        var transaction = new StoreTransaction();
        foreach (StoreOp op in ops)
        {
            transaction.Add(op);
        }

        return store.SubmitAsync(Pg, transaction, CancellationToken.None).AsTask();
    }

    private static FaultStorage CreateWithSharedSync()
    {
        var disk = new FaultStorage { HasSharedSync = true };
        ObjectStore.Create(disk, TemporaryStore.Identity, Options);
        return disk;
    }

    private static FaultStorage CreateOnDevice()
    {
        var disk = new FaultStorage();
        using var storage = new DeviceStorage(FaultDevice.Create(disk));
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        return disk;
    }

    private static ObjectStore Open(FaultStorage disk) =>
        ObjectStore.Open(new DeviceStorage(disk.Open(FaultDevice.Name, create: false)), Options);

    /// <summary>The disk as it is when the last transaction has been acknowledged.</summary>
    private static async Task<FaultStorage> SubmitAndCopy(FaultStorage disk, params StoreTransaction[] transactions)
    {
        ObjectStore store = Open(disk);
        foreach (StoreTransaction transaction in transactions)
        {
            await store.SubmitAsync(Pg, transaction, CancellationToken.None);
        }

        FaultStorage copy = disk.Copy();
        await store.CloseWithoutCheckpointAsync();
        return copy;
    }

    private static ObjectId GetObjectId(string name) => new(1, "", name);
}
