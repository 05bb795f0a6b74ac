using System.Reflection;
using Cairn.Store.Devices;
using Cairn.Store.Index;
using Cairn.Store.Tests.Faults;

namespace Cairn.Store.Tests;

/// <summary>Tests an index that exceeds its memory: FASTER's disk I/O and its handling of the results.</summary>
public sealed class IndexSpillTests
{
    private const long MemoryBytes = 8 << 20;
    private const long SpillFileBytes = 32 << 20;
    private static readonly TimeSpan MaxWait = Hang.Limit;
    private readonly FaultStorage _storage = new();

    [Fact]
    public async Task A_writer_waiting_for_memory_fails_if_the_spill_write_fails()
    {
        _storage.Fault = static (call, name) =>
        {
            if (call == DiskCall.Write)
            {
                throw new IOException($"{name}: injected");
            }
        };
        using var writing = new CallBlocker(_storage, static (call, _) => call == DiskCall.Write);
        using var records = new IndexTable(_storage, MemoryBytes, recordsExpected: 0);
        Task filling = Task.Run(() => FillUntil(records, 2 * MemoryBytes), TestContext.Current.CancellationToken);
        await writing.WaitUntilBlockedAsync();
        SpinWait.SpinUntil(() => records.TailAddress == MemoryBytes, MaxWait); // All memory is in use.
        writing.Release();
        await Assert.ThrowsAsync<StoreFailedException>(() => filling.WaitAsync(MaxWait));
    }

    [Fact]
    public async Task Compaction_stops_on_a_read_error_and_no_record_is_treated_as_deleted()
    {
        using var records = new IndexTable(_storage, MemoryBytes, recordsExpected: 0);
        FillUntil(records, 4 * MemoryBytes);
        _storage.Fault = static (call, name) =>
        {
            if (call == DiskCall.Read)
            {
                throw new IOException($"{name}: injected");
            }
        };
        Task compacting = Task.Run(() => records.Compact(new object(), static (_, _) => false), TestContext.Current.CancellationToken);
        await Assert.ThrowsAsync<StoreFailedException>(() => compacting.WaitAsync(MaxWait));
        Assert.Throws<StoreFailedException>(() => records.TryGet(GetKey(0), out _));
    }

    /// <summary>
    /// Two keys with the same hash share a chain, and FASTER reads as many bytes for the older record as the newer one took.
    /// </summary>
    [Fact]
    public void The_last_record_of_a_file_can_be_read_after_a_larger_one_with_the_same_hash()
    {
        IndexKey older = new(1UL << 40, 0, IndexRecordKind.Onode);
        IndexKey newer = new(0, 1, IndexRecordKind.Onode);
        Assert.Equal(older.ComputeHash64(), newer.ComputeHash64());
        using var records = new IndexTable(_storage, MemoryBytes, recordsExpected: 0);
        FillUntil(records, SpillFileBytes - IBlockFile.BlockSize);
        records.Put(older, [7], isNew: true);
        Assert.InRange(records.TailAddress, SpillFileBytes - IBlockFile.BlockSize, SpillFileBytes);
        records.Put(newer, new byte[64 << 10], isNew: true);
        FillUntil(records, SpillFileBytes + 2 * MemoryBytes);
        Assert.True(records.TryGet(older, out ReadOnlySpan<byte> value));
        Assert.Equal((byte[])[7], value.ToArray());
    }

    /// <summary>
    /// This happens after months of writes without a restart. FASTER's addresses wrap around, and records written after that cannot be
    /// found.
    /// </summary>
    [Fact]
    public void An_index_that_exhausts_its_addresses_reports_an_error()
    {
        using var records = new IndexTable(_storage, MemoryBytes, recordsExpected: 0);
        SetLogAddress(records, (1L << 47) - MemoryBytes);
        for (int key = 0; records.TailAddress < (1L << 47) + MemoryBytes; key++)
        {
            try
            {
                records.Put(GetKey(key), new byte[1000], isNew: true);
            }
            catch (StoreFailedException)
            {
                return;
            }

            Assert.True(records.TryGet(GetKey(key), out _), $"key {key}, log at {records.TailAddress:x}");
        }
    }

    /// <summary>Makes an empty log start at an address, as FASTER does during recovery.</summary>
    private static void SetLogAddress(IndexTable records, long address)
    {
        object faster = GetField(records, "_faster");
        object log = GetField(faster, "hlog");
        log.GetType().GetMethod("RecoveryReset")!.Invoke(log, [address, address, address, address]);
    }

    private static object GetField(object owner, string name) =>
        owner.GetType().GetField(name, BindingFlags.Instance | BindingFlags.NonPublic)!.GetValue(owner)!;

    private static void FillUntil(IndexTable records, long end)
    {
        for (int key = (int)records.Count; records.TailAddress < end; key++)
        {
            records.Put(GetKey(key), new byte[1000], isNew: true);
        }
    }

    private static IndexKey GetKey(int owner) => new((ulong)owner + 1, 0, IndexRecordKind.Onode);
}
