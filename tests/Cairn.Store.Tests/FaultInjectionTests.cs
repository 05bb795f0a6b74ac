using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Extents;
using Cairn.Store.Index;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tests.Model;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>
/// Injects failing calls, full disks and bit flips, which must result in an error or the correct data, never wrong
/// data.
/// </summary>
public sealed class FaultInjectionTests
{
    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        MaxWalBytes = 1 << 20,
        MaxStagedBytes = 256 << 10,
        WalFileBytes = 256 << 10,
        IndexMemoryBytes = 8 << 20,
        IndexPool = new IndexCache.Pool(),
    };

    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");

    [Theory]
    [InlineData(InjectedFault.Error)]
    [InlineData(InjectedFault.ErrorOnce)]
    [InlineData(InjectedFault.Full)]
    [InlineData(InjectedFault.FullOnce)]
    [InlineData(InjectedFault.ShortWrite)]
    [InlineData(InjectedFault.Slow)]
    public async Task A_restart_after_any_failed_call_recovers_all_acknowledged_transactions(InjectedFault fault)
    {
        int stops = 0;
        int runs = 0;

        // The steps are odd, so that the runs alternate between committing with and without a ring.
        int step = fault == InjectedFault.Slow ? Campaign.Choose(quick: 101, full: 13) : 13;
        for (int failing = 1; failing < 400; failing += step, runs++)
        {
            var storage = new FaultStorage();
            ObjectStore.Create(storage, TemporaryStore.Identity, Options);
            int calls = 0;
            storage.Fault = (call, name) =>
            {
                // Reads are excluded: a read error affects only the reader, or fails the startup.
                if (call is not (DiskCall.Read or DiskCall.Open))
                {
                    Inject(fault, Interlocked.Increment(ref calls) - failing, $"{call} {name}: injected");
                }
            };
            (List<string> states, int acknowledged) = await RunUntilFailure(storage, failing);
            stops += acknowledged < states.Count - 1 ? 1 : 0;
            if (stops > 5)
            {
                // A short campaign tests only a sample of the later calls.
                step = Campaign.Choose(quick: 39, full: 13);
            }

            storage.Fault = null;
            Assert.Empty(RunFsck(storage).Errors);
            ObjectStore store = ObjectStore.Open(storage, Options);
            string found = await StoreFormatter.Describe(store);
            await store.CloseWithoutCheckpointAsync();
            Assert.True(
                states.FindIndex(acknowledged, s => s == found) >= 0,
                $"failing call {failing}: {acknowledged} acknowledged, found {states.IndexOf(found)}"
            );
        }

        Assert.True(fault == InjectedFault.Slow ? stops == 0 : stops > 5, $"{stops} of {runs} runs hit a failure");
    }

    [Fact]
    public async Task A_read_error_during_startup_is_reported_and_a_later_startup_succeeds()
    {
        (FaultStorage storage, string createContent) = await PopulatedStorage.Create(Options, clean: false);
        for (int failing = 1; failing < 40; failing++)
        {
            FaultStorage copy = storage.Copy();
            int calls = 0;
            copy.Fault = (call, name) =>
            {
                if (call is DiskCall.Read or DiskCall.Open && ++calls == failing)
                {
                    throw new IOException($"{call} {name}: injected");
                }
            };
            try
            {
                await ObjectStore.Open(copy, Options).CloseWithoutCheckpointAsync();
            }
            catch (IOException)
            {
                // The error was reported.
            }

            copy.Fault = null;
            ObjectStore store = ObjectStore.Open(copy, Options);
            Assert.Equal(createContent, await StoreFormatter.Describe(store));
            await store.CloseWithoutCheckpointAsync();
        }
    }

    [Fact]
    public async Task An_unreadable_block_fails_only_the_reads_of_that_block()
    {
        (FaultStorage storage, string createContent) = await PopulatedStorage.Create(
            Options with
            {
                MaxCacheBytes = 0,
            },
            clean: true
        );
        ObjectStore store = ObjectStore.Open(storage, Options with { MaxCacheBytes = 0 });
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal))
            {
                throw new IOException($"{name}: injected");
            }
        };
        await Assert.ThrowsAsync<ObjectCorruptException>(() => StoreFormatter.Describe(store));
        Assert.False(store.Failed.IsCompleted);
        storage.Fault = null;
        Assert.Equal(createContent, await StoreFormatter.Describe(store));
        await store.DisposeAsync();
    }

    /// <summary>The next write would find a file of the right length, but a power loss would lose its name.</summary>
    [Fact]
    public async Task The_store_fails_if_it_cannot_make_a_segment_name_durable()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        int failed = 0;
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.SyncDirectory && name == "data" && Interlocked.Increment(ref failed) == 1)
            {
                throw new IOException("injected");
            }
        };
        await Assert.ThrowsAnyAsync<IOException>(() => Write(store, 200_000));
        await Assert.ThrowsAsync<StoreFailedException>(() => Write(store, 200_000));
        await store.DisposeAsync();
    }

    [Fact]
    public void Startup_syncs_the_segment_names_that_a_killed_process_may_have_created()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        var synced = new List<string>();
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.SyncDirectory)
            {
                synced.Add(name);
            }
        };
        StoreLoader.Load(storage, Options).Dispose();
        Assert.Contains("data", synced);
    }

    [Fact]
    public async Task A_rejected_transaction_changes_nothing_and_the_store_keeps_running()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        await Assert.ThrowsAsync<InvariantException>(() => Write(store, 1)); // There is no collection.
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        StoreTransaction tooFar = new StoreTransaction()
            .Add(new WriteData(Id, 0, new byte[200_000]))
            .Add(new TruncateData(Id, ulong.MaxValue));
        await Assert.ThrowsAsync<ArgumentException>(() =>
            store.SubmitAsync(Pg, tooFar, CancellationToken.None).AsTask()
        );
        await Assert.ThrowsAsync<StoreFullException>(() => Write(store, 80 << 20));
        Assert.False(store.TryStat(Pg, Id, out _));
        await Write(store, 200_000);
        await store.DisposeAsync();
        store = ObjectStore.Open(storage, Options);
        Assert.Equal(200_000, store.Usage.DataBytes);
        await store.DisposeAsync();
    }

    [Fact]
    public async Task No_transaction_is_accepted_after_one_was_partially_applied()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await Write(store, 200_000);
        await store.DisposeAsync();
        EngineContext engine = StoreLoader.Load(storage, Options);
        ulong uid = engine.Catalog.Find(engine.Catalog.Find(Pg)!, Id)!.Uid;
        engine.Index.Delete(new RecordKey().Chunk(new ChunkId(uid, 1))); // The transaction needs this record.

        store = ObjectStore.Start(engine);
        StoreTransaction broken = new StoreTransaction()
            .Add(new SetMeta("n", new byte[1]))
            .Add(new TruncateData(Id, 0));
        await Assert.ThrowsAsync<StoreFailedException>(() =>
            store.SubmitAsync(Pg, broken, CancellationToken.None).AsTask()
        );
        await Assert.ThrowsAsync<StoreFailedException>(() => Write(store, 1));
        await store.DisposeAsync();
        store = ObjectStore.Open(storage, Options);
        Assert.Null(store.GetMeta(Pg, "n"));
        Assert.True(store.TryStat(Pg, Id, out ObjectStat stat));
        Assert.Equal(200_000UL, stat.Size);
        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_full_store_rejects_writes_but_allows_removals()
    {
        using var directory = new TemporaryStore();
        await using ObjectStore store = await directory.OpenAsync();
        var pg = new PgId(1, 0);
        await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        byte[] data = new byte[1 << 20];
        int written = 0;
        await Assert.ThrowsAsync<StoreFullException>(async () =>
        {
            for (; written < 100; written++)
            {
                Random.Shared.NextBytes(data);
                await store.SubmitAsync(
                    pg,
                    new StoreTransaction().Add(new WriteData(new ObjectId(1, "", $"o{written}"), 0, data)),
                    CancellationToken.None
                );
            }
        });
        Assert.InRange(written, 30, 64);
        Assert.False(store.TryStat(pg, new ObjectId(1, "", $"o{written}"), out _));
        await store.SubmitAsync(
            pg,
            new StoreTransaction().Add(new SetMeta("info", new byte[100])),
            CancellationToken.None
        );
        for (int i = 0; i < written; i++)
        {
            await store.SubmitAsync(
                pg,
                new StoreTransaction().Add(new RemoveObject(new ObjectId(1, "", $"o{i}"))),
                CancellationToken.None
            );
        }

        Assert.Equal(0, store.Usage.DataBytes);
        for (int i = 0; i < 3 * written; i++)
        {
            await store.SubmitAsync(
                pg,
                new StoreTransaction().Add(new WriteData(new ObjectId(1, "", $"p{i % 20}"), 0, data)),
                CancellationToken.None
            );
        }

        Assert.False(store.Failed.IsCompleted);
    }

    [Fact]
    public async Task A_store_that_exceeds_the_space_of_its_file_system_still_allows_removals()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        ObjectStore store = ObjectStore.Open(storage, TemporaryStore.Small);
        storage.Fault = (call, name) =>
        {
            if (
                call is DiskCall.Allocate or DiskCall.Write
                && name.StartsWith("data/", StringComparison.Ordinal)
                && string.CompareOrdinal(name, "data/000024") >= 0
            )
            {
                throw new DiskFullException($"{name}: injected");
            }
        };
        var pg = new PgId(1, 0);
        await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        int written = 0;
        await Assert.ThrowsAsync<StoreFullException>(async () =>
        {
            for (; written < 100; written++)
            {
                await store.SubmitAsync(
                    pg,
                    new StoreTransaction().Add(
                        new WriteData(new ObjectId(1, "", $"o{written}"), 0, new byte[256 << 10])
                    ),
                    CancellationToken.None
                );
            }
        });
        Assert.True(store.Usage.UsedBytes > store.Usage.TotalBytes, $"{store.Usage}");
        for (int i = 0; i < written; i++)
        {
            await store.SubmitAsync(
                pg,
                new StoreTransaction().Add(new RemoveObject(new ObjectId(1, "", $"o{i}"))),
                CancellationToken.None
            );
        }

        Assert.Equal(0, store.Usage.DataBytes);
        await store.DisposeAsync();
    }

    /// <summary>
    /// For example, a backup fills the file system. The store was small and had space to grow, so it had created few
    /// segments.
    /// </summary>
    [Fact]
    public async Task A_store_keeps_running_when_other_processes_suddenly_fill_its_file_system()
    {
        var storage = new FaultStorage { FreeBytes = 1L << 30, HasSharedSync = true };
        StoreOptions options = TemporaryStore.Small with
        {
            CapacityBytes = 512 << 20,
            SegmentBytes = 4 << 20,
            WalFileBytes = 4 << 20,
            MaxWalBytes = 32 << 20,
        };
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        ObjectStore store = ObjectStore.Open(storage, options);
        var pg = new PgId(1, 0);
        await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await WriteAsync(0, 10, 256 << 10);
        await WriteAsync(10, 1500, 4096); // These writes are destaged in place.
        for (int i = 0; i < 4; i++)
        {
            await store.CheckpointAsync(); // Each checkpoint preallocates one more segment.
        }

        storage.FreeBytes = 0;
        storage.Fault = (call, name) =>
        {
            if (
                call is DiskCall.Allocate
                || (call is DiskCall.Write && name.Contains("spare", StringComparison.Ordinal))
            )
            {
                throw new DiskFullException($"{name}: injected");
            }
        };
        for (int i = 0; i < 5000; i++)
        {
            // Fill the WAL several times.
            await store.SubmitAsync(
                pg,
                new StoreTransaction().Add(new RemoveObject(new ObjectId(1, "", "o0"))),
                CancellationToken.None
            );
        }

        await Assert.ThrowsAsync<StoreFullException>(() => WriteAsync(10, 200, 256 << 10));
        Assert.False(store.Failed.IsCompleted);
        storage.Fault = null;
        await store.DisposeAsync();

        async Task WriteAsync(int from, int to, int bytes)
        {
            for (int i = from; i < to; i++)
            {
                await store.SubmitAsync(
                    pg,
                    new StoreTransaction().Add(new WriteData(new ObjectId(1, "", $"o{i}"), 0, new byte[bytes])),
                    CancellationToken.None
                );
            }
        }
    }

    /// <summary>Checkpoints also need space, and without them no space would ever be reclaimed.</summary>
    [Fact]
    public async Task A_store_in_a_file_keeps_running_while_its_file_system_is_full()
    {
        const int Objects = 2000;
        var disk = new FaultStorage();
        IBlockFile file = disk.Open(FaultDevice.Name, create: true);
        disk.SyncDirectory("");
        file.Allocate(0, 160 << 20);
        var device = new SparseDevice(file);
        DeviceStorage.Format(device);
        StoreOptions options = TemporaryStore.Small with
        {
            CapacityBytes = 128 << 20,
            SegmentBytes = 2 << 20,
            WalFileBytes = 1 << 20,
            MaxWalBytes = 16 << 20,
        };
        ObjectStore.Create(new DeviceStorage(device), TemporaryStore.Identity, options);
        ObjectStore store = ObjectStore.Open(new DeviceStorage(device), options);
        var pg = new PgId(1, 0);
        var written = new int[Objects];
        await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await WriteAllAsync(0);
        for (int i = 0; i < 4; i++)
        {
            await store.CheckpointAsync(); // Each checkpoint preallocates one more segment.
        }

        device.IsFull = true;
        for (int round = 1; round <= Campaign.Choose(quick: 4, full: 10); round++)
        {
            try
            {
                await WriteAllAsync(round);
            }
            catch (StoreFullException)
            {
                // There is no space for both the old and the new data. Removals still work.
            }

            await store.CheckpointAsync();
            if (round % 3 == 0)
            {
                await store.CloseWithoutCheckpointAsync();
                store = ObjectStore.Open(new DeviceStorage(device), options);
            }
        }

        for (int i = 0; i < Objects; i++)
        {
            using StoreBuffer? read = await store.ReadAsync(
                pg,
                new ObjectId(1, "", $"o{i}"),
                0,
                4096,
                CancellationToken.None
            );
            Assert.True(read!.Memory.Span.SequenceEqual(CreateContent(i, written[i])));
            await store.SubmitAsync(
                pg,
                new StoreTransaction().Add(new RemoveObject(new ObjectId(1, "", $"o{i}"))),
                CancellationToken.None
            );
        }

        device.IsFull = false;
        await WriteAllAsync(11);
        await store.CloseWithoutCheckpointAsync();

        async Task WriteAllAsync(int round)
        {
            for (int i = 0; i < Objects; i++)
            {
                await store.SubmitAsync(
                    pg,
                    new StoreTransaction().Add(new WriteData(new ObjectId(1, "", $"o{i}"), 0, CreateContent(i, round))),
                    CancellationToken.None
                );
                written[i] = round;
            }
        }

        static byte[] CreateContent(int number, int round)
        {
            byte[] createContent = new byte[4096];
            new Random(number * 100 + round).NextBytes(createContent);
            return createContent;
        }
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public async Task One_readable_copy_of_the_superblock_and_manifest_is_enough(int unreadable)
    {
        (FaultStorage storage, string createContent) = await PopulatedStorage.Create(Options, clean: true);
        Dictionary<string, int> reads = [];
        storage.Fault = (call, name) =>
        {
            if (
                call == DiskCall.Read
                && name is ("superblock" or "manifest")
                && (reads[name] = reads.GetValueOrDefault(name) + 1) == unreadable + 1
            )
            {
                throw new IOException($"{name}: injected");
            }
        };
        ObjectStore store = ObjectStore.Open(storage, Options);
        storage.Fault = null;
        Assert.Equal(createContent, await StoreFormatter.Describe(store));
        await store.CloseWithoutCheckpointAsync();
    }

    /// <summary>
    /// A partial overwrite leaves two pieces of a block. They are accounted at their actual size, and the cleaner packs
    /// them.
    /// </summary>
    [Theory]
    [InlineData(24, 512, 30_000)]
    [InlineData(40, 2100, 8_000)]
    public async Task Overwrites_smaller_than_a_block_do_not_fill_the_store(int mebibytes, int length, int writes)
    {
        using var directory = new TemporaryStore();
        ObjectStore store = await directory.OpenAsync();
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await Write(store, mebibytes << 20);
        var random = new Random(6);
        var last = Task.CompletedTask;
        for (int i = 0; i < Campaign.Choose(quick: 8_000, full: writes); i++)
        {
            byte[] piece = new byte[length];
            random.NextBytes(piece);
            ulong sector = (ulong)random.Next((mebibytes << 11) - 4);
            last = store
                .SubmitAsync(
                    Pg,
                    new StoreTransaction().Add(new WriteData(Id, sector * 512, piece)),
                    CancellationToken.None
                )
                .AsTask();
            if (i % 64 == 0)
            {
                await last;
            }
        }

        await last;
        await store.CheckpointAsync();
        Assert.Equal(mebibytes << 20, store.Usage.DataBytes);
        // Some data may not be destaged yet, and the data that it overwrote is also counted.
        long staged = TemporaryStore.Small.MaxStagedBytes;
        Assert.InRange(store.Usage.UsedBytes, store.Usage.DataBytes, store.Usage.DataBytes + staged);
        await store.DisposeAsync();
        Assert.Empty(StoreTool.Fsck(directory.Directory).Errors);
    }

    [Fact]
    public async Task The_cleaner_reclaims_the_garbage_of_continuous_small_overwrites()
    {
        using var directory = new TemporaryStore();
        var model = new ModelStore();
        ObjectStore store = await directory.OpenAsync();
        var pg = new PgId(1, 0);
        var random = new Random(5);
        async Task Submit(StoreTransaction transaction, bool wait)
        {
            model.Apply(pg, transaction);
            Task durable = store.SubmitAsync(pg, transaction, CancellationToken.None).AsTask();
            if (wait)
            {
                await durable;
            }
        }

        await Submit(new StoreTransaction().Add(new CreateCollection()), true);
        for (int o = 0; o < 10; o++)
        {
            byte[] all = new byte[3 << 20];
            random.NextBytes(all);
            await Submit(new StoreTransaction().Add(new WriteData(new ObjectId(1, "", $"o{o}"), 0, all)), true);
        }

        // Even the short campaign writes more than the store can hold without cleaning.
        byte[] piece = new byte[4096];
        for (int i = 0; i < Campaign.Choose(quick: 11_000, full: 25_000); i++)
        {
            random.NextBytes(piece);
            await Submit(
                new StoreTransaction().Add(
                    new WriteData(
                        new ObjectId(1, "", $"o{random.Next(10)}"),
                        (ulong)random.Next(768) * 4096,
                        piece.ToArray()
                    )
                ),
                i % 64 == 0
            );
        }

        Assert.Equal(model.Describe(), await StoreFormatter.Describe(store));
        await store.DisposeAsync();
        FsckReport report = StoreTool.Fsck(directory.Directory);
        Assert.Empty(report.Errors);
        Assert.True(report.BytesVerified >= 30 << 20);
    }

    private static void Inject(InjectedFault fault, int callsAfterFirst, string message)
    {
        bool once = fault is InjectedFault.ErrorOnce or InjectedFault.FullOnce or InjectedFault.ShortWrite;
        if (fault == InjectedFault.Slow)
        {
            Thread.Sleep(callsAfterFirst % 7 == 0 ? 3 : 0);
        }
        else if (callsAfterFirst == 0 || callsAfterFirst > 0 && !once)
        {
            throw fault switch
            {
                InjectedFault.Full or InjectedFault.FullOnce => new DiskFullException(message),
                InjectedFault.ShortWrite => new ShortWriteException(message),
                _ => new IOException(message),
            };
        }
    }

    private static Task Write(ObjectStore store, int length) =>
        store
            .SubmitAsync(Pg, new StoreTransaction().Add(new WriteData(Id, 0, new byte[length])), CancellationToken.None)
            .AsTask();

    private static FsckReport RunFsck(FaultStorage storage) => Tools.Fsck.Run(storage, Options);

    private static async Task<(List<string> States, int Acknowledged)> RunUntilFailure(FaultStorage storage, int seed)
    {
        var model = new ModelStore();
        var states = new List<string> { model.Describe() };
        var transactionGenerator = new TransactionGenerator(seed, largeBytesMax: 100_000);
        int acknowledged = 0;
        var ring = new FaultRing();
        ObjectStore? store = null;
        try
        {
            store = ObjectStore.Open(storage, Options);
            for (int i = 0; i < 60; i++)
            {
                (PgId pg, StoreTransaction transaction) = transactionGenerator.Next();
                model.Apply(pg, transaction);
                states.Add(model.Describe());
                await (
                    seed % 2 == 0
                        ? ring.CommitAsync(store, pg, transaction)
                        : store.SubmitAsync(pg, transaction, default).AsTask()
                );
                acknowledged = i + 1;
                if (i % 17 == 9)
                {
                    await store.CheckpointAsync();
                }
            }
        }
        catch (IOException)
        {
            // The store has failed. Only the acknowledged transactions must survive.
        }

        if (store is not null)
        {
            await store.DisposeAsync();
        }

        return (states, acknowledged);
    }
}
