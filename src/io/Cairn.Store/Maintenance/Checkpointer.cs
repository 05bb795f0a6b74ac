using System.Diagnostics;
using Cairn.Store.Commit;
using Cairn.Store.Engine;
using Cairn.Store.Index;
using Cairn.Store.Layout;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Makes the index durable as it was after one transaction, so that the WAL before that is no longer needed. It freezes the changes, writes
/// them as a sorted run, and then writes a manifest. The manifest names the run, and where the WAL begins that a start needs.
/// </summary>
internal sealed class Checkpointer(EngineContext engine, CommitQueue commits, RunNumbers numbers)
{
    private const int RecordsPerHold = 128;
    private const int OnodesPerHold = 16;

    /// <summary>How long the checkpoint and the clients have the store's lock in turn.</summary>
    private static readonly TimeSpan Turn = TimeSpan.FromMilliseconds(1);

    private long _gaveWayAt;

    /// <summary>
    /// Where the WAL begins that a start from the last checkpoint needs. That is right behind the checkpoint if no data was staged at that
    /// time.
    /// </summary>
    private ulong _walFrom;

    public long BytesWritten { get; private set; }

    public void Run()
    {
        Manifest old = engine.Manifest;
        ulong checkpoint = old.Checkpoint + 1;
        ulong sequence;
        ulong walFrom;
        lock (engine.Gate)
        {
            engine.Catalog.Freeze();
            engine.Segments.MarkDead(checkpoint);
            sequence = engine.Sequence;
            walFrom = Math.Min(engine.Staging.OldestSequence ?? ulong.MaxValue, sequence + 1);
            commits.CountWalFromHere();
        }

        IndexRun run = WriteRun(numbers.Next());
        WaitDurable(sequence);
        (ulong walFile, ulong walSequence) = engine.WalFiles.StartFor(walFrom);
        IReadOnlyList<IndexRun> runs = run.Entries > 0 ? [.. old.Runs, run] : old.Runs;
        engine.Publish(new Manifest(checkpoint, sequence, walFile, walSequence, numbers.Free, runs));
        _walFrom = walFrom;
        if (run.Entries == 0)
        {
            engine.Storage.Delete(RunFormat.NameOf(run.Id));
        }

        lock (engine.Gate)
        {
            engine.Index.Thaw();
            engine.Segments.FreeDead(checkpoint);
            Monitor.PulseAll(engine.Gate);
        }

        engine.WalFiles.Recycle(walFile, checkpoint);
    }

    /// <summary>
    /// Makes the last checkpoint at a clean stop, after which the next start needs no WAL. It is not enough that no data is staged any
    /// more: the new places of data that was moved since the last checkpoint are only in memory.
    /// </summary>
    public void LeaveWalBehind()
    {
        Manifest last = engine.Manifest;
        if (last.Sequence == engine.Sequence && _walFrom > last.Sequence)
        {
            ulong next = engine.WalFiles.Current.Number + 1;
            Manifest left = last with { WalFile = next, WalSequence = last.Sequence + 1 };
            engine.Publish(left);
            engine.WalFiles.RecycleAll(left.Checkpoint);
        }
    }

    private IndexRun WriteRun(ulong id)
    {
        bool more = true;
        while (more)
        {
            lock (engine.Gate)
            {
                more = engine.Catalog.WriteFrozen(OnodesPerHold);
            }

            GiveWay();
        }

        engine.Index.SortFrozen();
        using var writer = new RunWriter(engine.Storage, id);
        more = true;
        while (more)
        {
            lock (engine.Gate)
            {
                for (more = true; more && !writer.BlockIsFull;)
                {
                    more = engine.Index.WriteFrozen(writer, RecordsPerHold);
                    if (more)
                    {
                        break; // Others may have the lock in between.
                    }
                }
            }

            writer.WriteFullBlocks();
            GiveWay();
        }

        IndexRun run = writer.Finish();
        BytesWritten += run.Bytes;
        return run;
    }

    /// <summary>
    /// Leaves the lock to clients for a moment, if they have waited for it. Without this the checkpoint takes it again and again before
    /// they are awake, and nothing finishes until it is done. It pauses by time, not for each of them, so that it ends however many write.
    /// </summary>
    private void GiveWay()
    {
        if (engine.Gate.IsWantedByOthers && Stopwatch.GetElapsedTime(_gaveWayAt) >= Turn)
        {
            Thread.Sleep(Turn);
            _gaveWayAt = Stopwatch.GetTimestamp();
        }
    }

    /// <summary>
    /// Waits until the WAL has everything that the checkpoint will have. Otherwise a crash could keep a transaction and lose one before it.
    /// </summary>
    private void WaitDurable(ulong sequence)
    {
        lock (engine.Gate)
        {
            using EngineContext.Wait wait = engine.BeginWait();
            while (commits.DurableSequence < sequence)
            {
                engine.ThrowIfFailed();
                Monitor.Wait(engine.Gate);
            }
        }
    }
}
