using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tests.Model;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests;

/// <summary>Calls that fail, disks that run full, bits that flip: an error or the right answer, never a wrong one.</summary>
public sealed class FaultInjectionTests
{
    private static readonly StoreOptions Options =
        TemporaryStore.Small with
        {
            WalBytesMax = 1 << 20,
            StagedBytesMax = 256 << 10,
            WalFileBytes = 256 << 10,
            IndexMemoryBytes = 8 << 20,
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
    public async Task Whatever_call_fails_the_store_stops_or_goes_on_and_a_restart_finds_all_that_was_acknowledged(InjectedFault fault)
    {
        int stops = 0;
        int runs = 0;
        for (int failing = 1; failing < 400; failing += 13, runs++)
        {
            var storage = new FaultStorage();
            ObjectStore.Create(storage, TemporaryStore.Identity, Options);
            int calls = 0;
            storage.Fault = (call, name) =>
            {
                // Reading is not among them: what cannot be read is an error to the reader only, or fails the start.
                if (call is not (DiskCall.Read or DiskCall.Open))
                {
                    Inject(fault, Interlocked.Increment(ref calls) - failing, $"{call} {name}: injected");
                }
            };
            (List<string> states, int acknowledged) = await RunUntilFailure(storage, failing);
            stops += acknowledged < states.Count - 1 ? 1 : 0;

            storage.Fault = null;
            Assert.Empty(Fsck(storage).Errors);
            ObjectStore store = ObjectStore.Open(storage, Options);
            string found = await StoreText.Describe(store);
            await store.CloseAsync();
            Assert.True(
                states.FindIndex(acknowledged, s => s == found) >= 0,
                $"failing call {failing}: {acknowledged} acknowledged, found {states.IndexOf(found)}");
        }

        Assert.True(fault == InjectedFault.Slow ? stops == 0 : stops > 5, $"{stops} of {runs} runs met a failure");
    }

    [Fact]
    public async Task A_start_that_cannot_read_says_so_and_a_later_one_succeeds()
    {
        (FaultStorage storage, string content) = await FilledStorage.Make(Options, clean: false);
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
                await ObjectStore.Open(copy, Options).CloseAsync();
            }
            catch (IOException)
            {
                // Said so.
            }

            copy.Fault = null;
            ObjectStore store = ObjectStore.Open(copy, Options);
            Assert.Equal(content, await StoreText.Describe(store));
            await store.CloseAsync();
        }
    }

    [Fact]
    public async Task A_block_that_cannot_be_read_fails_its_readers_only()
    {
        (FaultStorage storage, string content) = await FilledStorage.Make(Options with { CacheBytesMax = 0 }, clean: true);
        ObjectStore store = ObjectStore.Open(storage, Options with { CacheBytesMax = 0 });
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal))
            {
                throw new IOException($"{name}: injected");
            }
        };
        await Assert.ThrowsAsync<ObjectCorruptException>(() => StoreText.Describe(store));
        Assert.False(store.Failed.IsCompleted);
        storage.Fault = null;
        Assert.Equal(content, await StoreText.Describe(store));
        await store.DisposeAsync();
    }

    /// <summary>The next one would find a file of the right length, and a power cut no name for it.</summary>
    [Fact]
    public async Task A_store_that_cannot_make_a_segments_name_durable_stops()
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
    public void A_start_makes_the_names_of_segments_durable_that_a_killed_process_may_have_made()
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
    public async Task A_refused_transaction_leaves_nothing_and_the_store_running()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        await Assert.ThrowsAsync<InvariantException>(() => Write(store, 1)); // There is no collection.
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        StoreTransaction tooFar = new StoreTransaction().Add(new WriteData(Id, 0, new byte[200_000])).Add(
            new TruncateData(Id, ulong.MaxValue));
        await Assert.ThrowsAsync<ArgumentException>(() => store.SubmitAsync(Pg, tooFar, CancellationToken.None).AsTask());
        await Assert.ThrowsAsync<StoreFullException>(() => Write(store, 80 << 20));
        Assert.False(store.TryStat(Pg, Id, out _));
        await Write(store, 200_000);
        await store.DisposeAsync();
        store = ObjectStore.Open(storage, Options);
        Assert.Equal(200_000, store.Usage.DataBytes);
        await store.DisposeAsync();
    }

    [Fact]
    public async Task No_transaction_follows_one_that_was_applied_in_part()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, Options);
        ObjectStore store = ObjectStore.Open(storage, Options);
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await Write(store, 200_000);
        await store.DisposeAsync();
        EngineContext engine = StoreLoader.Load(storage, Options);
        ulong uid = engine.Catalog.Find(engine.Catalog.Find(Pg)!, Id)!.Uid;
        engine.Index.Delete(new IndexKey(uid, 1, IndexKind.Chunk)); // What the transaction comes upon half way.

        store = ObjectStore.Start(engine);
        StoreTransaction broken = new StoreTransaction().Add(new SetMeta("n", new byte[1])).Add(new TruncateData(Id, 0));
        await Assert.ThrowsAsync<InvariantException>(() => store.SubmitAsync(Pg, broken, CancellationToken.None).AsTask());
        await Assert.ThrowsAsync<StoreFailedException>(() => Write(store, 1));
        await store.DisposeAsync();
        store = ObjectStore.Open(storage, Options);
        Assert.Null(store.GetMeta(Pg, "n"));
        Assert.True(store.TryStat(Pg, Id, out ObjectStat stat));
        Assert.Equal(200_000UL, stat.Size);
        await store.DisposeAsync();
    }

    [Fact]
    public async Task A_full_store_refuses_data_and_still_removes()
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
                    pg, new StoreTransaction().Add(new WriteData(new ObjectId(1, "", $"o{written}"), 0, data)), CancellationToken.None);
            }
        });
        Assert.InRange(written, 30, 64);
        Assert.False(store.TryStat(pg, new ObjectId(1, "", $"o{written}"), out _));
        await store.SubmitAsync(pg, new StoreTransaction().Add(new SetMeta("info", new byte[100])), CancellationToken.None);
        for (int i = 0; i < written; i++)
        {
            await store.SubmitAsync(pg, new StoreTransaction().Add(new RemoveObject(new ObjectId(1, "", $"o{i}"))), CancellationToken.None);
        }

        Assert.Equal(0, store.Usage.DataBytes);
        for (int i = 0; i < 3 * written; i++)
        {
            await store.SubmitAsync(
                pg, new StoreTransaction().Add(new WriteData(new ObjectId(1, "", $"p{i % 20}"), 0, data)), CancellationToken.None);
        }

        Assert.False(store.Failed.IsCompleted);
    }

    [Fact]
    public async Task A_store_that_holds_more_than_its_file_system_leaves_it_still_removes()
    {
        var storage = new FaultStorage();
        ObjectStore.Create(storage, TemporaryStore.Identity, TemporaryStore.Small);
        ObjectStore store = ObjectStore.Open(storage, TemporaryStore.Small);
        storage.Fault = (call, name) =>
        {
            if (call is DiskCall.Allocate or DiskCall.Write && name.StartsWith("data/", StringComparison.Ordinal)
                && string.CompareOrdinal(name, "data/000024") >= 0)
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
                await store.SubmitAsync(pg, new StoreTransaction().Add(
                    new WriteData(new ObjectId(1, "", $"o{written}"), 0, new byte[256 << 10])), CancellationToken.None);
            }
        });
        Assert.True(store.Usage.UsedBytes > store.Usage.TotalBytes, $"{store.Usage}");
        for (int i = 0; i < written; i++)
        {
            await store.SubmitAsync(pg, new StoreTransaction().Add(new RemoveObject(new ObjectId(1, "", $"o{i}"))), CancellationToken.None);
        }

        Assert.Equal(0, store.Usage.DataBytes);
        await store.DisposeAsync();
    }

    /// <summary>A backup beside it, say. The store was small and had room to grow, so that it had made few segments.</summary>
    [Fact]
    public async Task A_store_whose_file_system_others_fill_at_once_goes_on()
    {
        var storage = new FaultStorage { FreeBytes = 1L << 30, SyncsAsOne = true };
        StoreOptions options =
            TemporaryStore.Small with { CapacityBytes = 512 << 20, SegmentBytes = 4 << 20, WalFileBytes = 4 << 20, WalBytesMax = 32 << 20 };
        ObjectStore.Create(storage, TemporaryStore.Identity, options);
        ObjectStore store = ObjectStore.Open(storage, options);
        var pg = new PgId(1, 0);
        await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await WriteAsync(0, 10, 256 << 10);
        await WriteAsync(10, 1500, 4096); // They stay where the log has them.
        for (int i = 0; i < 4; i++)
        {
            await store.CheckpointAsync(); // Each time, one more segment is made ready.
        }

        storage.FreeBytes = 0;
        storage.Fault = (call, name) =>
        {
            if (call is DiskCall.Allocate || (call is DiskCall.Write && name.Contains("spare", StringComparison.Ordinal)))
            {
                throw new DiskFullException($"{name}: injected");
            }
        };
        for (int i = 0; i < 5000; i++)
        {
            // Fills the log some times.
            await store.SubmitAsync(pg, new StoreTransaction().Add(new RemoveObject(new ObjectId(1, "", "o0"))), CancellationToken.None);
        }

        await Assert.ThrowsAsync<StoreFullException>(() => WriteAsync(10, 200, 256 << 10));
        Assert.False(store.Failed.IsCompleted);
        storage.Fault = null;
        await store.DisposeAsync();

        async Task WriteAsync(int from, int to, int bytes)
        {
            for (int i = from; i < to; i++)
            {
                await store.SubmitAsync(pg, new StoreTransaction().Add(
                    new WriteData(new ObjectId(1, "", $"o{i}"), 0, new byte[bytes])), CancellationToken.None);
            }
        }
    }

    /// <summary>Checkpoints need room, too, and without them no room would ever be made.</summary>
    [Fact]
    public async Task A_store_in_a_file_goes_on_while_its_file_system_is_full()
    {
        const int Objects = 2000;
        var disk = new FaultStorage();
        IBlockFile file = disk.Open(FaultDevice.Name, create: true);
        disk.SyncDirectory("");
        file.Allocate(0, 160 << 20);
        var device = new SparseDevice(file);
        DeviceStorage.Format(device);
        StoreOptions options =
            TemporaryStore.Small with { CapacityBytes = 128 << 20, SegmentBytes = 2 << 20, WalFileBytes = 1 << 20, WalBytesMax = 16 << 20 };
        ObjectStore.Create(new DeviceStorage(device), TemporaryStore.Identity, options);
        ObjectStore store = ObjectStore.Open(new DeviceStorage(device), options);
        var pg = new PgId(1, 0);
        var written = new int[Objects];
        await store.SubmitAsync(pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await WriteAllAsync(0);
        for (int i = 0; i < 4; i++)
        {
            await store.CheckpointAsync(); // Each time, one more segment is made ready.
        }

        device.IsFull = true;
        for (int round = 1; round <= 10; round++)
        {
            try
            {
                await WriteAllAsync(round);
            }
            catch (StoreFullException)
            {
                // No room for both the old and the new. Removing goes on.
            }

            await store.CheckpointAsync();
            if (round % 3 == 0)
            {
                await store.CloseAsync();
                store = ObjectStore.Open(new DeviceStorage(device), options);
            }
        }

        for (int i = 0; i < Objects; i++)
        {
            using StoreBuffer? read = await store.ReadAsync(pg, new ObjectId(1, "", $"o{i}"), 0, 4096, CancellationToken.None);
            Assert.True(read!.Memory.Span.SequenceEqual(Content(i, written[i])));
            await store.SubmitAsync(pg, new StoreTransaction().Add(new RemoveObject(new ObjectId(1, "", $"o{i}"))), CancellationToken.None);
        }

        device.IsFull = false;
        await WriteAllAsync(11);
        await store.CloseAsync();

        async Task WriteAllAsync(int round)
        {
            for (int i = 0; i < Objects; i++)
            {
                await store.SubmitAsync(pg, new StoreTransaction().Add(
                    new WriteData(new ObjectId(1, "", $"o{i}"), 0, Content(i, round))), CancellationToken.None);
                written[i] = round;
            }
        }

        static byte[] Content(int number, int round)
        {
            byte[] content = new byte[4096];
            new Random(number * 100 + round).NextBytes(content);
            return content;
        }
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public async Task One_copy_of_superblock_and_manifest_that_can_not_be_read_is_enough(int unreadable)
    {
        (FaultStorage storage, string content) = await FilledStorage.Make(Options, clean: true);
        Dictionary<string, int> reads = [];
        storage.Fault = (call, name) =>
        {
            if (call == DiskCall.Read && name is ("superblock" or "manifest")
                && (reads[name] = reads.GetValueOrDefault(name) + 1) == unreadable + 1)
            {
                throw new IOException($"{name}: injected");
            }
        };
        ObjectStore store = ObjectStore.Open(storage, Options);
        storage.Fault = null;
        Assert.Equal(content, await StoreText.Describe(store));
        await store.CloseAsync();
    }

    /// <summary>Of a block written over in part, two pieces stay: they count as what they are, and the cleaner packs them.</summary>
    [Theory]
    [InlineData(24, 512, 30_000)]
    [InlineData(40, 2100, 8_000)]
    public async Task Overwriting_in_pieces_smaller_than_a_block_does_not_fill_a_store(int mebibytes, int length, int writes)
    {
        using var directory = new TemporaryStore();
        ObjectStore store = await directory.OpenAsync();
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await Write(store, mebibytes << 20);
        var random = new Random(6);
        var last = Task.CompletedTask;
        for (int i = 0; i < writes; i++)
        {
            byte[] piece = new byte[length];
            random.NextBytes(piece);
            ulong sector = (ulong)random.Next((mebibytes << 11) - 4);
            last = store.SubmitAsync(
                Pg, new StoreTransaction().Add(new WriteData(Id, sector * 512, piece)), CancellationToken.None).AsTask();
            if (i % 64 == 0)
            {
                await last;
            }
        }

        await last;
        await store.CheckpointAsync();
        Assert.Equal(mebibytes << 20, store.Usage.DataBytes);
        // Some of it may wait for the cleaner, and what it was written over is counted too.
        long staged = TemporaryStore.Small.StagedBytesMax;
        Assert.InRange(store.Usage.UsedBytes, store.Usage.DataBytes, store.Usage.DataBytes + staged);
        await store.DisposeAsync();
        Assert.Empty(StoreTool.Fsck(directory.Directory).Errors);
    }

    [Fact]
    public async Task Overwriting_in_small_pieces_for_ever_is_cleaned_up_after()
    {
        using var directory = new TemporaryStore();
        var model = new ModelStore();
        ObjectStore store = await directory.OpenAsync();
        var pg = new PgId(1, 0);
        var random = new Random(5);
        async Task Do(StoreTransaction transaction, bool wait)
        {
            model.Apply(pg, transaction);
            Task durable = store.SubmitAsync(pg, transaction, CancellationToken.None).AsTask();
            if (wait)
            {
                await durable;
            }
        }

        await Do(new StoreTransaction().Add(new CreateCollection()), true);
        for (int o = 0; o < 10; o++)
        {
            byte[] all = new byte[3 << 20];
            random.NextBytes(all);
            await Do(new StoreTransaction().Add(new WriteData(new ObjectId(1, "", $"o{o}"), 0, all)), true);
        }

        byte[] piece = new byte[4096];
        for (int i = 0; i < 25_000; i++)
        {
            random.NextBytes(piece);
            await Do(new StoreTransaction().Add(
                new WriteData(new ObjectId(1, "", $"o{random.Next(10)}"), (ulong)random.Next(768) * 4096, piece.ToArray())), i % 64 == 0);
        }

        Assert.Equal(model.Describe(), await StoreText.Describe(store));
        await store.DisposeAsync();
        FsckReport report = StoreTool.Fsck(directory.Directory);
        Assert.Empty(report.Errors);
        Assert.True(report.BytesVerified >= 30 << 20);
    }

    private static void Inject(InjectedFault fault, int callsBehindFirst, string message)
    {
        bool once = fault is InjectedFault.ErrorOnce or InjectedFault.FullOnce or InjectedFault.ShortWrite;
        if (fault == InjectedFault.Slow)
        {
            Thread.Sleep(callsBehindFirst % 7 == 0 ? 3 : 0);
        }
        else if (callsBehindFirst == 0 || callsBehindFirst > 0 && !once)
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
        store.SubmitAsync(Pg, new StoreTransaction().Add(new WriteData(Id, 0, new byte[length])), CancellationToken.None).AsTask();

    private static FsckReport Fsck(FaultStorage storage) => Tools.Fsck.Run(storage, Options);

    private static async Task<(List<string> States, int Acknowledged)> RunUntilFailure(FaultStorage storage, int seed)
    {
        var model = new ModelStore();
        var states = new List<string> { model.Describe() };
        var history = new History(seed, largeBytesMax: 100_000);
        int acknowledged = 0;
        var ring = new FaultRing();
        ObjectStore? store = null;
        try
        {
            store = ObjectStore.Open(storage, Options);
            for (int i = 0; i < 60; i++)
            {
                (PgId pg, StoreTransaction transaction) = history.Next();
                model.Apply(pg, transaction);
                states.Add(model.Describe());
                await (seed % 2 == 0 ? ring.CommitAsync(store, pg, transaction) : store.SubmitAsync(pg, transaction, default).AsTask());
                acknowledged = i + 1;
                if (i % 17 == 9)
                {
                    await store.CheckpointAsync();
                }
            }
        }
        catch (IOException)
        {
            // The store refuses; what was acknowledged counts.
        }

        if (store is not null)
        {
            await store.DisposeAsync();
        }

        return (states, acknowledged);
    }
}
