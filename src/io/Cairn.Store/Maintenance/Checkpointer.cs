using System.Diagnostics;
using Cairn.Store.Commit;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Layout;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Persists the index as of one transaction, so that the WAL before it can be discarded. It freezes the changes, writes them as a sorted
/// run, and then writes a manifest that lists the run and the position at which WAL replay starts.
/// </summary>
internal sealed class Checkpointer(EngineContext engine, CommitQueue commits, IndexRunIdAllocator runIds)
{
    private const int RecordsPerLock = 128;
    private const int OnodesPerLock = 16;

    /// <summary>The time slice for which the checkpoint and the clients alternately get the store's lock.</summary>
    private static readonly TimeSpan TimeSlice = TimeSpan.FromMilliseconds(1);

    private long _lastYieldAt;

    /// <summary>
    /// The sequence number at which replay from the last checkpoint starts. It immediately follows the checkpoint if no data was staged at
    /// the time.
    /// </summary>
    private ulong _replayStart;

    public long BytesWritten { get; private set; }

    public void Run()
    {
        Manifest old = engine.Manifest;
        ulong checkpoint = old.Checkpoint + 1;
        ulong sequence;
        ulong replayStart;
        lock (engine.StoreLock)
        {
            engine.Catalog.FreezeForCheckpoint();
            engine.Segments.MarkDeadSegments(checkpoint);
            sequence = engine.Sequence;
            replayStart = Math.Min(engine.Staging.OldestSequence ?? ulong.MaxValue, sequence + 1);
            commits.ResetWalBytes();
        }

        IndexRun run = WriteIndexRun(runIds.Allocate());
        WaitUntilDurable(sequence);
        (ulong walFile, ulong walSequence) = engine.WalFileManager.FindReplayStart(replayStart);
        IReadOnlyList<IndexRun> runs = run.Entries > 0 ? [.. old.Runs, run] : old.Runs;
        engine.PublishManifest(new Manifest(checkpoint, sequence, walFile, walSequence, runIds.NextId, runs));
        _replayStart = replayStart;
        if (run.Entries == 0)
        {
            engine.Storage.Delete(IndexRunFormat.GetFileName(run.Id));
        }

        lock (engine.StoreLock)
        {
            engine.Index.Unfreeze();
            engine.Segments.FreeDeadSegments(checkpoint);
            Monitor.PulseAll(engine.StoreLock);
        }

        engine.WalFileManager.Recycle(walFile, checkpoint);
    }

    /// <summary>
    /// Finalizes the last checkpoint at a clean shutdown, so that the next startup needs no WAL. An empty staging table is not sufficient,
    /// because the new locations of data destaged since the last checkpoint are only in memory.
    /// </summary>
    public void TrimWalOnShutdown()
    {
        Manifest last = engine.Manifest;
        if (last.Sequence == engine.Sequence && _replayStart > last.Sequence)
        {
            ulong next = engine.WalFileManager.Current.Number + 1;
            Manifest updated = last with { WalFile = next, WalSequence = last.Sequence + 1 };
            engine.PublishManifest(updated);
            engine.WalFileManager.RecycleAll(updated.Checkpoint);
        }
    }

    private IndexRun WriteIndexRun(ulong id)
    {
        bool more = true;
        while (more)
        {
            lock (engine.StoreLock)
            {
                more = engine.Catalog.FlushFrozenEntries(OnodesPerLock);
            }

            YieldToClients();
        }

        engine.Index.SortFrozenKeys();
        using var writer = new IndexRunWriter(engine.Storage, id);
        more = true;
        while (more)
        {
            lock (engine.StoreLock)
            {
                for (more = true; more && !writer.IsBlockFull;)
                {
                    more = engine.Index.WriteFrozenRecords(writer, RecordsPerLock);
                    if (more)
                    {
                        break; // Release the lock between batches.
                    }
                }
            }

            writer.WriteBlockIfFull();
            YieldToClients();
        }

        IndexRun run = writer.Finish();
        BytesWritten += run.Bytes;
        return run;
    }

    /// <summary>
    /// Pauses briefly if clients are waiting for the lock. Otherwise the checkpoint would keep reacquiring it before they wake up, and
    /// starve them until it finished. It pauses per time slice rather than per waiter, so it finishes under any write load.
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
    /// Waits until every transaction in the checkpoint is durable in the WAL. Otherwise a crash could preserve a transaction but lose an
    /// earlier one.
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
}
