using Cairn.Store.Catalog;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Maintenance;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>The index by itself, compared with a sorted dictionary.</summary>
public sealed class IndexTests : IDisposable
{
    private static readonly StoreOptions Options = TemporaryStore.Small with
    {
        IndexMemoryBytes = 1 << 20,
        IndexTableBytes = 32 << 10,
    };

    private readonly FaultStorage _storage = new();
    private readonly SortedDictionary<byte[], byte[]> _model = new(
        Comparer<byte[]>.Create(static (a, b) => a.SequenceCompareTo(b))
    );
    private EngineContext _engine;
    private IndexRunCompactor _compactor;

    public IndexTests()
    {
        ObjectStore.Create(_storage, TemporaryStore.Identity, Options);
        _engine = StoreLoader.Load(_storage, Options);
        _compactor = new IndexRunCompactor(_engine);
    }

    public void Dispose() => _engine.Dispose();

    /// <summary>Merges are left unfinished, interrupted by newer ones, and resumed after restarts.</summary>
    [Theory]
    [MemberData(nameof(Campaign.GetSeeds), 3, MemberType = typeof(Campaign))]
    public void Lookups_and_scans_match_the_model(int seed)
    {
        Random random = new(seed);
        for (int round = 0; round < Campaign.Choose(quick: 35, full: 60); round++)
        {
            ApplyRandomChanges(random, count: random.Next(1, round % 10 == 0 ? 3000 : 300));
            Compare(random);
            WriteRun();
            for (int steps = random.Next(8); steps > 0 && _compactor.RunStep(); steps--)
            {
                Compare(random);
            }

            if (random.Next(6) == 0)
            {
                Restart();
            }
        }

        Assert.InRange(_engine.Manifest.Tables.Count(), 20, int.MaxValue);
        Assert.Equal(_model, Scan([(byte)RecordKind.Omap], [byte.MaxValue], int.MaxValue), static (a, b) =>
            a.Key.AsSpan().SequenceEqual(b.Key) && a.Value.AsSpan().SequenceEqual(b.Value)
        );
    }

    [Fact]
    public void Merging_reclaims_the_space_of_deleted_records()
    {
        Random random = new(1);
        Assert.All(Enumerable.Range(0, 3000), _ => Change(PickKey(random), new byte[100]));
        WriteRun();
        Assert.All(_model.Keys.ToArray(), key => Change(key, null));
        WriteRun();
        Merge();

        Assert.Empty(_engine.Manifest.Runs);
        Assert.Equal([".keep"], _storage.List("index"));
    }

    /// <summary>A merge rewrites all runs, so it is the first operation to hit a full disk.</summary>
    [Fact]
    public void Runs_are_unchanged_while_the_disk_has_no_space_to_merge_them()
    {
        foreach (byte key in (byte[])[1, 2])
        {
            Change([(byte)RecordKind.Omap, key], [key]);
            WriteRun();
        }

        IReadOnlyList<IndexRun> runs = _engine.Manifest.Runs;
        IReadOnlyList<string> files = _storage.List("index");
        _storage.Fault = static (call, _) =>
        {
            if (call == DiskCall.Write)
            {
                throw new DiskFullException("injected");
            }
        };
        Merge();
        Assert.Equal(runs, _engine.Manifest.Runs);
        Assert.Equal(files, _storage.List("index"));

        _storage.Fault = null;
        _engine.UpdateManifest(static old => old with { Checkpoint = old.Checkpoint + 1 });
        Merge();
        Assert.Single(_engine.Manifest.Runs);
    }

    /// <summary>
    /// The lock is released during the read, so the merge can delete the table that the lookup was about to read.
    /// </summary>
    [Fact]
    public void A_lookup_finds_its_record_although_a_merge_replaces_the_table_meanwhile()
    {
        WriteTwoRunsAndRestart();
        _storage.Fault = (call, _) =>
        {
            if (call == DiskCall.Read)
            {
                _storage.Fault = null;
                Merge();
            }
        };

        Assert.All(_model, entry => Assert.Equal(entry.Value, Find(entry.Key)));
        Assert.Single(_engine.Manifest.Runs);
    }

    [Fact]
    public void A_read_error_during_a_merge_leaves_the_runs_unchanged()
    {
        WriteTwoRunsAndRestart();
        var runs = _engine.Manifest.Runs;
        IOException injected = new("injected");
        int reads = 0;
        _storage.Fault = (call, _) =>
        {
            if (call != DiskCall.Read)
            {
                return;
            }

            reads++;
            if (reads == 2)
            {
                throw injected;
            }
        };

        StoreFailedException failure = Assert.Throws<StoreFailedException>(Merge);
        Assert.Same(injected, failure.GetBaseException());
        Assert.Equal(runs, _engine.Manifest.Runs);

        _storage.Fault = null;
        Restart();
        Assert.Equal(_model, Scan([(byte)RecordKind.Omap], [byte.MaxValue], int.MaxValue));
    }

    [Fact]
    public void A_cleared_cache_has_no_records()
    {
        using IndexCache cache = new(1 << 20);
        cache.Put("key"u8, "old"u8);
        cache.Clear();
        Assert.False(cache.TryGet("key"u8, out _));
    }

    [Fact]
    public void The_cache_never_returns_an_old_value_when_it_runs_out_of_addresses()
    {
        using IndexCache cache = new(1 << 20) { MaxAddress = 300_000 };
        byte[] value = new byte[1000];
        int misses = 0;
        for (int i = 0; i < 1000; i++)
        {
            value[0] = (byte)i;
            cache.Put(BitConverter.GetBytes(i), value);
            cache.Put("key"u8, value);
            misses += cache.TryGet(BitConverter.GetBytes(Math.Max(0, i - 1)), out _) ? 0 : 1;
            Assert.True(!cache.TryGet("key"u8, out ReadOnlySpan<byte> found) || found[0] == (byte)i);
        }

        Assert.InRange(misses, 1, 10);
    }

    private void WriteTwoRunsAndRestart()
    {
        Random random = new(1);
        for (byte run = 1; run <= 2; run++)
        {
            Assert.All(Enumerable.Range(0, 300), _ => Change(PickKey(random), [run]));
            WriteRun();
        }

        Restart();
    }

    private byte[]? Find(byte[] key)
    {
        lock (_engine.StoreLock)
        {
            return _engine.IndexReader.Query(key, k =>
                _engine.Index.TryGet(k, out ReadOnlySpan<byte> value) ? value.ToArray() : null
            );
        }
    }

    /// <summary>Keys share prefixes of all lengths, and a few are so long that only two fit into a node.</summary>
    private static byte[] PickKey(Random random)
    {
        int number = random.Next(5000);
        return
        [
            (byte)RecordKind.Omap,
            (byte)(number % 7),
            .. new byte[number % 97 == 0 ? 5000 : number % 5],
            (byte)(number / 35),
        ];
    }

    private void ApplyRandomChanges(Random random, int count)
    {
        for (int i = 0; i < count; i++)
        {
            int length = random.Next(200) == 0 ? random.Next(200_000) : random.Next(80);
            byte[] key = PickKey(random);
            byte[]? value = random.Next(3) == 0 ? null : [.. Enumerable.Repeat((byte)random.Next(256), 1 + length)];
            Change(key, value);
        }
    }

    private void Change(byte[] key, byte[]? value)
    {
        if (value is null)
        {
            _model.Remove(key);
            _engine.Index.Delete(key);
            return;
        }

        _engine.Index.Put(key, value, isNew: !_model.ContainsKey(key));
        _model[key] = value;
    }

    private void Compare(Random random)
    {
        for (int i = 0; i < 50; i++)
        {
            byte[] key = PickKey(random);
            Assert.Equal(
                _model.GetValueOrDefault(key),
                _engine.IndexReader.Query(key, k =>
                    _engine.Index.TryGet(k, out ReadOnlySpan<byte> v, i % 2 == 0) ? v.ToArray() : null
                )
            );
        }

        byte[] from = PickKey(random);
        byte[] to = PickKey(random);
        int max = random.Next(1, 1500);
        Assert.Equal(
            _model
                .Where(e => e.Key.SequenceCompareTo(from) >= 0 && e.Key.SequenceCompareTo(to) < 0)
                .Take(max)
                .Select(Summarize),
            Scan(from, to, max).Select(Summarize)
        );

        static (string, int, byte) Summarize(KeyValuePair<byte[], byte[]> e) =>
            (Convert.ToHexString(e.Key), e.Value.Length, e.Value[^1]);
    }

    private List<KeyValuePair<byte[], byte[]>> Scan(byte[] from, byte[] to, int max)
    {
        List<KeyValuePair<byte[], byte[]>> found = [];
        _engine.IndexReader.Scan(new IndexScan(from, to, (key, value) =>
            {
                found.Add(new(key.ToArray(), value.ToArray()));
                return found.Count < max;
            }));
        return found;
    }

    private void WriteRun()
    {
        _engine.Index.Freeze();
        _engine.WriteFrozenRun();
    }

    private void Merge()
    {
        while (_compactor.RunStep()) { }
    }

    private void Restart()
    {
        _engine.Dispose();
        _engine = StoreLoader.Load(_storage, Options);
        _compactor = new IndexRunCompactor(_engine);
    }
}
