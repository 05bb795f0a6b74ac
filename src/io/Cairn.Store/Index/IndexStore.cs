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

    /// <summary>Looks up a record. One with an empty value exists only for scans.</summary>
    /// <param name="value">The value, which is valid until the next call.</param>
    /// <param name="isExpected">
    /// Whether the key probably exists, so that the filter of the oldest run would not save a read.
    /// </param>
    /// <exception cref="StoreFailedException">A table is corrupt.</exception>
    public bool TryGet(ReadOnlySpan<byte> key, out ReadOnlySpan<byte> value, bool isExpected = false)
    {
        RecordsTouched++;
        if (
            !_cache.TryGet(key, out value)
            && (
                _active.TryGet(key, out value)
                || Frozen?.TryGet(key, out value) == true
                || TrySearchRuns(key, isExpected, out value)
            )
        )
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
        (isFrozen ? Frozen! : _active).Put(key, value, isNew);
        _cache.Put(key, value);
    }

    public void Delete(ReadOnlySpan<byte> key)
    {
        RecordsTouched++;
        _active.Delete(key);
        _cache.Put(key, []);
    }

    /// <summary>Continues a scan by one step.</summary>
    public void Step(IndexScan scan)
    {
        using MergeCursor records = new([
            .. Runs.Select(run => new RunCursor(run, Reader, scan.From, scan.To, ScanReadaheadPages)),
            .. Frozen is null ? [] : (RecordCursor[])[Frozen.Seek(scan.From)],
            _active.Seek(scan.From),
        ]);
        int count = 0;
        for (; count < RecordsPerStep && !scan.IsDone; count++)
        {
            if (!records.MoveNext() || records.Key.SequenceCompareTo(scan.To) >= 0)
            {
                scan.IsDone = scan.IsAtEnd = !records.IsBlocked;
                break;
            }

            _lastKey.ResetWrittenCount();
            _lastKey.Write(records.Key);
            TombstonesSkipped += records.IsTombstone ? 1 : 0;
            scan.IsDone = !records.IsTombstone && !scan.Visitor(records.Key, records.Value);
        }

        RecordsTouched += count;
        scan.From = count > 0 ? [.. _lastKey.WrittenSpan, 0] : scan.From;
    }

    /// <summary>
    /// Returns a key below the given one, such that no run or memtable has more than this many leaves in between.
    /// </summary>
    public byte[] FindWindowStart(byte[] end, int leaves) =>
        Runs.Select(run => FindWindowStart(run, end, leaves))
            .Append(Frozen?.FindWindowStart(end, leaves) ?? [])
            .Append(_active.FindWindowStart(end, leaves))
            .Aggregate(static (a, b) => a.SequenceCompareTo(b) > 0 ? a : b);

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
        Invariant.Require(Frozen is null);
        (Frozen, _active, Freezes) = (_active, new MemTable(), Freezes + 1);
    }

    /// <summary>Ends a checkpoint, whose run must be in <see cref="Runs"/>.</summary>
    /// <returns>The memtable, which the caller must dispose.</returns>
    public MemTable Unfreeze()
    {
        (MemTable frozen, Frozen) = (Frozen!, null);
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

    private byte[] FindWindowStart(IndexRun run, byte[] end, int leaves)
    {
        int at = run.Seek(end);
        at -= at == run.Tables.Count || run.Tables[at].First.SequenceCompareTo(end) >= 0 ? 1 : 0;
        return at < 0 ? [] : Reader.FindWindowStart(run.Tables[at], end, leaves);
    }

    /// <returns>
    /// False if a page is missing. The search then continues, so that the pages of all runs are read together.
    /// </returns>
    private bool TrySearchRuns(ReadOnlySpan<byte> key, bool isExpected, out ReadOnlySpan<byte> value)
    {
        (TableReader reader, uint hash, bool isKnown) = (Reader, BloomFilter.Hash(key), true);
        value = default;
        for (int i = Runs.Count - 1; i >= 0; i--)
        {
            if (Runs[i].Find(key) is not { } table)
            {
                continue;
            }

            bool mayContain = true;
            isKnown &= (isExpected && i == 0) || reader.TryCheckFilter(table, hash, out mayContain);
            if (!mayContain)
            {
                continue;
            }

            if (
                !reader.TryFindLeaf(table, key, out int page, out int pages)
                || !reader.Pages.TryGet(table, page, pages, out ReadOnlySpan<byte> payload)
            )
            {
                return false;
            }

            var leaf = new IndexBlock(payload);
            int at = leaf.Seek(key, out bool isExact);
            if (isExact)
            {
                _ = isKnown && leaf.Read(at, out _, out value);
                break;
            }
        }

        return isKnown;
    }
}
