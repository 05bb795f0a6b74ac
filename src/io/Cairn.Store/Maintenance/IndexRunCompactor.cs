using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Index;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Merges runs of similar size. Each step writes one table, and takes the keys that it covers out of the input runs. A
/// merge therefore needs little free space however large the index is, keeps its progress in a crash, and can be
/// interrupted by a merge of newer runs.
/// </summary>
internal sealed class IndexRunCompactor(EngineContext engine)
{
    /// <summary>
    /// A run is merged with the newer ones when their combined size reaches half of its own, so each record is
    /// rewritten only a logarithmic number of times.
    /// </summary>
    private const int MergeRatio = 2;

    /// <summary>
    /// If the index is so large that dead records may count as usage, the oldest run is merged once it has at most this
    /// many records for each record in the newer runs.
    /// </summary>
    private const int LargeIndexMergeRatio = 4;

    /// <summary>Replaces <see cref="LargeIndexMergeRatio"/> when the store is nearly full.</summary>
    private const int NearlyFullMergeRatio = 16;

    /// <summary>
    /// An idle store that is nearly full rewrites up to this many bytes for each one that it may free.
    /// </summary>
    private const int IdleMergeRatio = 256;

    /// <summary>Every lookup checks every run, so with more than this, writers have to wait for merges.</summary>
    private const int MaxRuns = 20;

    /// <summary>While writers wait, they may add one byte for this many that are merged.</summary>
    private const int PacingRatio = 16;

    private const int ReadaheadPages = 64;
    private const int ReadaheadBytes = ReadaheadPages * BlockFrame.PageBytes;

    /// <summary>
    /// A step ends once it has read about this many times the size of a table, even if its table is not full.
    /// </summary>
    private const int MaxReadFactor = 4;

    /// <summary>Scans must have skipped more tombstones than this before that alone forces a merge.</summary>
    private const int MinSkippedTombstones = 100_000;

    /// <summary>The merges in progress. Each works on newer runs than the one before it.</summary>
    private readonly Stack<Merge> _merges = [];

    /// <summary>
    /// The checkpoint after which a merge ran out of space. Merging is not retried until the next checkpoint.
    /// </summary>
    private ulong? _diskFullCheckpoint;

    /// <summary>
    /// The number of tombstones that scans had skipped when the last merge with the oldest run began.
    /// </summary>
    private long _skippedBeforeFullMerge;

    /// <summary>The last checkpoint after which writes paused.</summary>
    private long _pausedCheckpoint = -1;

    public long BytesWritten { get; private set; }

    public bool HasWork =>
        engine.Manifest.Checkpoint != _diskFullCheckpoint
        && (_merges.Count > 0 || FindMerge(engine.Manifest.Runs, lowest: 0) is not null);

    public void OnWritesPaused() => Volatile.Write(ref _pausedCheckpoint, (long)engine.Manifest.Checkpoint);

    /// <summary>Writes one table. If the disk has no space for it, the old runs remain in use.</summary>
    /// <returns>False if there was nothing to do.</returns>
    public bool RunStep()
    {
        if (!HasWork)
        {
            // No merge will run for now, so writers must not wait for one.
            engine.MergePacer.RemoveLimit();
            return false;
        }

        IReadOnlyList<IndexRun> runs = engine.Manifest.Runs;
        StartMergeIfNeeded(runs);

        try
        {
            // The work that HasWork saw may have been a forced merge that is no longer necessary.
            if (_merges.TryPeek(out Merge? merge))
            {
                ContinueMerge(merge, runs);
            }
        }
        catch (DiskFullException)
        {
            // This suspends merging until the next checkpoint.
            _diskFullCheckpoint = engine.Manifest.Checkpoint;
        }

        return true;
    }

    /// <summary>Starts a merge of runs that are newer than those of any merge in progress, if one is needed.</summary>
    private void StartMergeIfNeeded(IReadOnlyList<IndexRun> runs)
    {
        // Only a merge with the oldest run frees the space of tombstones, so it is not interrupted when that space is
        // needed.
        if (_merges.TryPeek(out Merge? current) && engine.Space.IsIndexOutOfSpace)
        {
            return;
        }

        int? firstRun = FindMerge(runs, lowest: current?.End ?? 0);
        if (firstRun is null)
        {
            return;
        }

        _merges.Push(new Merge(First: firstRun.Value, End: runs.Count, Output: null));

        // A merge with the oldest run drops the tombstones, so the count of those that scans skip starts again.
        bool includesOldestRun = firstRun == 0;
        if (includesOldestRun)
        {
            _skippedBeforeFullMerge = engine.Index.TombstonesSkipped;
        }
    }

    /// <summary>
    /// Decides which runs to merge, of those from index <paramref name="lowest"/> onward. Runs are ordered oldest
    /// first, and each is compared with the total size of all newer ones.
    /// </summary>
    /// <returns>The index of the oldest run that should be merged with all newer ones, or null.</returns>
    private int? FindMerge(IReadOnlyList<IndexRun> runs, int lowest)
    {
        int? oldestToMerge = null;
        long newerBytes = 0;
        long newerRecords = 0;
        for (int i = runs.Count - 1; i >= lowest; i--)
        {
            // Records are compared as well as bytes, because a tombstone is small but frees a record of an older run.
            bool isSimilar = runs[i].Bytes <= newerBytes * MergeRatio || runs[i].Records <= newerRecords;
            bool isForced = i == 0 && MustMergeOldestRun(runs, newerRecords);
            bool hasNewerRuns = i < runs.Count - 1;
            if (hasNewerRuns && (isSimilar || isForced))
            {
                oldestToMerge = i;
            }

            newerBytes += runs[i].Bytes;
            newerRecords += runs[i].Records;
        }

        return oldestToMerge;
    }

    /// <summary>
    /// Whether the oldest run cannot wait for the newer ones to reach a similar size, because its space is needed or
    /// because scans keep skipping tombstones.
    /// </summary>
    private bool MustMergeOldestRun(IReadOnlyList<IndexRun> runs, long newerRecords)
    {
        StoreSpace space = engine.Space;
        IndexRun oldest = runs[0];
        if (space.IsIndexOutOfSpace)
        {
            return true;
        }

        // Each newer record may make one in the oldest run obsolete. The fuller the index is, the fewer of them justify
        // a merge.
        if (space.IsIndexNearlyFull && oldest.Records <= newerRecords * NearlyFullMergeRatio)
        {
            return true;
        }

        if (space.IsIndexLarge && oldest.Records <= newerRecords * LargeIndexMergeRatio)
        {
            return true;
        }

        if (space.IsIndexLarge && IsWorthMergingWhileIdle(runs))
        {
            return true;
        }

        // Scans have wasted more effort on tombstones than it would take to rewrite the oldest run.
        long skippedSinceFullMerge = engine.Index.TombstonesSkipped - _skippedBeforeFullMerge;
        return skippedSinceFullMerge > Math.Max(MinSkippedTombstones, oldest.Records);
    }

    /// <summary>
    /// Whether writes have paused, and merging the oldest run may free enough. A few tombstones may hide most of the
    /// index if its records differ in size. Only a merge finds out, so this assumes that they hide the largest records.
    /// </summary>
    private bool IsWorthMergingWhileIdle(IReadOnlyList<IndexRun> runs)
    {
        bool haveWritesPaused = Volatile.Read(ref _pausedCheckpoint) == (long)engine.Manifest.Checkpoint;
        if (!haveWritesPaused)
        {
            return false;
        }

        double newerTombstones = GetTables(runs.Skip(1)).Sum(static table => (double)table.Tombstones);
        long maxRecordBytes = GetTables(runs).Max(static table => table.RecordBytes);
        double maxFreedBytes = newerTombstones * maxRecordBytes;
        int ratio = engine.Space.IsIndexNearlyFull ? IdleMergeRatio : LargeIndexMergeRatio;
        return runs[0].Bytes <= maxFreedBytes * ratio;
    }

    /// <summary>
    /// Writes the next table of a merge. One atomic update of the manifest then adds the table to the output, and
    /// removes its keys from the inputs. The tables that are no longer needed are deleted only after that.
    /// </summary>
    private void ContinueMerge(Merge merge, IReadOnlyList<IndexRun> runs)
    {
        // The merge's range of runs includes its own output from earlier steps, which is not an input.
        IndexRun[] inputs = [.. runs.Take(merge.First..merge.End).Where(run => run != merge.Output)];
        (IndexTable? table, byte[]? nextKey) = WriteTable(inputs, dropsTombstones: merge.First == 0);

        // In the manifest, the longer output and the unmerged rest of the inputs replace that range.
        IndexRun output = AppendTable(merge.Output, table);
        IndexRun[] remaining = GetRemainingInputs(inputs, nextKey);
        IndexRun[] replacement = output.Tables.Count == 0 ? remaining : [output, .. remaining];
        engine.TableFiles.SyncDirectory();
        engine.UpdateManifest(old => old with { Runs = ReplaceRuns(old.Runs, merge, replacement) });
        DeleteMergedTables(inputs, remaining);

        // An unfinished merge continues with the runs that have replaced its old ones.
        _merges.Pop();
        bool hasUnmergedKeys = nextKey is not null;
        if (hasUnmergedKeys)
        {
            _merges.Push(new Merge(merge.First, End: merge.First + replacement.Length, output));
        }

        BytesWritten += table?.Bytes ?? 0;
    }

    /// <summary>
    /// Returns a run with the tables of the previous output, if any, followed by the new table, if any.
    /// </summary>
    private static IndexRun AppendTable(IndexRun? output, IndexTable? table)
    {
        IReadOnlyList<IndexTable> earlier = output?.Tables ?? [];
        if (table is null)
        {
            return new IndexRun([.. earlier]);
        }

        return new IndexRun([.. earlier, table]);
    }

    /// <summary>Returns the parts of the inputs from the first unmerged key onward, without the empty ones.</summary>
    private static IndexRun[] GetRemainingInputs(IndexRun[] inputs, byte[]? nextKey)
    {
        if (nextKey is null)
        {
            return [];
        }

        return [.. inputs.Select(run => run.From(nextKey)).Where(static run => run.Tables.Count > 0)];
    }

    /// <summary>Replaces the runs of a merge, and keeps the older and newer runs on either side of them.</summary>
    private static IReadOnlyList<IndexRun> ReplaceRuns(
        IReadOnlyList<IndexRun> runs,
        Merge merge,
        IndexRun[] replacement
    ) => [.. runs.Take(merge.First), .. replacement, .. runs.Skip(merge.End)];

    private void DeleteMergedTables(IndexRun[] inputs, IndexRun[] remaining)
    {
        IEnumerable<ulong> inputIds = GetTables(inputs).Select(static table => table.Id);
        IEnumerable<ulong> remainingIds = GetTables(remaining).Select(static table => table.Id);
        foreach (ulong id in inputIds.Except(remainingIds))
        {
            engine.TableFiles.Delete(id);
        }
    }

    private static IEnumerable<IndexTable> GetTables(IEnumerable<IndexRun> runs) =>
        runs.SelectMany(static run => run.Tables);

    /// <summary>Merges the first records of the inputs into one table.</summary>
    /// <param name="inputs">The runs to merge, oldest first.</param>
    /// <param name="dropsTombstones">
    /// Whether the oldest run is an input, so that tombstones have nothing left to hide.
    /// </param>
    /// <returns>
    /// The table, or null if no record was left, and the first key that has not been merged, or null if all have been.
    /// </returns>
    private (IndexTable? Table, byte[]? NextKey) WriteTable(IndexRun[] inputs, bool dropsTombstones)
    {
        using PageSet pages = new(engine.TableFiles, engine.Buffers) { IsBlocking = true, IsDirect = true };
        using MergeCursor records = new([.. inputs.Select(run => OpenCursor(run, pages))]);
        using IndexTableWriter writer = new(engine.TableFiles, FreeSpaceForTable);

        // Overridden records and dropped tombstones do not fill the table, so the number of reads is also limited.
        long maxReads = (MaxReadFactor * engine.TableBytes / ReadaheadBytes) + (MaxReadFactor * inputs.Length);
        long readsSoFar = 0;
        bool hasMore = records.MoveNext();
        while (hasMore)
        {
            bool isDropped = records.IsTombstone && dropsTombstones;
            if (!isDropped)
            {
                writer.Add(records.Key, records.Value, records.IsTombstone);
            }

            // Writers that wait for the merge may continue a little after each read from the disk.
            if (pages.Reads != readsSoFar)
            {
                readsSoFar = pages.Reads;
                PaceWriters();
            }

            // The cursor advances before the loop ends, so that it is left at the first key that has not been merged.
            hasMore = records.MoveNext();
            if (writer.IsFull(engine.TableBytes) || readsSoFar >= maxReads)
            {
                break;
            }
        }

        IndexTable? table = null;
        if (!writer.IsEmpty)
        {
            table = writer.Finish();
        }

        byte[]? nextKey = hasMore ? records.Key.ToArray() : null;
        return (table, nextKey);
    }

    /// <summary>Returns a cursor over all records of a run, which bypasses the cache.</summary>
    private static RunCursor OpenCursor(IndexRun run, PageSet pages) =>
        new(run, new TableReader(pages, cache: null), [], [byte.MaxValue], ReadaheadPages);

    private bool FreeSpaceForTable() => engine.FreeSpaceForIndex(isUrgent: engine.Space.IsIndexOutOfSpace);

    /// <summary>Grants writers their share of one read. They are limited only while there are too many runs.</summary>
    private void PaceWriters()
    {
        bool hasTooManyRuns = engine.Manifest.Runs.Count > MaxRuns;
        engine.MergePacer.Grant(hasTooManyRuns ? ReadaheadBytes / PacingRatio : null);
    }

    /// <summary>
    /// A merge of the runs from <paramref name="First"/> up to but not including <paramref name="End"/>. Once it has
    /// written a table, the first of these runs is its output.
    /// </summary>
    private sealed record Merge(int First, int End, IndexRun? Output);
}
