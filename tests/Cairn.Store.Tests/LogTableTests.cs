using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Catalog;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Compares the block-based PG logs with a sorted dictionary.</summary>
public sealed class LogTableTests : IDisposable
{
    private readonly FaultStorage _storage = new();
    private readonly EngineContext _engine;
    private readonly Collection _collection;
    private readonly SortedDictionary<Eversion, byte[]> _model = [];

    public LogTableTests()
    {
        ObjectStore.Create(_storage, TemporaryStore.Identity, TemporaryStore.Small);
        _engine = StoreLoader.Load(_storage, TemporaryStore.Small);
        _collection = _engine.Catalog.Collections.Create(new PgId(1, 0));
    }

    public void Dispose() => _engine.Dispose();

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void A_log_matches_a_dictionary_after_random_changes_and_checkpoints_are_consistent(int seed)
    {
        var random = new Random(seed);
        for (int checkpoint = 0; checkpoint < 8; checkpoint++)
        {
            ApplyRandomChanges(random, random.Next(300));
            string[] frozen = FormatEntries(_model);
            _engine.Catalog.FreezeForCheckpoint();
            while (_engine.Catalog.FlushFrozenEntries(1))
            {
                ApplyRandomChanges(random, random.Next(4));
            }

            ApplyRandomChanges(random, random.Next(20));
            _engine.WriteFrozenRun();
            Assert.Equal(frozen, FormatEntries(ReadRuns()));
        }

        _engine.Catalog.Collections.Remove(_collection);
        Assert.Empty(_engine.ListRecords(RecordKind.Log)); // No block is leaked.
    }

    [Fact]
    public void A_log_that_is_appended_to_and_trimmed_uses_one_index_record_per_fifty_entries()
    {
        for (ulong i = 1; i <= 6000; i++)
        {
            _engine.Catalog.Log.Set(_collection, new Eversion(new Epoch(1), i), new byte[80]);
            if (i % 100 == 0 && i > 3000)
            {
                _engine.Catalog.Log.TrimTo(_collection, new Eversion(new Epoch(1), i - 3000));
            }
        }

        Assert.Equal(3000, _engine.Catalog.Log.List(_collection).Count);
        Assert.InRange(_engine.ListRecords(RecordKind.Log).Count, 50, 70);
    }

    [Fact]
    public void Appending_to_a_log_allocates_almost_nothing()
    {
        byte[] value = new byte[80];
        ulong last = 0;
        void Write(int count)
        {
            for (int i = 0; i < count; i++)
            {
                _engine.Catalog.Log.Set(_collection, new Eversion(new Epoch(1), ++last), value);
                if (last % 100 == 0 && last > 1000)
                {
                    _engine.Catalog.Log.TrimTo(_collection, new Eversion(new Epoch(1), last - 1000));
                }
            }
        }

        Write(1_000_000); // The index's cache allocates its pages when it first uses them.
        long least = long.MaxValue;
        for (int i = 0; i < 3; i++)
        {
            long before = GC.GetAllocatedBytesForCurrentThread();
            Write(5000);
            least = Math.Min(least, GC.GetAllocatedBytesForCurrentThread() - before);
        }

        Assert.InRange(least / 5000, 0, 20);
    }

    private static Eversion PickVersionAfter(Eversion head, Random random)
    {
        Epoch epoch = new(head.Epoch.Value + (random.Next(30) == 0 ? 1u : 0));
        return new Eversion(epoch, head.Version + (ulong)random.Next(1, 4));
    }

    private void ApplyRandomChanges(Random random, int count)
    {
        LogTable log = _engine.Catalog.Log;
        for (; count > 0; count--)
        {
            Eversion head = _model.Count > 0 ? _model.Keys.Last() : new Eversion(new Epoch(1), 0);
            Eversion any = _model.Count > 0 ? _model.Keys.ElementAt(random.Next(_model.Count)) : head;
            switch (random.Next(100))
            {
                case < 80:
                    Eversion next = PickVersionAfter(head, random);
                    Set(next, random.Next(0, 200));
                    break;
                case < 90:
                    Set(
                        any with
                        {
                            Version = any.Version + (ulong)random.Next(3),
                        },
                        random.Next(20) == 0 ? random.Next(10_000) : random.Next(200)
                    );
                    break;
                case < 96:
                    Eversion which = any with { Version = any.Version + (ulong)random.Next(2) };
                    log.Remove(_collection, which);
                    _model.Remove(which);
                    break;
                case < 99:
                    log.TrimTo(_collection, any);
                    foreach (Eversion trimmed in _model.Keys.TakeWhile(v => v <= any).ToList())
                    {
                        _model.Remove(trimmed);
                    }

                    break;
                case 99 when random.Next(5) == 0:
                    log.RemoveAll(_collection);
                    _model.Clear();
                    break;
            }
        }

        Assert.Equal(FormatEntries(_model), FormatEntries(_engine.Catalog.Log.List(_collection)));

        void Set(Eversion version, int bytes)
        {
            byte[] value = new byte[bytes];
            random.NextBytes(value);
            log.Set(_collection, version, value);
            _model[version] = value;
        }
    }

    private List<KeyValuePair<Eversion, byte[]>> ReadRuns()
    {
        using EngineContext restarted = StoreLoader.Load(_storage.Copy(), TemporaryStore.Small);
        Collection loaded = restarted.Catalog.Find(_collection.Pg)!;
        Assert.All(loaded.Log.Zip(loaded.Log.Skip(1)), static b => Assert.True(b.First.Last < b.Second.First));
        return restarted.Catalog.Log.List(loaded);
    }

    private static string[] FormatEntries(IEnumerable<KeyValuePair<Eversion, byte[]>> entries) =>
        [.. entries.Select(static e => $"{e.Key} {e.Value.Length} {Crc32C.Compute(e.Value):x8}")];
}
