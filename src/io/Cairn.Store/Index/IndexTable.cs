using System.Numerics;
using Cairn.Store.Devices;
using FASTER.core;

namespace Cairn.Store.Index;

/// <summary>
/// The current contents of the index, which may exceed memory: a FasterKV whose older pages spill to scratch files. It does not survive a
/// restart; the durable state is the checkpoint's runs and the WAL that follows them. Not thread-safe.
/// </summary>
internal sealed unsafe class IndexTable : IDisposable
{
    /// <summary>The maximum size of a value stored in FASTER, whose records must fit in a page.</summary>
    public const int MaxValueBytes = PageBytes - 4096;

    private const int PageBytes = 2 << 20;
    private const int SpillFileBytes = 32 << 20;
    private const int MinBuckets = 1024;

    /// <summary>A bucket holds this many records. Further ones go to an overflow bucket of the same size.</summary>
    private const int RecordsPerBucket = 7;

    /// <summary>
    /// The load factor for a table that exceeds memory. Full buckets in a chain take 10 bytes per record, and scanning them is negligible
    /// compared with a disk read.
    /// </summary>
    private const int RecordsPerChain = 20;

    /// <summary>The smallest size of a record, including its header.</summary>
    private const int MinRecordBytes = 100;

    /// <summary>The fraction of the memory in which records are updated in place. Records in the rest are copied to the tail.</summary>
    private const double MutableFraction = 0.5;

    /// <summary>The amount of the on-disk log that is compacted in one step. More would evict other records from memory.</summary>
    private const long CompactionStepBytes = 4L * PageBytes;

    /// <summary>The buffer that FASTER allocates each time it compacts the log on the disk.</summary>
    private const int FrameBytes = 2 * PageBytes;

    private const long MaxFrameGarbageBytes = 8 * FrameBytes;

    /// <summary>
    /// The initial hash table has one bucket per this many bytes of record memory, because growing it stalls the engine and leaves the old
    /// table on the heap.
    /// </summary>
    private const int BytesPerBucket = 512;

    /// <summary>The amount compacted per acquisition of the store's lock: about a thousand records.</summary>
    private const int BytesPerLock = 128 << 10;

    /// <summary>
    /// FASTER's addresses have 47 bits and then wrap around, after which new records cannot be found. The last TiB is reserved for records
    /// that compaction appends.
    /// </summary>
    private const long MaxAddress = (1L << 47) - (1L << 40);

    private readonly SpillDevice _spill;
    private readonly long _memoryBytes;
    private readonly FasterKV<IndexKey, SpanByte> _faster;
    private readonly ClientSession<IndexKey, SpanByte, SpanByte, IndexValue, Empty, FasterIndexCallbacks> _session;
    private readonly IndexValue _output = new();

    /// <summary>
    /// Values that are too large for FASTER, such as the extent maps of data overwritten almost byte by byte. They take precedence over
    /// FASTER's records with the same key.
    /// </summary>
    private readonly Dictionary<IndexKey, byte[]> _large = [];
    private readonly CompactionGarbageTracker _frames = new(MaxFrameGarbageBytes);
    private readonly long _initialBuckets;
    private long _buckets;
    private long _compactionThreshold;

    /// <summary>The address where the current compaction ends. No compaction is running if the log begins at or after it.</summary>
    private long _compactTo;

    /// <summary>The log's size when the compaction began.</summary>
    private long _bytesBefore;

    public IndexTable(IBlockStorage storage, long memoryBytes, long recordsExpected)
    {
        _spill = new SpillDevice(storage, SpillFileBytes, PageBytes);
        // Rounded the same way as in FASTER.
        _memoryBytes = (long)BitOperations.RoundUpToPowerOf2((ulong)Math.Max(memoryBytes, 4 * PageBytes) + 1) / 2;
        long recordsPerBucketTarget = recordsExpected * MinRecordBytes > _memoryBytes ? RecordsPerChain : RecordsPerBucket;
        _initialBuckets = _buckets = (long)BitOperations.RoundUpToPowerOf2(
            (ulong)Math.Max(MinBuckets, Math.Max(recordsExpected / recordsPerBucketTarget, _memoryBytes / BytesPerBucket)));
        _faster = new FasterKV<IndexKey, SpanByte>(new FasterKVSettings<IndexKey, SpanByte>
        {
            IndexSize = _buckets * 64,
            LogDevice = _spill,
            PageSize = PageBytes,
            SegmentSize = SpillFileBytes,
            MemorySize = _memoryBytes,
            MutableFraction = MutableFraction,
            EqualityComparer = new IndexKeyComparer(),
            ConcurrencyControlMode = ConcurrencyControlMode.None, // The store's lock is sufficient.
        });
        _session = _faster.For(new FasterIndexCallbacks()).NewSession<FasterIndexCallbacks>();
        _compactionThreshold = _memoryBytes / 8 * 7;

        // A changed record is at most the mutable part away from the tail, so it stays in memory until the log has grown by this much. Two
        // pages are left for writes during a checkpoint.
        MaxGrowthBytes = Math.Max(PageBytes, (long)(_memoryBytes * (1 - MutableFraction)) - 2 * PageBytes);
    }

    public long Count { get; private set; }

    /// <summary>The size of all records in memory and on disk, including obsolete ones.</summary>
    public long LogBytes => _faster.Log.TailAddress - _faster.Log.BeginAddress;

    /// <summary>The address of the next record. It grows with each put, except for updates in place.</summary>
    public long TailAddress => _faster.Log.TailAddress;

    /// <summary>Whether some records exist only on disk.</summary>
    public bool IsSpilled => _faster.Log.HeadAddress > _faster.Log.BeginAddress;

    /// <summary>How far the log may grow before earlier changes are no longer in memory.</summary>
    public long MaxGrowthBytes { get; }

    public long SpilledBytes => _spill.Bytes;

    /// <summary>Gets a value, which is valid until the next call. Returns false if the key does not exist.</summary>
    /// <exception cref="StoreFailedException">The spill file could not be read, or is corrupt.</exception>
    public bool TryGet(IndexKey key, out ReadOnlySpan<byte> value)
    {
        if (_large.Count > 0 && _large.TryGetValue(key, out byte[]? large))
        {
            value = large;
            return true;
        }

        // FASTER misses a record that compaction moves from the disk to the tail during the read. So read again if the log's beginning has
        // moved.
        long begin;
        bool found;
        do
        {
            begin = _faster.Log.BeginAddress;
            found = TryRead(key, out value);
        }
        while (!found && begin != _faster.Log.BeginAddress);
        return found;
    }

    private bool TryRead(IndexKey key, out ReadOnlySpan<byte> value)
    {
        SpanByte input = default;
        IndexValue output = _output;
        Status status = _session.Read(ref key, ref input, ref output);
        if (status.IsPending)
        {
            _session.CompletePendingWithOutputs(out var outputs, wait: true);
            using (outputs)
            {
                Cairn.Common.Invariant.Require(outputs.Next());
                status = outputs.Current.Status;
                output = outputs.Current.Output;
            }
        }

        _spill.ThrowIfFailed(); // Check even if this call read nothing, because compaction drops records that it cannot read.
        value = status.Found ? output.Span : default;
        return status.Found;
    }

    /// <param name="isNew">Whether the caller knows that the key is new. It is only used to count records.</param>
    public void Put(IndexKey key, ReadOnlySpan<byte> value, bool isNew)
    {
        _spill.ThrowIfFailed();
        if (TailAddress > MaxAddress)
        {
            throw new StoreFailedException(
                "the index has exhausted its address space; restart the OSD to reload the index");
        }

        if (isNew)
        {
            Count++;
        }

        if (value.Length > MaxValueBytes)
        {
            _large[key] = value.ToArray();
            return;
        }

        _large.Remove(key);
        fixed (byte* pointer = value)
        {
            SpanByte span = SpanByte.FromPointer(pointer, value.Length);
            _session.Upsert(ref key, ref span);
        }
    }

    /// <summary>
    /// Inserts a record from the checkpoint. All such records are live, so a log that exceeds memory is not worth compacting until it has
    /// doubled.
    /// </summary>
    public void Load(IndexKey key, ReadOnlySpan<byte> value)
    {
        Put(key, value, isNew: true);
        if (IsSpilled)
        {
            _compactionThreshold = LogBytes * 2;
        }
    }

    /// <summary>Deletes a record, which must exist.</summary>
    public void Delete(IndexKey key)
    {
        _spill.ThrowIfFailed();
        _large.Remove(key);
        _session.Delete(ref key);
        Count--;
    }

    /// <summary>
    /// Doubles the hash table if it is overloaded and all records are in memory. FASTER does not read spilled records to rehash them but
    /// links them into both halves, so growing would not shorten their chains. No other call may be running.
    /// </summary>
    public void GrowIfNeeded()
    {
        while (!IsSpilled && Count > _buckets * RecordsPerBucket)
        {
            if (!_faster.GrowIndex())
            {
                return;
            }

            _buckets *= 2;
        }
    }

    /// <summary>
    /// Whether to compact. Compaction starts before the log outgrows its memory, because after that any record not used recently must be
    /// read from disk. Most of the log consists of replaced or deleted records.
    /// </summary>
    public bool NeedsCompaction => _compactTo > _faster.Log.BeginAddress || LogBytes > _compactionThreshold;

    /// <summary>
    /// Copies the live records of the oldest part of the log to the tail, and drops that part. Records in memory are copied in small steps
    /// under the lock. Records on disk are copied incrementally without the lock, since FASTER allows concurrent calls.
    /// </summary>
    /// <param name="storeLock">The store's lock.</param>
    /// <param name="isDeleted">Determines whether a record was deleted. This saves FASTER a lookup, which may need a disk read.</param>
    public void Compact(object storeLock, DeletedRecordPredicate isDeleted)
    {
        if (_compactTo <= _faster.Log.BeginAddress)
        {
            _bytesBefore = LogBytes;
            _compactTo = AlignDownToPage(Math.Min(_faster.Log.BeginAddress + LogBytes / 2, _faster.Log.SafeReadOnlyAddress));
        }

        if (IsSpilled)
        {
            CompactTo(
                Math.Min(_compactTo, Math.Min(_faster.Log.HeadAddress, AlignDownToPage(_faster.Log.BeginAddress + CompactionStepBytes))),
                isDeleted);
            CollectGarbageIfNeeded();
        }

        while (_faster.Log.BeginAddress < _compactTo && !IsSpilled)
        {
            lock (storeLock)
            {
                if (!IsSpilled)
                {
                    CompactTo(FindRecordEnd(Math.Min(_compactTo, _faster.Log.BeginAddress + BytesPerLock)), isDeleted);
                }
            }
        }

        if (_compactTo <= _faster.Log.BeginAddress)
        {
            // If little was reclaimed, most of the log is live, so wait until it has doubled.
            _compactionThreshold = Math.Max(_memoryBytes / 8 * 7, LogBytes > _bytesBefore / 8 * 7 ? LogBytes * 2 : 0);
        }
    }

    private static long AlignDownToPage(long address) => address & -PageBytes;

    /// <summary>
    /// Returns the end of the in-memory record that contains the address, or the address itself if it is a record boundary.
    /// </summary>
    private long FindRecordEnd(long address)
    {
        using var records = _faster.Log.Scan(_faster.Log.BeginAddress, address, ScanBufferingMode.NoBuffering);
        while (records.GetNext(out _))
        {
        }

        return records.NextAddress;
    }

    /// <param name="until">
    /// The start of a record or page. If nothing before it is live, FASTER begins the log there, and expects a record at that address.
    /// </param>
    private void CompactTo(long until, DeletedRecordPredicate isDeleted)
    {
        SpillDevice.AsyncReads = true;
        try
        {
            _session.Compact(until, CompactionType.Lookup, new DeletedRecordFilter(isDeleted));
        }
        catch (OperationCanceledException)
        {
            return; // Lost a race with another write. Records already copied are not copied again next time.
        }
        finally
        {
            SpillDevice.AsyncReads = false;
        }

        _faster.Log.Truncate();
        _spill.ThrowIfFailed();
    }

    private void CollectGarbageIfNeeded()
    {
        if (_frames.AddAndCheckLimit(FrameBytes, GC.CollectionCount(GC.MaxGeneration)))
        {
            // Do not compact the heap: frames cannot move anyway, and the pause is shorter.
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Forced, blocking: true, compacting: false);
        }
    }

    /// <summary>Removes all records, so that another store can reuse the index.</summary>
    /// <returns>False if the index has spilled or grown, and therefore cannot be reused.</returns>
    public bool TryClear()
    {
        if (!_spill.IsUnused || _buckets != _initialBuckets)
        {
            return false;
        }

        // FASTER treats records before the log's begin address as deleted, and reuses their hash entries.
        _faster.Log.ShiftBeginAddress(_faster.Log.TailAddress);
        _large.Clear();
        Count = 0;
        return true;
    }

    /// <summary>Reassigns the index to another store. It must be empty.</summary>
    public void SetStorage(IBlockStorage storage) => _spill.SetStorage(storage);

    public void Dispose()
    {
        _session.Dispose();
        _faster.Dispose();
        _spill.Dispose();
    }

    private readonly struct DeletedRecordFilter(DeletedRecordPredicate isDeleted) : ICompactionFunctions<IndexKey, SpanByte>
    {
        public bool IsDeleted(ref IndexKey key, ref SpanByte value) => isDeleted(key, value.AsReadOnlySpan());
    }
}
