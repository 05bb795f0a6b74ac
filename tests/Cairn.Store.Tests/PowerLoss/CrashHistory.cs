using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Reading;
using Cairn.Store.Tests.Faults;
using Cairn.Store.Tests.Model;
using Cairn.Store.Tools;

namespace Cairn.Store.Tests.PowerLoss;

/// <summary>
/// A random history on a simulated disk. A crash always leaves a prefix of it, so the history can continue from there
/// and crash again.
/// </summary>
internal sealed class CrashHistory
{
    /// <summary>The number of transactions that a store runs after a crash before it crashes again.</summary>
    public const int TransactionsAfterCrash = 8;

    private const int EventsDuringCheckpoint = 20;
    private static readonly TimeSpan MaxDelay = TimeSpan.FromMilliseconds(10);
    private static readonly IndexCache.Pool Indexes = new();

    /// <summary>
    /// Small limits, so that files roll over, segments fill up and maintenance runs within a few transactions.
    /// </summary>
    private readonly StoreOptions _options = TemporaryStore.Small with
    {
        MaxWalBytes = 1 << 20,
        MaxStagedBytes = 128 << 10,
        WalFileBytes = 256 << 10,
        IndexMemoryBytes = 8 << 20,
        IndexPool = Indexes,
        WalSealDelay = TimeSpan.FromMilliseconds(1),
    };

    private readonly List<(PgId Pg, StoreTransaction Transaction)> _transactions = [];

    /// <summary>The expected content of the store after each number of transactions, from none to all.</summary>
    private readonly List<string> _states = [];

    /// <summary>The content of the disk images already checked, by digest.</summary>
    private readonly Dictionary<UInt128, string> _found = [];
    private readonly int _seed;
    private readonly bool _onDevice;
    private readonly bool _split;

    private readonly int _count;
    private readonly bool _churn;

    /// <param name="onDevice">Whether the store is on a raw device, which is the simulated disk's only file.</param>
    /// <param name="churn">
    /// Whether to overwrite a little live data in a store so small that segments are constantly cleaned and reused,
    /// instead of using a mix of all operations.
    /// </param>
    /// <param name="split">Whether the store also has a fast device for its WAL and index.</param>
    public CrashHistory(int seed, bool onDevice, bool churn, bool split = false)
    {
        _split = split;
        _seed = seed;
        _onDevice = onDevice;
        _churn = churn;
        _count = churn ? 110 : 60;

        // Two histories in ten have small index tables, so that each merge of index runs takes several steps.
        bool hasSmallTables = seed % 10 is 3 or 4;
        _options = _options with { IndexTableBytes = hasSmallTables ? 16 << 10 : 0 };
        if (seed % 2 == 1)
        {
            _options = _options with { InPlaceDestageDelay = seed % 3 };
        }

        if (churn)
        {
            // On a device, the WAL holds two of the segments. Any pause is long enough to pre-zero one.
            int unsplitCapacity = (onDevice ? 7 : 6) << 20;
            int capacity = split ? 9 << 19 : unsplitCapacity;
            _options = _options with { CapacityBytes = capacity, IdleTimeout = TimeSpan.FromMilliseconds(1) };
        }

        var transactionGenerator = new TransactionGenerator(seed, largeBytesMax: 100_000);
        var random = new Random(seed);
        var model = new ModelStore();
        _states.Add(model.Describe());
        for (int i = 0; i < _count + TransactionsAfterCrash; i++)
        {
            (PgId pg, StoreTransaction transaction) = churn ? CreateOverwrite(i, random) : transactionGenerator.Next();
            if (!churn && seed % 4 == 1 && i == _count / 3)
            {
                AddLargeLog(transaction, random);
            }

            _transactions.Add((pg, transaction));
            model.Apply(pg, transaction);
            _states.Add(model.Describe());
        }
    }

    /// <summary>The number of distinct disk images checked.</summary>
    public int DistinctImages => _found.Count;

    /// <summary>The ring that commits whatever it can in three of every five histories.</summary>
    public FaultRing Ring { get; } = new();

    /// <summary>Runs the entire history on a new disk.</summary>
    public async Task<FaultStorage> Record(bool honorsSyncs)
    {
        var storage = new FaultStorage { NotesFirstWrites = !_onDevice || _seed % 4 == 0 };
        if (_split)
        {
            FaultDevice.CreatePair(storage).Dispose();
        }
        else if (_onDevice)
        {
            FaultDevice.Create(storage).Dispose();
        }

        ObjectStore.Create(OpenStorage(storage), TemporaryStore.Identity, _options);
        storage.HonorsSyncs = honorsSyncs;
        storage.Record(new AcknowledgedEvent(0));
        if (_churn)
        {
            // Slow down checkpoints so that many writes happen during each one, unless those writes are waiting for it.
            storage.Fault = (call, name) =>
            {
                if (call == DiskCall.Write && name.StartsWith("index/", StringComparison.Ordinal))
                {
                    storage.WaitForEvents(EventsDuringCheckpoint, MaxDelay);
                }
            };
        }

        await Run(storage, 0, _count, new Random(_seed));
        return storage;
    }

    /// <summary>
    /// Opens the store and continues after the first <paramref name="done"/> transactions, with checkpoints and
    /// restarts in between.
    /// </summary>
    public async Task Run(FaultStorage storage, int done, int count, Random random)
    {
        ObjectStore store = ObjectStore.Open(OpenStorage(storage), _options);
        var sink = new RecordingSink(storage, done);
        bool usesRing = _seed % 5 >= 2;
        for (int i = done; i < done + count; i++)
        {
            (PgId pg, StoreTransaction transaction) = _transactions[i];
            if (!usesRing)
            {
                store.Submit(pg, transaction, sink, (ulong)(i + 1));
            }
            else
            {
                // Submit the way an OSD's loop does.
                store.Submit(pg, transaction, sink, (ulong)(i + 1), more: true);
                Ring.RunOnLoop(store.Kick);
            }

            if (random.Next(_churn ? 8 : 2) == 0)
            {
                await sink.WaitFor(i + 1);
            }

            switch (random.Next(15))
            {
                case 0:
                    await store.CheckpointAsync();
                    break;
                case 1:
                    await store.CloseWithoutCheckpointAsync();
                    store = ObjectStore.Open(OpenStorage(storage), _options);
                    break;
            }
        }

        if (random.Next(3) == 0)
        {
            await store.CloseWithoutCheckpointAsync();
        }
        else
        {
            await store.DisposeAsync();
        }
    }

    /// <summary>
    /// Loads the store left by a crash, and asserts that it contains all acknowledged transactions and no partial ones,
    /// and passes fsck.
    /// </summary>
    /// <returns>The number of transactions in the store.</returns>
    public async Task<int> Check(FaultStorage storage, int acknowledged, string context)
    {
        // The disk does not change between two writes, so reuse the content found earlier and compare it with what has
        // been acknowledged since.
        UInt128 digest = storage.ComputeDigest();
        if (!_found.TryGetValue(digest, out string? found))
        {
            found = await LoadAndDescribe(storage, context);
            _found.Add(digest, found);
        }

        int state = _states.FindIndex(acknowledged, s => s == found);
        Assert.True(
            state >= 0,
            $"seed {_seed}, {context}: {acknowledged} acknowledged, "
                + $"found {_states.IndexOf(found)}:\n{found}\nexpected:\n{_states[acknowledged]}"
        );
        return state;
    }

    private async Task<string> LoadAndDescribe(FaultStorage storage, string context)
    {
        try
        {
            using EngineContext engine = StoreLoader.Load(OpenStorage(storage), _options);
            IReadOnlyList<string> errors = Fsck.Run(engine).Errors;
            Assert.True(errors.Count == 0, $"seed {_seed}, {context}: fsck: {string.Join("; ", errors)}");
            return await StoreFormatter.Describe(new StoreView(engine));
        }
        catch (Exception e) when (e is not Xunit.Sdk.XunitException)
        {
            throw new InvalidOperationException($"seed {_seed}, {context}: {e.Message}", e);
        }
    }

    /// <summary>
    /// Creates an overwrite such that an eighth of each segment stays live for longer than it takes to write all
    /// segments, so none is free without cleaning. Half of the data is bulk; the other half is just below that size and
    /// is destaged in place.
    /// </summary>
    private static (PgId Pg, StoreTransaction Transaction) CreateOverwrite(int number, Random random)
    {
        byte[] data = new byte[number % 16 < 8 ? 64 << 10 : 60 << 10];
        random.NextBytes(data);
        int eighth = number % 8;
        string name = eighth == 0 ? $"cold{number / 8 % 14}" : $"hot{eighth}";
        StoreTransaction transaction = new StoreTransaction()
            .Add(new CreateCollection())
            .Add(new WriteData(new ObjectId(1, "", name), 0, data));
        return (new PgId(1, 0), transaction.Add(new SetMeta("n", BitConverter.GetBytes(number))));
    }

    /// <summary>
    /// Adds more data than fits in a WAL file or a segment, like the log that a PG merges after its OSD was down.
    /// </summary>
    private static void AddLargeLog(StoreTransaction transaction, Random random)
    {
        for (int i = 0; i < 150; i++)
        {
            byte[] entry = new byte[4096];
            random.NextBytes(entry);
            transaction.Add(new SetMeta($"merged{i:d3}", entry));
        }
    }

    private IBlockStorage OpenStorage(FaultStorage disk)
    {
        if (_split)
        {
            return FaultDevice.OpenPair(disk);
        }

        return _onDevice ? new DeviceStorage(disk.Open(FaultDevice.Name, create: false)) : disk;
    }

    /// <summary>Records each acknowledgment in the disk's history, and checks that they arrive in order.</summary>
    private sealed class RecordingSink(FaultStorage storage, int count) : ICommitSink
    {
        private readonly object _lock = new();
        private int _count = count;

        public void OnCommitted(PgId pg, ulong token)
        {
            storage.Record(new AcknowledgedEvent((int)token));
            lock (_lock)
            {
                Assert.Equal(_count + 1, (int)token);
                _count = (int)token;
                Monitor.PulseAll(_lock);
            }
        }

        public Task WaitFor(int count) =>
            Task.Run(() =>
            {
                lock (_lock)
                {
                    while (_count < count)
                    {
                        Assert.True(Monitor.Wait(_lock, Hang.Limit), "no acknowledgement within the time limit");
                    }
                }
            });
    }
}
