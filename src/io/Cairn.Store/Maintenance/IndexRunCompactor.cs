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
        && (_merges.Count > 0 || FindOldestRunToMerge(engine.Manifest.Runs, lowest: 0) is not null);

    public void OnWritesPaused() => Volatile.Write(ref _pausedCheckpoint, (long)engine.Manifest.Checkpoint);

    /// <summary>
    /// Performs one step of merging the index's sorted runs, which writes one table (file). If the disk has no space
    /// for it, the old runs remain in use.
    /// </summary>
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
            // HasWork is false while this equals the current checkpoint, so merging pauses until the next one.
            _diskFullCheckpoint = engine.Manifest.Checkpoint;
        }

        return true;
    }

    /// <summary>
    /// Starts a merge if one is needed. It covers only runs that are newer than those of the merge in progress, and
    /// interrupts that merge until it is done.
    /// </summary>
    private void StartMergeIfNeeded(IReadOnlyList<IndexRun> runs)
    {
        // The merge in progress may free the space of deleted records, so it continues when that space is needed.
        if (_merges.TryPeek(out Merge? inProgress) && engine.Space.IsIndexOutOfSpace)
        {
            return;
        }

        int firstAvailableRun = inProgress?.End ?? 0;
        int? firstRun = FindOldestRunToMerge(runs, lowest: firstAvailableRun);
        if (firstRun is not null)
        {
            StartMerge(firstRun.Value, endRun: runs.Count);
        }
    }

    private void StartMerge(int firstRun, int endRun)
    {
        _merges.Push(new Merge(firstRun, endRun, Output: null));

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
    private int? FindOldestRunToMerge(IReadOnlyList<IndexRun> runs, int lowest)
    {
        // The scan goes from newest to oldest, so the last match is the oldest. A run matches if the newer ones
        // together have reached a similar size. The oldest run may also be forced, to free space or to drop tombstones.
        int? oldestToMerge = null;
        long newerBytes = 0;
        long newerRecords = 0;
        for (int i = runs.Count - 1; i >= lowest; i--)
        {
            bool isSmallEnough = HaveNewerRunsCaughtUp(runs[i], newerBytes, newerRecords);
            bool isForced = i == 0 && MustMergeOldestRun(runs, newerRecords);
            bool hasNewerRuns = i < runs.Count - 1;
            if (hasNewerRuns && (isSmallEnough || isForced))
            {
                oldestToMerge = i;
            }

            newerBytes += runs[i].Bytes;
            newerRecords += runs[i].Records;
        }

        return oldestToMerge;
    }

    /// <summary>
    /// Whether the newer runs together have reached a size similar to that of this run. Records are compared as well as
    /// bytes, because a tombstone is small but frees a record of an older run.
    /// </summary>
    private static bool HaveNewerRunsCaughtUp(IndexRun run, long newerBytes, long newerRecords) =>
        run.Bytes <= newerBytes * MergeRatio || run.Records <= newerRecords;

    /// <summary>
    /// Whether the oldest run cannot wait for the newer ones to reach a similar size, because its space is needed or
    /// because scans keep skipping tombstones (the markers of deleted records).
    /// </summary>
    private bool MustMergeOldestRun(IReadOnlyList<IndexRun> runs, long newerRecords)
    {
        if (engine.Space.IsIndexOutOfSpace)
        {
            return true;
        }

        IndexRun oldest = runs[0];
        if (MayHaveManyObsoleteRecords(oldest, newerRecords))
        {
            return true;
        }

        if (engine.Space.IsIndexLarge && IsWorthMergingWhileIdle(runs))
        {
            return true;
        }

        return DoTombstonesCostMoreThanMerge(oldest);
    }

    /// <summary>
    /// Each newer record may make one in the oldest run obsolete. The fuller the index is, the fewer of them justify a
    /// merge.
    /// </summary>
    private bool MayHaveManyObsoleteRecords(IndexRun oldest, long newerRecords)
    {
        if (engine.Space.IsIndexNearlyFull && oldest.Records <= newerRecords * NearlyFullMergeRatio)
        {
            return true;
        }

        return engine.Space.IsIndexLarge && oldest.Records <= newerRecords * LargeIndexMergeRatio;
    }

    /// <summary>Whether scans have wasted more effort on tombstones than it takes to rewrite the oldest run.</summary>
    private bool DoTombstonesCostMoreThanMerge(IndexRun oldest)
    {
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
    /// Merges the lowest keys of the input runs into one more table of the output run, and removes those keys from the
    /// inputs.
    /// </summary>
    private void ContinueMerge(Merge merge, IReadOnlyList<IndexRun> runs)
    {
        // The merge's range of runs includes its own output from earlier steps, which is not an input.
        IndexRun[] inputs = [.. runs.Take(merge.First..merge.End).Where(run => run != merge.Output)];
        (IndexTable? table, byte[]? nextKey) = WriteTable(inputs, dropsTombstones: merge.First == 0);

        IndexRun output = AppendTable(merge.Output, table);
        IndexRun[] remaining = GetRemainingInputs(inputs, nextKey);
        Merge updatedMerge = CommitStep(merge, output, remaining);
        DeleteMergedTables(inputs, remaining);

        _merges.Pop();
        bool hasUnmergedKeys = nextKey is not null;
        if (hasUnmergedKeys)
        {
            _merges.Push(updatedMerge);
        }

        BytesWritten += table?.Bytes ?? 0;
    }

    /// <summary>
    /// Atomically replaces the runs of a merge in the manifest with its output and the unmerged rest of its inputs.
    /// Tables that have been merged may be deleted only after this.
    /// </summary>
    /// <returns>The merge as it continues with the new runs.</returns>
    private Merge CommitStep(Merge merge, IndexRun output, IndexRun[] remaining)
    {
        IndexRun[] replacement = output.Tables.Count == 0 ? remaining : [output, .. remaining];
        engine.TableFiles.SyncDirectory();
        engine.UpdateManifest(old => old with { Runs = ReplaceRuns(old.Runs, merge, replacement) });
        return new Merge(merge.First, End: merge.First + replacement.Length, output);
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

        long maxReads = GetMaxReadsPerTable(inputs.Length);
        bool hasMore = FillTable(writer, records, pages, maxReads, dropsTombstones);

        IndexTable? table = null;
        if (!writer.IsEmpty)
        {
            table = writer.Finish();
        }

        byte[]? nextKey = hasMore ? records.Key.ToArray() : null;
        return (table, nextKey);
    }

    /// <summary>Overridden records and dropped tombstones do not fill a table, so its reads are limited too.</summary>
    private long GetMaxReadsPerTable(int inputCount) =>
        (MaxReadFactor * engine.TableBytes / ReadaheadBytes) + (MaxReadFactor * inputCount);

    /// <summary>
    /// Copies records to the writer until they run out, its table is full, or too many disk reads have been made.
    /// </summary>
    /// <returns>Whether records remain. The cursor is then at the first one that has not been copied.</returns>
    private bool FillTable(
        IndexTableWriter writer,
        MergeCursor records,
        PageSet pages,
        long maxReads,
        bool dropsTombstones
    )
    {
        long readsSoFar = 0;
        bool hasMore = records.MoveNext();
        while (hasMore)
        {
            bool isDropped = records.IsTombstone && dropsTombstones;
            if (!isDropped)
            {
                writer.Add(records.Key, records.Value, records.IsTombstone);
            }

            // While there are too many runs, client writes are throttled to the pace of the merge. Each of its disk
            // reads earns them a further allowance, which PaceWriters grants.
            bool hasReadFromDisk = pages.Reads != readsSoFar;
            if (hasReadFromDisk)
            {
                readsSoFar = pages.Reads;
                PaceWriters();
            }

            hasMore = records.MoveNext();
            bool isStepComplete = writer.IsFull(engine.TableBytes) || readsSoFar >= maxReads;
            if (isStepComplete)
            {
                break;
            }
        }

        return hasMore;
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
