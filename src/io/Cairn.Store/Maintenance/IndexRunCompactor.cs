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
    /// The same for the records of the oldest run, if its dead ones may count as usage, and if the store is nearly
    /// full.
    /// </summary>
    private const int LargeIndexMergeRatio = 4;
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
    private const int MinSkippedTombstones = 100_000;

    /// <summary>The merges in progress. Each works on newer runs than the one before it.</summary>
    private readonly Stack<Merge> _merges = [];

    /// <summary>
    /// The checkpoint after which a merge ran out of space. Merging is not retried until the next checkpoint.
    /// </summary>
    private ulong? _diskFullCheckpoint;

    private long _skippedBeforeFullMerge;

    /// <summary>The last checkpoint after which writes paused.</summary>
    private long _pausedCheckpoint = -1;

    public long BytesWritten { get; private set; }

    public bool HasWork =>
        engine.Manifest.Checkpoint != _diskFullCheckpoint
        && (_merges.Count > 0 || FindMerge(engine.Manifest.Runs, 0) >= 0);

    public void OnWritesPaused() => Volatile.Write(ref _pausedCheckpoint, (long)engine.Manifest.Checkpoint);

    /// <summary>Writes one table. If the disk has no space for it, the old runs remain in use.</summary>
    /// <returns>False if there was nothing to do.</returns>
    public bool RunStep()
    {
        if (!HasWork)
        {
            engine.MergePacer.Grant(null);
            return false;
        }

        IReadOnlyList<IndexRun> runs = engine.Manifest.Runs;

        // Only a merge with the oldest run frees the space of tombstones, so it is not interrupted when that space is
        // needed.
        bool mayStart = !_merges.TryPeek(out Merge? outer) || !engine.Space.IsIndexOutOfSpace;
        if (mayStart && FindMerge(runs, outer?.End ?? 0) is >= 0 and var first)
        {
            _merges.Push(new Merge(first, runs.Count, Output: null));
            _skippedBeforeFullMerge = first == 0 ? engine.Index.TombstonesSkipped : _skippedBeforeFullMerge;
        }

        try
        {
            // The work that HasWork saw may have been a forced merge that is no longer necessary.
            if (_merges.TryPeek(out Merge? merge))
            {
                Continue(merge, runs);
            }
        }
        catch (DiskFullException)
        {
            _diskFullCheckpoint = engine.Manifest.Checkpoint;
        }

        return true;
    }

    /// <returns>The index of the oldest run that should be merged with all newer ones, or -1.</returns>
    private int FindMerge(IReadOnlyList<IndexRun> runs, int lowest)
    {
        (StoreSpace space, int first, long newerBytes, long newerRecords) = (engine.Space, -1, 0, 0);
        for (int i = runs.Count - 1; i >= lowest; i--)
        {
            // Tombstones are small, but each frees a record of an older run.
            bool isSimilar = runs[i].Bytes <= newerBytes * MergeRatio || runs[i].Records <= newerRecords;

            // Space that is needed, and tombstones that scans keep skipping, cannot wait for that.
            bool isForced =
                i == 0
                && (
                    space.IsIndexOutOfSpace
                    || (space.IsIndexNearlyFull && runs[0].Records <= newerRecords * NearlyFullMergeRatio)
                    || (space.IsIndexLarge && runs[0].Records <= newerRecords * LargeIndexMergeRatio)
                    || (space.IsIndexLarge && IsWorthMergingWhileIdle(runs))
                    || engine.Index.TombstonesSkipped - _skippedBeforeFullMerge
                        > Math.Max(MinSkippedTombstones, runs[0].Records)
                );
            first = i < runs.Count - 1 && (isSimilar || isForced) ? i : first;
            (newerBytes, newerRecords) = (newerBytes + runs[i].Bytes, newerRecords + runs[i].Records);
        }

        return first;
    }

    /// <summary>
    /// A few tombstones may hide most of the index if its records differ in size. Only a merge finds out.
    /// </summary>
    private bool IsWorthMergingWhileIdle(IReadOnlyList<IndexRun> runs)
    {
        IEnumerable<IndexTable> tables = runs.SelectMany(static run => run.Tables);
        return Volatile.Read(ref _pausedCheckpoint) == (long)engine.Manifest.Checkpoint
            && runs[0].Bytes
                <= tables.Skip(runs[0].Tables.Count).Sum(static t => (double)t.Tombstones)
                    * tables.Max(static t => t.RecordBytes)
                    * (engine.Space.IsIndexNearlyFull ? IdleMergeRatio : LargeIndexMergeRatio);
    }

    private void Continue(Merge merge, IReadOnlyList<IndexRun> runs)
    {
        IndexRun[] inputs = [.. runs.Take(merge.First..merge.End).Where(run => run != merge.Output)];
        (IndexTable? table, byte[]? next) = WriteTable(inputs, dropsTombstones: merge.First == 0);
        IndexRun output = new([.. merge.Output?.Tables ?? [], .. table is null ? [] : (IndexTable[])[table]]);
        IndexRun[] remaining = next is null
            ? []
            : [.. inputs.Select(run => run.From(next)).Where(static run => run.Tables.Count > 0)];
        IndexRun[] replacement = output.Tables.Count == 0 ? remaining : [output, .. remaining];
        engine.TableFiles.SyncDirectory();
        engine.UpdateManifest(old =>
            old with
            {
                Runs = [.. old.Runs.Take(merge.First), .. replacement, .. old.Runs.Skip(merge.End)],
            }
        );
        IEnumerable<ulong> GetIds(IndexRun[] some) =>
            some.SelectMany(static run => run.Tables).Select(static t => t.Id);
        GetIds(inputs).Except(GetIds(remaining)).ToList().ForEach(engine.TableFiles.Delete);
        _merges.Pop();
        if (next is not null)
        {
            _merges.Push(new Merge(merge.First, merge.First + replacement.Length, output));
        }

        BytesWritten += table?.Bytes ?? 0;
    }

    /// <param name="dropsTombstones">
    /// Whether the oldest run is an input, so that tombstones have nothing left to hide.
    /// </param>
    /// <returns>
    /// The table, or null if no record was left, and the first key that has not been merged, or null if all have been.
    /// </returns>
    private (IndexTable? Table, byte[]? Next) WriteTable(IndexRun[] inputs, bool dropsTombstones)
    {
        using PageSet pages = new(engine.TableFiles, engine.Buffers) { IsBlocking = true, IsDirect = true };
        using MergeCursor records = new([
            .. inputs.Select(run => new RunCursor(
                run,
                new TableReader(pages, cache: null),
                [],
                [byte.MaxValue],
                ReadaheadPages
            )),
        ]);
        using IndexTableWriter writer = new(engine.TableFiles, () =>
            engine.FreeSpaceForIndex(isUrgent: engine.Space.IsIndexOutOfSpace)
        );
        (long reads, long maxReads) = (
            0,
            (4 * engine.TableBytes / (ReadaheadPages * BlockFrame.PageBytes)) + (4 * inputs.Length)
        );
        bool hasMore = records.MoveNext();
        for (
            long count = 0;
            hasMore && (count == 0 || (!writer.IsFull(engine.TableBytes) && reads < maxReads));
            count++
        )
        {
            if (!records.IsTombstone || !dropsTombstones)
            {
                writer.Add(records.Key, records.Value, records.IsTombstone);
            }

            if (pages.Reads != reads)
            {
                reads = pages.Reads;
                engine.MergePacer.Grant(
                    engine.Manifest.Runs.Count > MaxRuns ? ReadaheadPages * BlockFrame.PageBytes / PacingRatio : null
                );
            }

            hasMore = records.MoveNext();
        }

        return (writer.IsEmpty ? null : writer.Finish(), hasMore ? records.Key.ToArray() : null);
    }

    /// <summary>
    /// The runs from <paramref name="First"/> up to <paramref name="End"/>, starting with any output.
    /// </summary>
    private sealed record Merge(int First, int End, IndexRun? Output);
}
