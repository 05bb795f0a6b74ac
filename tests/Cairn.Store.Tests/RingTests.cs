using System.Threading.Channels;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Rings;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests commits and reads through the caller's ring.</summary>
public sealed class RingTests
{
    private static readonly PgId Pg = new(1, 0);
    private static readonly ObjectId Id = new(1, "", "a");
    private static readonly TimeSpan Limit = Hang.Limit;
    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        MaxCacheBytes = 0,
        MaxInFlightTransactions = 3,
    };
    private static readonly byte[] Data = [.. Enumerable.Range(0, 256 << 10).Select(static i => (byte)(i * 31 / 7))];

    [Fact]
    public async Task A_throttled_loop_does_not_deadlock_on_its_own_ring()
    {
        await using ObjectStore store = await OpenAsync(new FaultStorage());
        var ring = new FaultRing(isPolled: false);
        var sink = new Sink();
        await Task.Run(() => CommitUntil(store, ring, sink, () => ring.Writes >= 3)).WaitAsync(Limit);

        // The last batch may remain on the ring if no submitter is throttled.
        await store.SubmitAsync(Pg, CreateSmallTransaction(0), CancellationToken.None).AsTask().WaitAsync(Limit);
        Assert.Equal(sink.Submitted, sink.Durable);
    }

    [Theory]
    [InlineData(InjectedFault.Error)]
    [InlineData(InjectedFault.ShortWrite)]
    public async Task A_failed_write_stops_the_store_and_a_short_write_is_retried(InjectedFault fault)
    {
        var disk = new FaultStorage();
        ObjectStore store = await OpenAsync(disk);
        var ring = new FaultRing();
        var sink = new Sink();
        int failed = 0;
        int durableAtFailure = 0;
        disk.Fault = (call, name) =>
        {
            if (
                call == DiskCall.Write
                && DiskRing.Current == ring
                && CallBlocker.IsWal(name)
                && Interlocked.Increment(ref failed) == 1
            )
            {
                durableAtFailure = sink.Durable;
                throw fault == InjectedFault.Error ? new IOException("injected") : new ShortWriteException(name);
            }
        };
        await Record.ExceptionAsync(() =>
            Task.Run(() => CommitUntil(store, ring, sink, () => failed > 0)).WaitAsync(Limit)
        );

        // The loop ends as soon as the write has started. Only a write that has been acknowledged must survive the
        // power cuts.
        await Task.WhenAny(sink.WaitUntilDurableAsync(), store.Failed).WaitAsync(Limit);
        int acknowledged = sink.Durable;
        int eventsBeforeClose = disk.Events.Count;
        await store.DisposeAsync();

        // The checkpoint of a clean shutdown would hide an incomplete write, so also cut the power before it.
        for (int seed = 0; seed < 8; seed++)
        {
            await using ObjectStore recovered = ObjectStore.Open(
                new PowerLossSimulator(disk.Events).CreateImageAt(eventsBeforeClose, seed),
                Options
            );
            Assert.InRange(BitConverter.ToInt32(recovered.GetMeta(Pg, "n")), acknowledged, sink.Submitted);
        }

        Assert.Equal(fault == InjectedFault.Error, store.Failed.IsCompleted);
        Assert.Equal(fault == InjectedFault.Error ? durableAtFailure : sink.Submitted, sink.Durable);
        await using ObjectStore again = ObjectStore.Open(
            new PowerLossSimulator(disk.Events).CreateImageAt(disk.Events.Count, seed: 1),
            Options
        );
        Assert.Equal(sink.Durable, BitConverter.ToInt32(again.GetMeta(Pg, "n")));
    }

    [Fact]
    public async Task A_read_returns_correct_data_or_an_error_despite_disk_and_page_cache_faults()
    {
        var disk = new FaultStorage();
        await using ObjectStore store = await OpenAsync(disk);
        var ring = new FaultRing();
        await AssertReadAsync(126_000, 9_000); // This range spans two chunks.
        Assert.Equal(2, ring.Reads);

        disk.IsPageCacheCorrupt = true;
        await AssertReadAsync(8192, 4096);

        disk.Fault = static (call, name) =>
        {
            if (call == DiskCall.Read)
            {
                throw new IOException($"{name}: injected");
            }
        };
        await Assert.ThrowsAsync<ObjectCorruptException>(() => AssertReadAsync(40_960, 4096));
        Assert.Equal(4, ring.Reads);
        disk.Fault = null;

        async Task AssertReadAsync(int offset, int length)
        {
            using StoreBuffer? read = await ring.RunOnLoop(() =>
                store.ReadAsync(Pg, Id, (ulong)offset, length, CancellationToken.None)
            );
            Assert.Equal(Data.AsMemory(offset, length), read!.Memory);
        }
    }

    [Theory]
    [InlineData(0, 256 << 10, 1)]
    [InlineData(8192, 160 << 10, 1)]
    [InlineData(100, 160 << 10, 0)]
    public async Task A_large_read_takes_one_operation_of_the_ring_if_it_is_aligned(
        int offset,
        int length,
        int ringReads
    )
    {
        await using ObjectStore store = await OpenAsync(new FaultStorage());
        FaultRing ring = new();

        using StoreBuffer? read = await ReadAsync(store, ring, offset, length);

        Assert.Equal(Data.AsMemory(offset, length), read!.Memory);
        Assert.Equal(ringReads, ring.Reads);
    }

    [Fact]
    public async Task A_large_read_through_the_ring_reports_a_flipped_bit()
    {
        FaultStorage disk = new();
        await using ObjectStore store = await OpenAsync(disk);
        FaultRing ring = new();
        (_, FaultInode segment) = disk.Names.Single(static file => StartsWithData(file.Value));
        segment.Flip(bit: (Data.Length - 1) * 8);

        await Assert.ThrowsAsync<ObjectCorruptException>(() => ReadAsync(store, ring, offset: 0, Data.Length));

        Assert.Equal(1, ring.Reads);
    }

    [Fact]
    public async Task A_large_read_that_fails_on_the_ring_is_repeated()
    {
        FaultStorage disk = new();
        await using ObjectStore store = await OpenAsync(disk);
        FaultRing ring = new();
        disk.Fault = static (call, name) =>
        {
            if (call == DiskCall.Read && DiskRing.Current is not null)
            {
                throw new IOException($"{name}: injected");
            }
        };

        using StoreBuffer? read = await ReadAsync(store, ring, offset: 0, Data.Length);

        Assert.Equal(Data, read!.Memory);
        Assert.Equal(1, ring.Reads);
    }

    [Fact]
    public async Task Cold_reads_fill_the_page_cache_slowly_until_it_has_all_of_the_data()
    {
        await using ObjectStore store = await OpenAsync(new FaultStorage());
        FaultRing ring = new();
        Random random = new(1);
        int[] blocks = [.. Enumerable.Range(1, (Data.Length / 4096) - 1)];
        List<int> misses = [];
        while (misses is not [.., 0] && misses.Count < 100)
        {
            int before = ring.Reads;
            random.Shuffle(blocks);
            foreach (int block in blocks)
            {
                (
                    await ring.RunOnLoop(() =>
                        store.ReadAsync(Pg, Id, (ulong)block * 4096, 4000, CancellationToken.None)
                    )
                )!.Dispose();
            }

            misses.Add(ring.Reads - before);
        }

        Assert.InRange(misses[1], blocks.Length / 2, blocks.Length);
        Assert.Equal(0, misses[^1]);
    }

    [Fact]
    public async Task Closing_the_store_waits_for_a_read_on_the_thread_pool()
    {
        var disk = new FaultStorage();
        ObjectStore store = await OpenAsync(disk);
        using var held = new CallBlocker(disk, static (call, name) =>
            call == DiskCall.Read && name.StartsWith("data/", StringComparison.Ordinal)
        );
        Task<StoreBuffer?> read = store.ReadUncachedAsync(Pg, Id, 0, Data.Length, CancellationToken.None).AsTask();
        await held.WaitUntilBlockedAsync();

        // Closing makes a checkpoint, waits for reads, and then stops maintenance. This scheduler runs continuations in
        // order, so closing is past its checkpoint when ours completes. Unless it is waiting for the read, it has
        // stopped maintenance, and the next fails.
        TaskFactory inOrder = new(new ConcurrentExclusiveSchedulerPair().ExclusiveScheduler);
        Task closed = await inOrder.StartNew(() => store.DisposeAsync().AsTask());
        Exception? failure = await Record.ExceptionAsync(() =>
            inOrder
                .StartNew(async () =>
                {
                    await store.CheckpointAsync();
                    await store.CheckpointAsync();

                    // A request may still join the round that was running when maintenance was stopped.
                    await store.CheckpointAsync();
                })
                .Unwrap()
                .WaitAsync(Limit)
        );
        bool hasWaited = failure is null && !closed.IsCompleted;
        held.Release();
        Assert.True(hasWaited, "the store shut down while a read was in progress");
        using StoreBuffer? buffer = await read.WaitAsync(Limit);
        Assert.Equal(Data, buffer!.Memory);
        await closed.WaitAsync(Limit);
    }

    [Fact]
    public async Task The_kernel_ring_commits_and_reads()
    {
        using IoUringDiskRing ring = CreateKernelRing();
        using var directory = new TemporaryStore(Options, DiskDirectory.Create());
        var sink = new Sink();
        await using (ObjectStore store = await FillAsync(await directory.OpenAsync(Options)))
        {
            List<(int Offset, Task<StoreBuffer?> Read)> reads = [];
            try
            {
                // Only a read that misses the page cache reaches the ring, but the check for a hit starts readahead,
                // which may complete before the check returns. So new data is written and read until there is a miss.
                for (int round = 0; !ring.IsBusy; round++)
                {
                    Assert.True(round < 1000, "no read was submitted to the ring");
                    DiskRing.Current = null;
                    await store.SubmitAsync(
                        Pg,
                        CreateSmallTransaction(0).Add(new WriteData(Id, 0, Data)),
                        CancellationToken.None
                    );
                    DiskRing.Current = ring;
                    for (int offset = 1; offset < Data.Length - 5000; offset += 20_000)
                    {
                        reads.Add(
                            (offset, store.ReadAsync(Pg, Id, (ulong)offset, 5000, CancellationToken.None).AsTask())
                        );
                    }
                }

                for (int commits = 0; commits < 20 || ring.IsBusy; ring.Poll(waitMs: 10))
                {
                    if (!ring.IsBusy)
                    {
                        store.Submit(Pg, CreateSmallTransaction(++sink.Submitted), sink, 0, more: true);
                        store.Kick();
                        commits += ring.IsBusy ? 1 : 0;
                    }
                }
            }
            finally
            {
                DiskRing.Current = null;
            }

            foreach ((int offset, Task<StoreBuffer?> read) in reads)
            {
                using StoreBuffer? buffer = await read;
                Assert.Equal(Data.AsMemory(offset, 5000), buffer!.Memory);
            }
        }

        await using ObjectStore again = await directory.OpenAsync(Options);
        Assert.Equal(sink.Submitted, BitConverter.ToInt32(again.GetMeta(Pg, "n")));
    }

    private static IoUringDiskRing CreateKernelRing()
    {
        try
        {
            return new IoUringDiskRing();
        }
        catch (IOException e)
        {
            Assert.Skip(e.Message);
            throw;
        }
    }

    /// <summary>
    /// Submits until the condition holds. A commit uses the ring only while the commit thread sleeps, so this may take
    /// several attempts.
    /// </summary>
    private static void CommitUntil(ObjectStore store, FaultRing ring, Sink sink, Func<bool> isDone) =>
        ring.RunOnLoop(() =>
        {
            while (!isDone())
            {
                store.Submit(Pg, CreateSmallTransaction(++sink.Submitted), sink, 0, more: true);
                store.Kick();
                Thread.Yield();
            }
        });

    /// <summary>It fills more than half of a WAL block, so a short write always loses a part of it.</summary>
    private static StoreTransaction CreateSmallTransaction(int number) =>
        new StoreTransaction()
            .Add(new SetMeta("n", BitConverter.GetBytes(number)))
            .Add(new SetMeta("padding", Data[..3000]));

    private static Task<StoreBuffer?> ReadAsync(ObjectStore store, FaultRing ring, int offset, int length) =>
        ring.RunOnLoop(() => store.ReadAsync(Pg, Id, (ulong)offset, length, CancellationToken.None).AsTask());

    private static bool StartsWithData(FaultInode file)
    {
        if (file.Length < Data.Length)
        {
            return false;
        }

        byte[] content = new byte[Data.Length];
        file.Read(0, content);
        return content.SequenceEqual(Data);
    }

    private static Task<ObjectStore> OpenAsync(FaultStorage disk)
    {
        ObjectStore.Create(disk, TemporaryStore.Identity, Options);
        return FillAsync(ObjectStore.Open(disk, Options));
    }

    private static async Task<ObjectStore> FillAsync(ObjectStore store)
    {
        await store.SubmitAsync(Pg, new StoreTransaction().Add(new CreateCollection()), CancellationToken.None);
        await store.SubmitAsync(Pg, CreateSmallTransaction(0).Add(new WriteData(Id, 0, Data)), CancellationToken.None);
        return store;
    }

    private sealed class Sink : ICommitSink
    {
        private readonly Channel<bool> _commits = Channel.CreateUnbounded<bool>();
        private int _durable;

        public int Submitted { get; set; }

        public int Durable => Volatile.Read(ref _durable);

        public void OnCommitted(PgId pg, ulong token)
        {
            Interlocked.Increment(ref _durable);
            _commits.Writer.TryWrite(true);
        }

        public async Task WaitUntilDurableAsync()
        {
            while (Durable < Submitted)
            {
                await _commits.Reader.ReadAsync();
            }
        }
    }
}
