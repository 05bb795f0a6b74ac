using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tests.Model;
using Cairn.Store.Tests.PowerLoss;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>
/// Tests a store on a raw device, represented by a regular file or the only file of a simulated disk.
/// </summary>
public sealed class DeviceStorageTests
{
    /// <param name="loop">Whether to use a block device, if a loop device is available.</param>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_store_on_a_device_behaves_like_a_store_in_files(bool loop)
    {
        using var testDevice = new TestDevice(64 << 20, loop);
        var model = new ModelStore();
        var transactionGenerator = new TransactionGenerator(21);
        ObjectStore.Create(testDevice.Directory, TemporaryStore.Identity, testDevice.Options);
        for (int restart = 0; restart < 4; restart++)
        {
            await using (
                ObjectStore store = await ObjectStore.OpenAsync(
                    testDevice.Directory,
                    testDevice.Options,
                    CancellationToken.None
                )
            )
            {
                Assert.Equal(model.Describe(), await StoreFormatter.Describe(store));
                for (int i = 0; i < 100; i++)
                {
                    (PgId pg, StoreTransaction transaction) = transactionGenerator.Next();
                    model.Apply(pg, transaction);
                    await store.SubmitAsync(pg, transaction, CancellationToken.None);
                }
            }

            Assert.Empty(StoreTool.Fsck(testDevice.Directory).Errors);
        }
    }

    /// <summary>This happens after a copy that filled the file's holes.</summary>
    [Fact]
    public void Space_already_allocated_to_the_file_counts_as_free_space_of_the_store()
    {
        const long Bytes = 1 << 30;
        string path = Path.Combine(Path.GetTempPath(), $"cairn-device-{Guid.NewGuid():n}");
        using (FileStream file = File.Create(path))
        {
            file.SetLength(Bytes);
        }

        try
        {
            using var device = new RawDevice(path);
            DeviceStorage.Format(device);
            using var storage = new DeviceStorage(device);
            long before = storage.FreeBytes;
            device.Allocate(0, Bytes);
            Assert.InRange(storage.FreeBytes - before, -Bytes / 2, Bytes / 2); // Other processes also use the disk.
        }
        finally
        {
            File.Delete(path);
        }
    }

    [Fact]
    public async Task A_full_device_rejects_writes_but_allows_removals()
    {
        using var testDevice = new TestDevice(24 << 20);
        ObjectStore.Create(testDevice.Directory, TemporaryStore.Identity, testDevice.Options);
        var pg = new PgId(1, 0);
        await using ObjectStore store = await ObjectStore.OpenAsync(
            testDevice.Directory,
            testDevice.Options,
            CancellationToken.None
        );
        await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        int written = 0;
        await Assert.ThrowsAsync<StoreFullException>(async () =>
        {
            for (; written < 200; written++)
            {
                await store.SubmitAsync(
                    pg,
                    new StoreTransaction().Add(new WriteData(GetObjectId(written), 0, new byte[256 << 10])),
                    CancellationToken.None
                );
            }
        });
        Assert.InRange(written, 16, 95);
        for (int i = 0; i < written; i++)
        {
            await store.SubmitAsync(
                pg,
                new StoreTransaction().Add(new RemoveObject(GetObjectId(i))),
                CancellationToken.None
            );
        }

        await store.SubmitAsync(
            pg,
            new StoreTransaction().Add(new WriteData(GetObjectId(0), 0, new byte[256 << 10])),
            CancellationToken.None
        );
        Assert.False(store.Failed.IsCompleted);
    }

    [Fact]
    public void A_device_that_is_not_empty_is_not_overwritten()
    {
        using var testDevice = new TestDevice(32 << 20);
        using (FileStream device = File.OpenWrite(testDevice.Device))
        {
            device.Position = 1080; // The offset of the ext4 magic number.
            device.Write([0x53, 0xef]);
        }

        StoreFormatException refused = Assert.Throws<StoreFormatException>(() =>
            ObjectStore.Create(testDevice.Directory, TemporaryStore.Identity, testDevice.Options)
        );
        ErrorAssert.Is(ErrorCode.NotEmpty, refused);
    }

    /// <summary>Root may run mkfs in a directory that belongs to the OSD's user.</summary>
    [Fact]
    public void A_block_file_is_private_and_is_never_created_through_a_symlink()
    {
        using var victim = new TestDevice(4096);
        Directory.CreateDirectory(victim.Directory);
        File.CreateSymbolicLink(Path.Combine(victim.Directory, "block.new"), victim.Device);

        ObjectStore.Create(
            victim.Directory,
            TemporaryStore.Identity,
            TemporaryStore.Small with
            {
                SeparateFiles = false,
            }
        );

        Assert.Equal(4096, new FileInfo(victim.Device).Length);
        Assert.Equal(
            UnixFileMode.UserRead | UnixFileMode.UserWrite,
            File.GetUnixFileMode(Path.Combine(victim.Directory, "block"))
        );
    }

    [Fact]
    public async Task A_device_cannot_be_opened_or_formatted_twice()
    {
        using var testDevice = new TestDevice(32 << 20);
        ObjectStore.Create(testDevice.Directory, TemporaryStore.Identity, testDevice.Options);
        Assert.Throws<StoreFormatException>(() =>
            ObjectStore.Create(testDevice.Directory, TemporaryStore.Identity, testDevice.Options)
        );
        await using ObjectStore store = await ObjectStore.OpenAsync(
            testDevice.Directory,
            testDevice.Options,
            CancellationToken.None
        );
        await Assert.ThrowsAsync<StoreInUseException>(() =>
            ObjectStore.OpenAsync(testDevice.Directory, testDevice.Options, CancellationToken.None)
        );
    }

    [Fact]
    public async Task Power_loss_at_any_device_write_leaves_a_prefix_with_all_acknowledged_transactions()
    {
        int cuts = await new PowerLossCampaign(77, onDevice: true).Run(honorsSyncs: true);
        Assert.True(cuts > 150 / PowerLossCampaign.Stride, $"{cuts} cut points");
    }

    [Fact]
    public void A_bit_flip_in_the_directory_is_repaired_or_reported()
    {
        var disk = new FaultStorage();
        IBlockFile device = FaultDevice.Create(disk);
        using (var storage = new DeviceStorage(device))
        {
            for (int i = 0; i < 20; i++)
            {
                storage.Open($"data/{i}", create: true).Allocate(0, 300_000);
                storage.SyncDirectory("data");
            }
        }

        var random = new Random(3);
        for (int flip = 0; flip < 200; flip++)
        {
            FaultStorage copy = disk.Copy();
            copy.Names[FaultDevice.Name].Flip(random.Next(((64 << 10) + (4 << 10)) * 8));
            try
            {
                using var storage = new DeviceStorage(copy.Open(FaultDevice.Name, create: false));
                Assert.True(storage.List("data").Count >= 19, "the directory is older than the previous version");
            }
            catch (Exception e) when (e is StoreFailedException or StoreFormatException)
            {
                // The corruption was reported.
            }
        }
    }

    [Fact]
    public void The_directory_can_be_written_when_the_underlying_file_system_is_full()
    {
        var device = new SparseDevice(FaultDevice.Create(new FaultStorage()));
        DeviceStorage.Format(device);
        device.IsFull = true;
        AddFiles(new DeviceStorage(device), 500);
        Assert.Equal(500, new DeviceStorage(device).List("data").Count);
    }

    [Fact]
    public void Deleted_files_free_space_when_the_underlying_file_system_is_full()
    {
        var device = new SparseDevice(FaultDevice.Create(new FaultStorage()));
        DeviceStorage.Format(device);
        using var storage = new DeviceStorage(device);
        storage.Open("index/spill.0", create: true).Allocate(0, 4 << 20);
        device.IsFull = true;
        storage.Delete("index/spill.0");
        storage.Open("index/spill.1", create: true).Allocate(0, 4 << 20);
    }

    /// <param name="opened">Whether the storage is opened before the file system fills up.</param>
    [Theory]
    [InlineData(true, 500)]
    [InlineData(false, 1)]
    public void A_sparse_directory_stays_intact_when_the_file_system_rejects_writes(bool opened, int minFiles)
    {
        var device = new SparseDevice(FaultDevice.Create(new FaultStorage()));
        device.IsFull = !opened;
        using var storage = new DeviceStorage(device);
        device.IsFull = false;
        AddFiles(storage, 2); // Both slots have their first block.
        device.IsFull = true;
        for (int i = 0; i < 4; i++)
        {
            try
            {
                AddFiles(storage, 500);
            }
            catch (DiskFullException)
            {
                // The error was reported.
            }
        }

        Assert.InRange(new DeviceStorage(device).List("data").Count, minFiles, 500);
    }

    [Fact]
    public async Task A_file_that_two_threads_grow_concurrently_gets_the_larger_length()
    {
        var disk = new FaultStorage();
        using var storage = new DeviceStorage(FaultDevice.Create(disk));
        using IBlockFile file = storage.Open("index/spill.0", create: true);
        using var allocating = new CallBlocker(disk, static (call, _) => call == DiskCall.Allocate);
        Task longer = Task.Run(() => file.Allocate(0, 1 << 20));
        await allocating.WaitUntilBlockedAsync();
        var shorter = new Thread(() => file.Allocate(0, 1 << 19));
        shorter.Start();
        // Wait until the thread blocks on the storage's lock.
        SpinWait.SpinUntil(() => shorter.ThreadState.HasFlag(ThreadState.WaitSleepJoin), Hang.Limit);
        allocating.Release();
        await longer;
        shorter.Join();
        Assert.Equal(1 << 20, file.Length);
    }

    [Fact]
    public void Units_are_allocated_only_once_and_coalesce_when_released()
    {
        var free = new UnitAllocator(100);
        List<AllocationUnitRange> a = free.Allocate(40)!;
        List<AllocationUnitRange> b = free.Allocate(40)!;
        Assert.Null(free.Allocate(21));
        Assert.Equal([new AllocationUnitRange(0, 40)], a);
        free.Release(a[0]);
        Assert.Equal([new AllocationUnitRange(0, 40), new AllocationUnitRange(80, 10)], free.Allocate(50));
        free.Release(new AllocationUnitRange(0, 40));
        free.Release(new AllocationUnitRange(80, 10));
        free.Release(b[0]);
        Assert.Equal([new AllocationUnitRange(0, 100)], free.Allocate(100));
        Assert.False(free.TryMarkUsed(new AllocationUnitRange(5, 1)));
    }

    private static void AddFiles(DeviceStorage storage, int count)
    {
        for (int i = 0; i < count; i++)
        {
            storage.Open($"data/{i:d6}", create: true).Dispose();
            storage.SyncDirectory("data");
        }
    }

    private static ObjectId GetObjectId(int number) => new(1, "", $"o{number}");
}
