using System.Numerics;
using Cairn.Store.Devices;
using FASTER.core;

namespace Cairn.Store.Index;

/// <summary>
/// The index's records, current state, larger than memory: a FasterKV whose older pages spill to a scratch file. Nothing of it
/// survives a restart: what is durable is the checkpoint's runs and the WAL behind them. One caller at a time.
/// </summary>
internal sealed unsafe class IndexRecords : IDisposable
{
    /// <summary>The largest value that goes to FASTER, whose records must fit in a page.</summary>
    public const int ValueBytesMax = PageBytes - 4096;

    private const int PageBytes = 2 << 20;
    private const int SpillFileBytes = 32 << 20;
    private const int BucketsMin = 1024;

    /// <summary>A bucket holds this many records. Further ones go to an overflow bucket of the same size.</summary>
    private const int RecordsPerBucket = 7;

    /// <summary>
    /// In a table of more records than memory has: full buckets in a chain take 10 bytes a record, and looking through them nothing beside
    /// a read of the disk.
    /// </summary>
    private const int RecordsPerChain = 20;

    /// <summary>The smallest size of a record, including its header.</summary>
    private const int RecordBytesMin = 100;

    /// <summary>The fraction of the memory in which records are updated in place. Records in the rest are copied to the tail.</summary>
    private const double MutableFraction = 0.5;

    /// <summary>How much of the on-disk log is compacted in one go. More would push other records out of memory.</summary>
    private const long CompactedAtOnce = 4L * PageBytes;

    /// <summary>The buffer that FASTER allocates each time it compacts the log on the disk.</summary>
    private const int FrameBytes = 2 * PageBytes;

    private const long FrameBytesLeftMax = 8 * FrameBytes;

    /// <summary>
    /// Memory of records for which the hash table has a bucket from the start: growing stops the engine, and leaves the old table in the
    /// heap.
    /// </summary>
    private const int BytesPerBucket = 512;

    /// <summary>How much is compacted per hold of the engine's lock: about a thousand records.</summary>
    private const int BytesPerHold = 128 << 10;

    /// <summary>
    /// FASTER's addresses have 47 bits, and begin again behind the last: a record put there is not found. The last TiB is for what
    /// compacting adds.
    /// </summary>
    private const long AddressMax = (1L << 47) - (1L << 40);

    private readonly SpillDevice _spill;
    private readonly long _memoryBytes;
    private readonly FasterKV<IndexKey, SpanByte> _faster;
    private readonly ClientSession<IndexKey, SpanByte, SpanByte, IndexValue, Empty, IndexFunctions> _session;
    private readonly IndexValue _output = new();

    /// <summary>
    /// Larger ones, in front of what FASTER has for their keys: places of data that was written over nearly byte by byte.
    /// </summary>
    private readonly Dictionary<IndexKey, byte[]> _large = [];
    private readonly FrameGarbage _frames = new(FrameBytesLeftMax);
    private readonly long _bucketsFirst;
    private long _buckets;
    private long _compactAt;

    /// <summary>The address where the current compaction ends. No compaction is running if the log begins at or after it.</summary>
    private long _compactTo;

    /// <summary>The log's size when the compaction began.</summary>
    private long _bytesBefore;

    public IndexRecords(IBlockStorage storage, long memoryBytes, long recordsExpected)
    {
        _spill = new SpillDevice(storage, SpillFileBytes, PageBytes);
        _memoryBytes = (long)BitOperations.RoundUpToPowerOf2((ulong)Math.Max(memoryBytes, 4 * PageBytes) + 1) / 2; // As FASTER rounds it.
        long crowd = recordsExpected * RecordBytesMin > _memoryBytes ? RecordsPerChain : RecordsPerBucket;
        _bucketsFirst = _buckets = (long)BitOperations.RoundUpToPowerOf2(
            (ulong)Math.Max(BucketsMin, Math.Max(recordsExpected / crowd, _memoryBytes / BytesPerBucket)));
        _faster = new FasterKV<IndexKey, SpanByte>(new FasterKVSettings<IndexKey, SpanByte>
        {
            IndexSize = _buckets * 64,
            LogDevice = _spill,
            PageSize = PageBytes,
            SegmentSize = SpillFileBytes,
            MemorySize = _memoryBytes,
            MutableFraction = MutableFraction,
            EqualityComparer = new IndexKeyComparer(),
            ConcurrencyControlMode = ConcurrencyControlMode.None, // The engine's lock is the only one needed.
        });
        _session = _faster.For(new IndexFunctions()).NewSession<IndexFunctions>();
        _compactAt = _memoryBytes / 8 * 7;

        // A changed record is at most the mutable part away from the tail, so it stays in memory until the log has grown by this much. Two
        // pages are left for writes during a checkpoint.
        GrowthBytesMax = Math.Max(PageBytes, (long)(_memoryBytes * (1 - MutableFraction)) - 2 * PageBytes);
    }

    public long Count { get; private set; }

    /// <summary>Bytes of records in memory and on disk, current or not.</summary>
    public long LogBytes => _faster.Log.TailAddress - _faster.Log.BeginAddress;

    /// <summary>The address of the next record. It grows with each put, except for updates in place.</summary>
    public long End => _faster.Log.TailAddress;

    /// <summary>Whether some records are on the disk only.</summary>
    public bool IsSpilled => _faster.Log.HeadAddress > _faster.Log.BeginAddress;

    /// <summary>How far the log may grow before earlier changes are no longer in memory.</summary>
    public long GrowthBytesMax { get; }

    public long SpilledBytes => _spill.Bytes;

    /// <summary>The value, valid until the next call; false if there is none.</summary>
    /// <exception cref="StoreFailedException">The scratch file could not be read back, or not as it was written.</exception>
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

        _spill.ThrowIfFailed(); // Check even if this call read nothing: compaction drops records that it can't read.
        value = status.Found ? output.Span : default;
        return status.Found;
    }

    /// <param name="isNew">Whether the caller knows that the key is new. It is only used to count records.</param>
    public void Put(IndexKey key, ReadOnlySpan<byte> value, bool isNew)
    {
        _spill.ThrowIfFailed();
        if (End > AddressMax)
        {
            throw new StoreFailedException(
                "the index has used up its addresses, after months of writing: it has new ones when the store is opened again");
        }

        if (isNew)
        {
            Count++;
        }

        if (value.Length > ValueBytesMax)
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
    /// Puts a record of the checkpoint, all of which are live: of a log beyond memory nothing is worth compacting until it has doubled.
    /// </summary>
    public void Load(IndexKey key, ReadOnlySpan<byte> value)
    {
        Put(key, value, isNew: true);
        if (IsSpilled)
        {
            _compactAt = LogBytes * 2;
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
    /// Doubles the hash table where it became crowded, as long as all records are in memory: FASTER does not read those on the disk to see
    /// in which half they belong, but enters them in both, so that the table keeps as many a bucket as it had. Call with no other call
    /// running.
    /// </summary>
    public void GrowIfCrowded()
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
    /// Whether to compact: before the log outgrows its memory, since from then on whatever is looked up after a while comes from the disk.
    /// Most of the log is records replaced or removed since.
    /// </summary>
    public bool NeedsCompaction => _compactTo > _faster.Log.BeginAddress || LogBytes > _compactAt;

    /// <summary>
    /// Copies the live records of the oldest part to the tail, and drops that part. What is in memory is copied in small steps under the
    /// lock, what is on disk without it, some of it at a time: FASTER allows other calls meanwhile.
    /// </summary>
    /// <param name="gate">The engine's lock.</param>
    /// <param name="gone">Tells whether a record was deleted. That saves FASTER a lookup, which may need a disk read.</param>
    public void Compact(object gate, IsGone gone)
    {
        if (_compactTo <= _faster.Log.BeginAddress)
        {
            _bytesBefore = LogBytes;
            _compactTo = PageBefore(Math.Min(_faster.Log.BeginAddress + LogBytes / 2, _faster.Log.SafeReadOnlyAddress));
        }

        if (IsSpilled)
        {
            CompactTo(
                Math.Min(_compactTo, Math.Min(_faster.Log.HeadAddress, PageBefore(_faster.Log.BeginAddress + CompactedAtOnce))), gone);
            CollectFrames();
        }

        while (_faster.Log.BeginAddress < _compactTo && !IsSpilled)
        {
            lock (gate)
            {
                if (!IsSpilled)
                {
                    CompactTo(EndOfRecordAt(Math.Min(_compactTo, _faster.Log.BeginAddress + BytesPerHold)), gone);
                }
            }
        }

        if (_compactTo <= _faster.Log.BeginAddress)
        {
            // Little was gained: most of it is live, so wait until the log has doubled.
            _compactAt = Math.Max(_memoryBytes / 8 * 7, LogBytes > _bytesBefore / 8 * 7 ? LogBytes * 2 : 0);
        }
    }

    private static long PageBefore(long address) => address & -PageBytes;

    /// <summary>Where the record ends in which an address in memory is, or that address.</summary>
    private long EndOfRecordAt(long address)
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
    private void CompactTo(long until, IsGone gone)
    {
        SpillDevice.ReadsOverlap = true;
        try
        {
            _session.Compact(until, CompactionType.Lookup, new GoneRecords(gone));
        }
        catch (OperationCanceledException)
        {
            return; // Another write got in first. Records already copied are not copied again next time.
        }
        finally
        {
            SpillDevice.ReadsOverlap = false;
        }

        _faster.Log.Truncate();
        _spill.ThrowIfFailed();
    }

    private void CollectFrames()
    {
        if (_frames.Add(FrameBytes, GC.CollectionCount(GC.MaxGeneration)))
        {
            // Don't compact the heap: frames can't move anyway, and the pause is shorter.
            GC.Collect(GC.MaxGeneration, GCCollectionMode.Forced, blocking: true, compacting: false);
        }
    }

    /// <summary>Removes all records, so that another store can reuse the index.</summary>
    /// <returns>False if the index has spilled or grown, and so is not as good as new.</returns>
    public bool TryEmpty()
    {
        if (!_spill.IsUntouched || _buckets != _bucketsFirst)
        {
            return false;
        }

        // Records before the log's beginning count as gone, and FASTER reuses their hash entries.
        _faster.Log.ShiftBeginAddress(_faster.Log.TailAddress);
        _large.Clear();
        Count = 0;
        return true;
    }

    /// <summary>Reassigns the index to another store. It must be empty.</summary>
    public void MoveTo(IBlockStorage storage) => _spill.MoveTo(storage);

    public void Dispose()
    {
        _session.Dispose();
        _faster.Dispose();
        _spill.Dispose();
    }

    private readonly struct GoneRecords(IsGone gone) : ICompactionFunctions<IndexKey, SpanByte>
    {
        public bool IsDeleted(ref IndexKey key, ref SpanByte value) => gone(key, value.AsReadOnlySpan());
    }
}
