using System.Buffers;
using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>
/// The index: an ordered map of records, stored as a log-structured merge tree. Changes collect in a memtable, which a
/// checkpoint freezes and writes as a run. Runs are used where they are on the disk, so neither memory nor startup time
/// depends on their size. Guarded by the store's lock.
/// </summary>
/// <remarks>
/// A read that needs the disk blocks, unless an <see cref="IndexReader"/> is probing. It then finds nothing, and sets
/// <see cref="HasMissed"/>.
/// </remarks>
internal sealed class IndexStore : IDisposable
{
    public const int MaxKeyBytes = 16 << 10;

    /// <summary>The number of records, including tombstones, that a scan examines in one step.</summary>
    private const int RecordsPerStep = 512;

    private const int ScanReadaheadPages = 16;

    private readonly IndexCache _cache;
    private readonly IndexCache.Pool? _pool;
    private readonly PageSet _blockingPages;
    private readonly ArrayBufferWriter<byte> _lastKey = new();
    private MemTable _active = new();

    /// <param name="pool">The pool for the cache, or null.</param>
    public IndexStore(TableFiles files, AlignedBufferPool buffers, long memoryBytes, IndexCache.Pool? pool)
    {
        _pool = pool;
        _cache = pool is not null && pool.TryTake(out IndexCache? spare) ? spare : new IndexCache(memoryBytes);
        _blockingPages = new PageSet(files, buffers) { IsBlocking = true };
    }

    /// <summary>The runs, oldest first.</summary>
    public IReadOnlyList<IndexRun> Runs { get; set; } = [];

    /// <summary>The changes that the running checkpoint writes, or null.</summary>
    public MemTable? Frozen { get; private set; }

    /// <summary>The pages of the operation that is probing, or null.</summary>
    public PageSet? Probe { get; set; }

    /// <summary>Whether the operation that is probing has to be repeated, so that "not found" means nothing.</summary>
    public bool HasMissed => Probe is { HasMissing: true };

    public bool IsDisposed { get; private set; }

    /// <summary>The number of checkpoints that have begun.</summary>
    public long Freezes { get; private set; }

    /// <summary>The memory used by the changes since the last checkpoint began.</summary>
    public long ChangeBytes => _active.Bytes;

    /// <summary>The number of disk reads made without probing. In a running store, these hold the lock.</summary>
    public long BlockingReads => _blockingPages.Reads;

    /// <summary>The number of records that have been looked up, scanned or changed.</summary>
    public long RecordsTouched { get; private set; }

    /// <summary>The number of tombstones that scans have skipped.</summary>
    public long TombstonesSkipped { get; private set; }

    private TableReader Reader => new(Probe ?? _blockingPages, _cache);

    /// <summary>Looks up a record. A record with an empty value is not found; only scans see it.</summary>
    /// <param name="value">The value, which is valid until the next call.</param>
    /// <param name="isExpected">
    /// Whether the key probably exists, so that the filter of the oldest run would not save a read.
    /// </param>
    /// <exception cref="StoreFailedException">A table is corrupt.</exception>
    public bool TryGet(ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value, bool isExpected = false)
    {
        RecordsTouched++;
        if (_cache.TryGet(key, out value))
        {
            return !value.IsEmpty;
        }

        // The absence of a key is cached too, as an empty value.
        if (TryGetFromMemTables(key, out value) || TrySearchRuns(key, isExpected, out value))
        {
            _cache.Put(key, value);
        }

        return !value.IsEmpty;
    }

    /// <summary>Whether a record exists and has been written since the last checkpoint began.</summary>
    public bool HasChanged(ReadOnlySpan<byte> key) =>
        _active.TryGet(key, out ReadOnlySpan<byte> value) && !value.IsEmpty;

    /// <inheritdoc cref="MemTable.Put"/>
    /// <param name="isFrozen">
    /// Whether the value is the one that the running checkpoint must write. It must not have changed since.
    /// </param>
    public void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isNew = false, bool isFrozen = false)
    {
        RecordsTouched++;
        MemTable target = isFrozen ? Frozen! : _active;
        target.Put(key, value, isNew);
        _cache.Put(key, value);
    }

    public void Delete(ReadOnlySpan<byte> key)
    {
        RecordsTouched++;
        _active.Delete(key);
        _cache.Put(key, []);
    }

    /// <summary>
    /// Continues a scan by one step, which ends after <see cref="RecordsPerStep"/> records, at a missing page, or when
    /// the scan is done. The scan keeps the position for the next step.
    /// </summary>
    public void Step(IndexScan scan)
    {
        using MergeCursor records = OpenCursor(scan);
        int examined = 0;
        while (examined < RecordsPerStep && !scan.IsDone)
        {
            bool hasRecord = records.MoveNext();
            if (!hasRecord || records.Key.SequenceCompareTo(scan.To) >= 0)
            {
                // The range is exhausted, unless the cursor stopped only because it lacks a page (it is blocked). In
                // that case, the next step continues once the page has been read.
                scan.IsAtEnd = !records.IsBlocked;
                scan.IsDone = scan.IsAtEnd;
                break;
            }

            // The key is copied because the cursor's span is valid only until it moves.
            _lastKey.ResetWrittenCount();
            _lastKey.Write(records.Key);

            // This sets IsDone, but not IsAtEnd, if the scan's visitor asks to stop.
            VisitCurrentRecord(scan, records);
            examined++;
        }

        RecordsTouched += examined;
        if (examined > 0)
        {
            // Appending a zero gives the lowest key after the last one that was examined.
            scan.From = [.. _lastKey.WrittenSpan, 0];
        }
    }

    /// <summary>
    /// Returns a key below the given one, such that no run or memtable has more than this many leaves in between.
    /// </summary>
    public byte[] FindWindowStart(byte[] end, int leaves)
    {
        byte[] start = _active.FindWindowStart(end, leaves);
        if (Frozen is not null)
        {
            start = GetHigherKey(start, Frozen.FindWindowStart(end, leaves));
        }

        foreach (IndexRun run in Runs)
        {
            start = GetHigherKey(start, FindWindowStart(run, end, leaves));
        }

        return start;
    }

    /// <summary>Completes a scan without releasing the lock, as startup and the offline tools do.</summary>
    public void ScanBlocking(IndexScan scan)
    {
        while (!scan.IsDone)
        {
            Step(scan);
        }
    }

    /// <summary>Starts a checkpoint.</summary>
    public void Freeze()
    {
        Invariant.Require(Frozen is null, "at most one checkpoint may be in progress");
        Frozen = _active;
        _active = new MemTable();
        Freezes++;
    }

    /// <summary>Ends a checkpoint, whose run must be in <see cref="Runs"/>.</summary>
    /// <returns>The memtable, which the caller must dispose.</returns>
    public MemTable Unfreeze()
    {
        Invariant.Require(Frozen is not null, "a checkpoint must freeze the index before it ends");
        MemTable frozen = Frozen;
        Frozen = null;
        return frozen;
    }

    public void Dispose()
    {
        IsDisposed = true;
        _active.Dispose();
        Frozen?.Dispose();
        _blockingPages.Dispose();
        if (_pool is null)
        {
            _cache.Dispose();
            return;
        }

        _cache.Clear();
        _pool.Add(_cache);
    }

    private static byte[] GetHigherKey(byte[] a, byte[] b) => a.SequenceCompareTo(b) > 0 ? a : b;

    /// <summary>Opens a cursor over all runs and memtables, at the position that a scan has reached.</summary>
    private MergeCursor OpenCursor(IndexScan scan)
    {
        List<RecordCursor> oldestFirst = [];
        foreach (IndexRun run in Runs)
        {
            oldestFirst.Add(new RunCursor(run, Reader, scan.From, scan.To, ScanReadaheadPages));
        }

        if (Frozen is not null)
        {
            oldestFirst.Add(Frozen.Seek(scan.From));
        }

        oldestFirst.Add(_active.Seek(scan.From));
        return new MergeCursor(oldestFirst);
    }

    /// <summary>Passes a cursor's record to the visitor, which may end the scan. A tombstone is only counted.</summary>
    private void VisitCurrentRecord(IndexScan scan, MergeCursor records)
    {
        if (records.IsTombstone)
        {
            TombstonesSkipped++;
            return;
        }

        bool shouldContinue = scan.Visitor(records.Key, records.Value);
        scan.IsDone = !shouldContinue;
    }

    private byte[] FindWindowStart(IndexRun run, byte[] end, int leaves)
    {
        // The window is in the last table that starts before the end.
        int at = run.Seek(end);
        bool startsBeforeEnd = at < run.Tables.Count && run.Tables[at].First.SequenceCompareTo(end) < 0;
        if (!startsBeforeEnd)
        {
            at--;
        }

        return at < 0 ? [] : Reader.FindWindowStart(run.Tables[at], end, leaves);
    }

    /// <returns>Whether a memtable has the key. The value is empty if it has a tombstone.</returns>
    private bool TryGetFromMemTables(ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value)
    {
        if (_active.TryGet(key, out value))
        {
            return true;
        }

        return Frozen is not null && Frozen.TryGet(key, out value);
    }

    /// <summary>
    /// Looks up a key in the sorted runs on disk, where the newest run that has it wins. The value is empty if the key
    /// does not exist or has been deleted.
    /// </summary>
    /// <param name="isExpected">Whether the caller expects the key to exist.</param>
    /// <returns>False if a page has not been read yet, so that it is unknown whether the key exists.</returns>
    private bool TrySearchRuns(ReadOnlySpan<byte> key, bool isExpected, out ReadOnlySpan<byte> value)
    {
        uint hash = BloomFilter.Hash(key);
        bool hasSkippedNewerRun = false;
        value = default;

        for (int i = Runs.Count - 1; i >= 0; i--)
        {
            // An expected key that is in no newer run is probably in the oldest, so its filter would not save a read.
            bool isOldestRun = i == 0;
            bool skipsFilter = isExpected && isOldestRun;
            switch (SearchRun(Runs[i], key, hash, skipsFilter, out ReadOnlySpan<byte> found))
            {
                case RunSearchResult.FilterNotLoaded:
                    // The run's Bloom filter has been requested. The search continues, so that the missing pages of all
                    // runs are read together.
                    hasSkippedNewerRun = true;
                    break;
                case RunSearchResult.LeafNotLoaded:
                    return false; // This run probably has the key, so older runs are not worth reading.
                case RunSearchResult.Found when hasSkippedNewerRun:
                    return false; // The skipped run may override this record.
                case RunSearchResult.Found:
                    value = found;
                    return true;
            }
        }

        return !hasSkippedNewerRun;
    }

    /// <summary>
    /// Looks up a key in one sorted run of tables. A Bloom filter usually rules an absent key out without reading the
    /// leaf page. A deleted key is found with an empty value.
    /// </summary>
    /// <param name="skipsFilter">Whether the key is probably here, so that the filter would not save a read.</param>
    /// <returns>A NotLoaded result if that page must first be read from the disk, and the search repeated.</returns>
    private RunSearchResult SearchRun(
        IndexRun run,
        ReadOnlySpan<byte> key,
        uint hash,
        bool skipsFilter,
        out ReadOnlySpan<byte> value
    )
    {
        value = default;
        IndexTable? table = run.Find(key);
        if (table is null)
        {
            return RunSearchResult.Absent;
        }

        TableReader reader = Reader;
        if (!skipsFilter)
        {
            if (!reader.TryCheckFilter(table, hash, out bool mayContain))
            {
                return RunSearchResult.FilterNotLoaded;
            }

            if (!mayContain)
            {
                return RunSearchResult.Absent;
            }
        }

        if (!reader.TryReadLeaf(table, key, out ReadOnlySpan<byte> payload))
        {
            return RunSearchResult.LeafNotLoaded;
        }

        var leaf = new IndexBlock(payload);
        int at = leaf.Seek(key, out bool isExact);
        if (!isExact)
        {
            return RunSearchResult.Absent;
        }

        leaf.Read(at, out _, out value);
        return RunSearchResult.Found;
    }

    private enum RunSearchResult
    {
        Absent,
        Found,
        FilterNotLoaded,
        LeafNotLoaded,
    }
}
