using System.Buffers.Binary;
using Cairn.Store.Index;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Obsolete records are compacted out of the index's log before live ones have to spill to disk.</summary>
public sealed class IndexCompactionTests
{
    private const long MemoryBytes = 8 << 20;

    [Fact]
    public void Records_that_fit_stay_in_memory_regardless_of_how_often_they_are_replaced()
    {
        using var records = new IndexTable(new FaultStorage(), MemoryBytes, recordsExpected: 0);
        Replace(records, keys: 20_000, rounds: 20, () => Assert.True(records.LogBytes <= MemoryBytes));
        Assert.Equal(20_000, records.Count);
    }

    [Fact]
    public void Records_that_do_not_fit_are_not_copied_repeatedly()
    {
        using var records = new IndexTable(new FaultStorage(), MemoryBytes, recordsExpected: 0);
        int compactions = Replace(records, keys: 150_000, rounds: 2, static () => { });
        Assert.InRange(compactions, 1, 20); // The log is 42 MiB, and at most 8 MiB is compacted at a time.
    }

    [Fact]
    public void Spilled_checkpoint_records_are_not_compacted_until_many_have_been_replaced()
    {
        const int Keys = 150_000;
        using var records = new IndexTable(new FaultStorage(), MemoryBytes, recordsExpected: Keys);
        byte[] value = new byte[100];
        for (int key = 0; key < Keys; key++)
        {
            records.Load(GetKey(key), value);
        }

        Assert.True(records.IsSpilled);
        Assert.False(records.NeedsCompaction);
        for (int i = 0; i < 2 * Keys; i++)
        {
            records.Put(GetKey(i % Keys), value, isNew: false);
        }

        Assert.True(records.NeedsCompaction);
    }

    [Fact]
    public void Compaction_garbage_triggers_a_collection_only_when_it_is_large_and_none_has_run()
    {
        var frames = new CompactionGarbageTracker(maxBytes: 8);
        Assert.False(frames.AddAndCheckLimit(4, fullCollections: 1));
        Assert.True(frames.AddAndCheckLimit(4, fullCollections: 1));
        Assert.False(frames.AddAndCheckLimit(4, fullCollections: 2));
        Assert.False(frames.AddAndCheckLimit(4, fullCollections: 3));
        Assert.True(frames.AddAndCheckLimit(4, fullCollections: 3));
    }

    [Fact]
    public void Deleted_records_do_not_reappear()
    {
        using var records = new IndexTable(new FaultStorage(), MemoryBytes, recordsExpected: 0);
        Replace(records, keys: 20_000, rounds: 1, static () => { });
        for (int key = 0; key < 20_000; key += 2)
        {
            records.Delete(GetKey(key));
        }

        records.Compact(new object(), NeverDeleted);
        Assert.All(Enumerable.Range(0, 20_000), key => Assert.Equal(key % 2 == 1, records.TryGet(GetKey(key), out _)));
    }

    [Fact]
    public async Task A_record_read_from_disk_is_found_while_compaction_moves_it()
    {
        const int Keys = 60_000;
        using var records = new IndexTable(new FaultStorage(), MemoryBytes, recordsExpected: 0);
        object gate = new();
        byte[] value = new byte[100];
        bool done = false;
        Task compacting = CompactUntil(() => Volatile.Read(ref done), records, gate);
        for (int i = 0; i < 8 * Keys; i++)
        {
            lock (gate)
            {
                records.Put(GetKey(i * 7 % Keys), value, isNew: i < Keys);
                if (i >= Keys)
                {
                    Assert.True(records.TryGet(GetKey(i * 13 % Keys), out _), $"key {i * 13 % Keys} after {i} writes");
                }
            }
        }

        Volatile.Write(ref done, true);
        await compacting;
    }

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public async Task No_record_is_lost_during_concurrent_inserts_updates_and_deletes(int seed)
    {
        var random = new Random(seed);
        using var records = new IndexTable(new FaultStorage(), MemoryBytes, recordsExpected: 0);
        object gate = new();
        byte[] value = new byte[300];
        bool done = false;
        Task compacting = CompactUntil(() => Volatile.Read(ref done), records, gate);
        var live = new HashSet<int>();
        int next = 0;
        for (int phase = 0; phase < 6; phase++)
        {
            int from = next;
            for (int i = 0; i < 12_000; i++, next++)
            {
                lock (gate)
                {
                    records.Put(GetKey(next), value.AsSpan(0, 60 + random.Next(120)), isNew: true);
                    live.Add(next);
                    int old = next - 2000;
                    if (old % 50 == 49 && live.Remove(old))
                    {
                        records.Delete(GetKey(old));
                    }
                }
            }

            for (int i = 0; i < 30_000; i++)
            {
                int key = from + random.Next(next - from);
                lock (gate)
                {
                    if (live.Contains(key))
                    {
                        records.Put(GetKey(key), value.AsSpan(0, 60 + random.Next(120)), isNew: false);
                    }
                }
            }
        }

        Volatile.Write(ref done, true);
        await compacting;
        Assert.DoesNotContain(live, key => !records.TryGet(GetKey(key), out _));
    }

    /// <summary>FASTER retries forever when linking a copy into a chain that has since received another key's record.</summary>
    [Fact]
    public async Task Compaction_finishes_despite_concurrent_inserts_with_colliding_hashes()
    {
        const int Keys = 30_000;
        using var records = new IndexTable(new FaultStorage(), MemoryBytes, recordsExpected: 0);
        object gate = new();
        for (int key = 0; key < Keys; key++)
        {
            records.Put(GetCollidingKey(key, item: 0), new byte[1000], isNew: true);
        }

        int copied = 0;
        bool TrackProgress(IndexKey key, ReadOnlySpan<byte> value)
        {
            Volatile.Write(ref copied, (int)(key.Owner & int.MaxValue));
            return false;
        }

        Task compacting = Task.Run(() => records.Compact(gate, TrackProgress), TestContext.Current.CancellationToken);
        var random = new Random(1);
        var others = new HashSet<int>();
        Task writing = Task.Run(
            () =>
            {
                while (!compacting.IsCompleted)
                {
                    int key = Volatile.Read(ref copied) + random.Next(4); // One of the next records to be copied.
                    lock (gate)
                    {
                        records.Put(GetCollidingKey(key, item: 1), [1], isNew: others.Add(key));
                    }
                }
            },
            TestContext.Current.CancellationToken);
        await Task.WhenAll(compacting, writing).WaitAsync(Hang.Limit);
        Assert.DoesNotContain(Enumerable.Range(0, Keys), key => !records.TryGet(GetCollidingKey(key, item: 0), out _));
        Assert.DoesNotContain(others, key => !records.TryGet(GetCollidingKey(key, item: 1), out _));
    }

    private static Task CompactUntil(Func<bool> isDone, IndexTable records, object gate) => Task.Factory.StartNew(
        () =>
        {
            for (; !isDone(); Thread.Yield())
            {
                if (records.NeedsCompaction)
                {
                    records.Compact(gate, NeverDeleted);
                }
            }
        },
        TestContext.Current.CancellationToken,
        TaskCreationOptions.LongRunning,
        TaskScheduler.Default);

    /// <returns>The number of compaction steps.</returns>
    private static int Replace(IndexTable records, int keys, int rounds, Action check)
    {
        object gate = new();
        byte[] value = new byte[112];
        int compactions = 0;
        for (int round = 0; round < rounds; round++)
        {
            for (int key = 0; key < keys; key++)
            {
                BinaryPrimitives.WriteInt64LittleEndian(value, (long)round * keys + key);
                // Vary and grow the lengths, so that a compaction step ends inside a record and finds no live ones.
                records.Put(GetKey(key), value.AsSpan(0, 88 + (key % 3 * 8) + (round % 2 * 8)), isNew: round == 0);
                if (records.NeedsCompaction)
                {
                    records.Compact(gate, NeverDeleted);
                    compactions++;
                    check();
                }
            }
        }

        for (int key = 0; key < keys; key++)
        {
            Assert.True(records.TryGet(GetKey(key), out ReadOnlySpan<byte> found));
            Assert.Equal((long)(rounds - 1) * keys + key, BinaryPrimitives.ReadInt64LittleEndian(found));
        }

        return compactions;
    }

    private static bool NeverDeleted(IndexKey key, ReadOnlySpan<byte> value) => false;

    /// <summary>Returns one of two keys with the same hash.</summary>
    private static IndexKey GetCollidingKey(int key, uint item) => new((ulong)key + ((1UL - item) << 40), item, IndexRecordKind.Onode);

    private static IndexKey GetKey(int owner) => new((ulong)owner + 1, 0, IndexRecordKind.Onode);
}
