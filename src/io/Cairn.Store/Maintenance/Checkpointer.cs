using System.Diagnostics;
using Cairn.Common;
using Cairn.Store.Commit;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Layout;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Persists the index as of one transaction, so that the WAL before it can be discarded. It freezes the changes, writes
/// them as a sorted run, and then writes a manifest that lists the run and the position at which WAL replay starts.
/// The manifest is replaced atomically, and segments and WAL files are released only after that. A crash at any earlier
/// step therefore recovers from the previous checkpoint.
/// </summary>
internal sealed class Checkpointer(EngineContext engine, CommitQueue commits)
{
    private const int RecordsPerLock = 32;

    /// <summary>The time slice for which the checkpoint and the clients alternately get the store's lock.</summary>
    private static readonly TimeSpan TimeSlice = TimeSpan.FromMilliseconds(1);

    private long _lastYieldAt;

    /// <summary>
    /// The sequence number at which replay from the last checkpoint starts. It immediately follows the checkpoint if no
    /// data was staged at the time.
    /// </summary>
    private ulong _replayStart;

    public long BytesWritten { get; private set; }

    /// <summary>
    /// Writes one checkpoint: it saves the index changes so far to disk, so that a restart needs less of the WAL. The
    /// caller does not hold the store's lock.
    /// </summary>
    public void Run()
    {
        ulong checkpoint = engine.Manifest.Checkpoint + 1;
        CheckpointBounds bounds = FreezeChanges(checkpoint);
        IndexRun[] newRuns = WriteIndexRun();

        // The checkpoint must not take effect before the WAL has all of its transactions.
        WaitUntilDurable(bounds.LastIncludedSequence);
        ulong firstNeededWalFile = CommitToManifest(checkpoint, bounds, newRuns);

        ReleaseObsoleteState(checkpoint, firstNeededWalFile);
    }

    /// <summary>
    /// Sets aside the changes up to the last applied transaction. Later changes belong to the next checkpoint.
    /// </summary>
    private CheckpointBounds FreezeChanges(ulong checkpoint)
    {
        lock (engine.StoreLock)
        {
            engine.Catalog.FreezeForCheckpoint();
            engine.Segments.MarkDeadSegments(checkpoint);
            ulong lastIncluded = engine.Sequence;

            // The WAL has the only durable copy of staged data, so replay must include the oldest staged write.
            ulong replayStart = Math.Min(engine.Staging.OldestSequence ?? ulong.MaxValue, lastIncluded + 1);

            // Writers that were throttled until the next checkpoint began may now continue.
            commits.ResetWalBytes();
            Monitor.PulseAll(engine.StoreLock);
            return new CheckpointBounds(lastIncluded, replayStart);
        }
    }

    /// <summary>Makes the checkpoint take effect, by atomically replacing the manifest.</summary>
    /// <returns>The number of the first WAL file that a restart still needs.</returns>
    private ulong CommitToManifest(ulong checkpoint, CheckpointBounds bounds, IndexRun[] newRuns)
    {
        (ulong walFile, ulong firstSequenceInFile) = engine.WalFileManager.FindReplayStart(bounds.ReplayStart);
        engine.UpdateManifest(old => new Manifest(
            checkpoint,
            bounds.LastIncludedSequence,
            walFile,
            firstSequenceInFile,
            old.NextTable,
            [.. old.Runs, .. newRuns]
        ));
        _replayStart = bounds.ReplayStart;
        return walFile;
    }

    /// <summary>
    /// Frees what only the previous checkpoint needed: the in-memory copy of the saved changes, the data files
    /// (segments) without live data, and the old WAL files. The new checkpoint must be durable.
    /// </summary>
    private void ReleaseObsoleteState(ulong checkpoint, ulong firstNeededWalFile)
    {
        Invariant.Require(
            engine.Manifest.Checkpoint == checkpoint,
            $"checkpoint {checkpoint} must be in the manifest before its segments are freed"
        );
        Invariant.Require(
            firstNeededWalFile <= engine.Manifest.WalFile,
            $"WAL file {engine.Manifest.WalFile} must be kept, because replay starts there"
        );

        // Unfreeze detaches and returns the in-memory changes that the checkpoint has saved. The pulse wakes the
        // threads that wait for memory or segments to become free.
        MemTable frozen;
        lock (engine.StoreLock)
        {
            frozen = engine.Index.Unfreeze();
            engine.Segments.FreeDeadSegments(checkpoint);
            Monitor.PulseAll(engine.StoreLock);
        }

        frozen.Dispose();
        engine.WalFileManager.Recycle(before: firstNeededWalFile, checkpoint);
    }

    /// <summary>
    /// Finalizes the last checkpoint at a clean shutdown, so that the next startup needs no WAL. An empty staging table
    /// is not sufficient, because the new locations of data destaged since the last checkpoint are only in memory.
    /// </summary>
    public void TrimWalOnShutdown()
    {
        Manifest last = engine.Manifest;
        bool coversAllTransactions = last.Sequence == engine.Sequence;
        bool needsNoStagedData = _replayStart > last.Sequence;
        if (coversAllTransactions && needsNoStagedData)
        {
            ulong nextFile = engine.WalFileManager.Current.Number + 1;
            engine.UpdateManifest(old => old with { WalFile = nextFile, WalSequence = last.Sequence + 1 });
            engine.WalFileManager.RecycleAll(last.Checkpoint);
        }
    }

    /// <summary>Moves the frozen changes of the catalog into the frozen memtable, and writes that as a run.</summary>
    private IndexRun[] WriteIndexRun()
    {
        bool hasMore = true;
        while (hasMore)
        {
            lock (engine.StoreLock)
            {
                hasMore = engine.Catalog.FlushFrozenEntries(RecordsPerLock);
            }

            YieldToClients();
        }

        // The frozen memtable no longer changes, so this needs no lock.
        using IndexRunWriter writer = engine.CreateRunWriter();
        writer.Add(engine.Index.Frozen!);
        IndexRun[] written = writer.Finish();
        BytesWritten += written.Sum(static run => run.Bytes);
        return written;
    }

    /// <summary>
    /// Pauses briefly if clients are waiting for the lock. Otherwise the checkpoint would keep reacquiring it before
    /// they wake up, and starve them until it finished. It pauses per time slice rather than per waiter, so it finishes
    /// under any write load.
    /// </summary>
    private void YieldToClients()
    {
        if (engine.StoreLock.HasWaiters && Stopwatch.GetElapsedTime(_lastYieldAt) >= TimeSlice)
        {
            Thread.Sleep(TimeSlice);
            _lastYieldAt = Stopwatch.GetTimestamp();
        }
    }

    /// <summary>
    /// Waits until every transaction in the checkpoint is durable in the WAL. Otherwise a crash could preserve a
    /// transaction but lose an earlier one.
    /// </summary>
    private void WaitUntilDurable(ulong sequence)
    {
        lock (engine.StoreLock)
        {
            using EngineContext.WaitScope waitScope = engine.RegisterWaiter();
            while (commits.DurableSequence < sequence)
            {
                engine.ThrowIfFailed();
                Monitor.Wait(engine.StoreLock);
            }
        }
    }

    /// <summary>The two positions in the WAL that define a checkpoint.</summary>
    /// <param name="LastIncludedSequence">The last transaction whose changes the checkpoint includes.</param>
    /// <param name="ReplayStart">The first transaction that a restart must read from the WAL.</param>
    private readonly record struct CheckpointBounds(ulong LastIncludedSequence, ulong ReplayStart);
}
