using System.Reflection;
using Cairn.Store.Devices;
using Cairn.Store.Index;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>An index larger than its memory: what FASTER asks of the disk then, and what it makes of the answers.</summary>
public sealed class IndexSpillTests
{
    private const long MemoryBytes = 8 << 20;
    private const long SpillFileBytes = 32 << 20;
    private static readonly TimeSpan Longest = Hang.Limit;
    private readonly FaultStorage _storage = new();

    [Fact]
    public async Task Who_waits_for_memory_hears_that_it_could_not_be_written()
    {
        _storage.Fault = static (call, name) =>
        {
            if (call == DiskCall.Write)
            {
                throw new IOException($"{name}: injected");
            }
        };
        using var writing = new HeldCalls(_storage, static (call, _) => call == DiskCall.Write);
        using var records = new IndexRecords(_storage, MemoryBytes, recordsExpected: 0);
        Task filling = Task.Run(() => FillUntil(records, 2 * MemoryBytes), TestContext.Current.CancellationToken);
        await writing.ReachedAsync();
        SpinWait.SpinUntil(() => records.End == MemoryBytes, Longest); // All of it is taken.
        writing.LetGo();
        await Assert.ThrowsAsync<StoreFailedException>(() => filling.WaitAsync(Longest));
    }

    [Fact]
    public async Task Compacting_what_cannot_be_read_ends_and_nothing_is_taken_for_gone()
    {
        using var records = new IndexRecords(_storage, MemoryBytes, recordsExpected: 0);
        FillUntil(records, 4 * MemoryBytes);
        _storage.Fault = static (call, name) =>
        {
            if (call == DiskCall.Read)
            {
                throw new IOException($"{name}: injected");
            }
        };
        Task compacting = Task.Run(() => records.Compact(new object(), static (_, _) => false), TestContext.Current.CancellationToken);
        await Assert.ThrowsAsync<StoreFailedException>(() => compacting.WaitAsync(Longest));
        Assert.Throws<StoreFailedException>(() => records.TryGet(Key(0), out _));
    }

    /// <summary>Two keys of one hash are in one chain, and FASTER reads as much for the older record as the younger one took.</summary>
    [Fact]
    public void The_last_record_of_a_file_is_read_behind_a_larger_one_of_the_same_hash()
    {
        IndexKey older = new(1UL << 40, 0, IndexKind.Onode);
        IndexKey younger = new(0, 1, IndexKind.Onode);
        Assert.Equal(older.Hash64(), younger.Hash64());
        using var records = new IndexRecords(_storage, MemoryBytes, recordsExpected: 0);
        FillUntil(records, SpillFileBytes - IBlockFile.BlockSize);
        records.Put(older, [7], isNew: true);
        Assert.InRange(records.End, SpillFileBytes - IBlockFile.BlockSize, SpillFileBytes);
        records.Put(younger, new byte[64 << 10], isNew: true);
        FillUntil(records, SpillFileBytes + 2 * MemoryBytes);
        Assert.True(records.TryGet(older, out ReadOnlySpan<byte> value));
        Assert.Equal((byte[])[7], value.ToArray());
    }

    /// <summary>
    /// After months of writing without a restart. Beyond its addresses FASTER begins again at the first, and finds nothing there.
    /// </summary>
    [Fact]
    public void An_index_whose_addresses_are_used_up_says_so()
    {
        using var records = new IndexRecords(_storage, MemoryBytes, recordsExpected: 0);
        MoveTo(records, (1L << 47) - MemoryBytes);
        for (int key = 0; records.End < (1L << 47) + MemoryBytes; key++)
        {
            try
            {
                records.Put(Key(key), new byte[1000], isNew: true);
            }
            catch (StoreFailedException)
            {
                return;
            }

            Assert.True(records.TryGet(Key(key), out _), $"key {key}, log at {records.End:x}");
        }
    }

    /// <summary>Makes an empty log begin at an address, as FASTER does when it recovers one.</summary>
    private static void MoveTo(IndexRecords records, long address)
    {
        object faster = Field(records, "_faster");
        object log = Field(faster, "hlog");
        log.GetType().GetMethod("RecoveryReset")!.Invoke(log, [address, address, address, address]);
    }

    private static object Field(object owner, string name) =>
        owner.GetType().GetField(name, BindingFlags.Instance | BindingFlags.NonPublic)!.GetValue(owner)!;

    private static void FillUntil(IndexRecords records, long end)
    {
        for (int key = (int)records.Count; records.End < end; key++)
        {
            records.Put(Key(key), new byte[1000], isNew: true);
        }
    }

    private static IndexKey Key(int owner) => new((ulong)owner + 1, 0, IndexKind.Onode);
}
