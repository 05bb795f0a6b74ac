using System.Diagnostics;
using Cairn.Store.Devices;
using Cairn.Store.Engine;
using Cairn.Store.Rings;
using Cairn.Store.Wal;

namespace Cairn.Store.Commit;

/// <summary>
/// Group commit: makes transactions durable in the order in which they were applied. One <see cref="Writer"/> at a time writes a batch of
/// them to the WAL, and tells their submitters. Meanwhile others fill the next batch. This type decides who writes when.
/// </summary>
/// <remarks>
/// Waking the commit thread can take half as long as the disk does, so two others write where they can. An event loop has its
/// <see cref="DiskRing"/> write what it has submitted. And a thread that has told awaiting submitters writes what these submit next.
/// <c>docs/threads.md</c> shows the whole.
/// </remarks>
internal sealed class CommitQueue : IAsyncDisposable, IRingWaiter
{
    /// <summary>
    /// A batch is written together with its large data if that is at most this much. More would take longer than the other transactions
    /// should wait.
    /// </summary>
    private const int BulkAwaitedMax = 1 << 20;

    /// <summary>
    /// How often the commit thread lets itself be held back by a submitter that has more to come. It can't wait for all of them: somebody
    /// may be submitting at any time.
    /// </summary>
    private const int KicksMax = 2;

    /// <summary>The commit thread looks after a ring this often, in case the ring's thread is held up by something else.</summary>
    private static readonly TimeSpan RingUnwatchedMax = TimeSpan.FromMilliseconds(100);

    private readonly EngineContext _engine;
    private readonly BulkWriter _bulk;
    private readonly WalCommit _commit;
    private readonly WaitingTransactions _waiting;
    private readonly TellingRound _round = new();
    private readonly Action _committed;
    private readonly Func<WaiterBatch, WaiterBatch?> _told;
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Guards all state here. It is held for moments only, since submitters also hold the store's lock then.</summary>
    private readonly object _lock = new();

    private Writer _writer;
    private Sleep _sleep;
    private Life _life;

    /// <summary>The ring that is the writer, and where it writes.</summary>
    private (DiskRing Ring, FilePlace Place) _onRing;

    /// <summary>The last submitter has more to come. To wait for it saves the disk a batch.</summary>
    private bool _moreComes;

    /// <param name="engine">What the parts of the store share.</param>
    /// <param name="committed">Called after each batch, without any lock held.</param>
    public CommitQueue(EngineContext engine, Action committed)
    {
        _engine = engine;
        _committed = committed;
        _told = Told;
        Pool = new PendingPool(engine.Buffers);
        int bulkAwaitedMax = engine.Storage.SyncsAsOne ? BulkAwaitedMax : 0;
        var wal = new WalWriter(engine.Superblock.Salt, engine.Superblock.WalFileBytes, engine.WalFiles);
        _waiting = new WaitingTransactions(Math.Min(2 << 20, wal.RecordBytesMax), bulkAwaitedMax);
        _bulk = new BulkWriter(syncs: !engine.Storage.SyncsAsOne, bulkAwaitedMax, BulkWritten, Stop);
        _commit = new WalCommit(engine, wal, _bulk, AwaitBulk);
        new Thread(Run) { IsBackground = true, Name = "store-commit" }.Start();
    }

    /// <summary>Who is writing the current batch.</summary>
    private enum Writer
    {
        Nobody,
        CommitThread,

        /// <summary>The thread that has told the waiters of the batch before.</summary>
        Teller,

        /// <summary>The ring of an event loop. The loop will hear of the end.</summary>
        Ring,

        /// <summary>A ring whose loop may be waiting for the store. The commit thread has to hear of the end.</summary>
        UnattendedRing,
    }

    /// <summary>What the commit thread waits for.</summary>
    private enum Sleep
    {
        /// <summary>Nothing: it will look at the queue before it sleeps again.</summary>
        Awake,

        /// <summary>The end of a <see cref="TellingRound"/>, or of the teller's commit.</summary>
        StandingBy,

        /// <summary>Work, for no longer than a ring may be unwatched.</summary>
        Light,

        /// <summary>Work, for however long that takes.</summary>
        Deep,
    }

    private enum Life
    {
        Open,
        Stopping,
        Ended,
    }

    /// <summary>What the commit thread does next.</summary>
    private enum Duty
    {
        Commit,
        Seal,
        StandInForLoop,
        End,
    }

    public PendingPool Pool { get; }

    public LatencyMeter Latency => _commit.Latency;

    public int RecordBytesMax => _commit.Wal.RecordBytesMax;

    public bool WalFileIsHalfFull => _commit.Wal.IsHalfFull;

    /// <summary>
    /// How many bytes are submitted and not durable yet. This and <see cref="InFlight"/> grow only while the store's lock is held.
    /// </summary>
    public long InFlightBytes => _commit.InFlightBytes;

    public int InFlight => _commit.InFlight;

    public ulong DurableSequence => _commit.DurableSequence;

    /// <summary>How many bytes the WAL has got since the last checkpoint began.</summary>
    public long WalBytes => _commit.WalBytes;

    /// <summary>How many bytes commits have written to WAL and segments since the store was opened.</summary>
    public long BytesWritten => _commit.BytesWritten;

    private bool IsOnRing => _writer is Writer.Ring or Writer.UnattendedRing;

    /// <summary>Whether the next batch stays where it is until somebody sets it going.</summary>
    private bool IsIdle => _writer == Writer.Nobody && _sleep is Sleep.Light or Sleep.Deep;

    /// <summary>Counts the WAL's bytes from zero, because a checkpoint has begun.</summary>
    public void CountWalFromHere() => _commit.CountWalFromHere();

    /// <summary>
    /// Submits a transaction. The caller holds the store's lock, so that the queue has the order in which transactions were applied.
    /// </summary>
    /// <param name="transaction">The transaction.</param>
    /// <param name="more">The submitter has more to come, and will call <see cref="Kick"/> in the end.</param>
    public void Enqueue(PendingTransaction transaction, bool more)
    {
        _commit.CountSubmitted(transaction);
        lock (_lock)
        {
            if (_life == Life.Ended)
            {
                throw _engine.Failed.IsCompleted ? _engine.Failed.Result : new StoreFailedException("the store was closed");
            }

            transaction.BulkIsWritten = transaction.Bulk.IsEmpty;
            if (!transaction.BulkIsWritten)
            {
                _bulk.Enqueue(transaction);
            }

            _moreComes = more;
            _waiting.Add(transaction);
            if (!more && IsIdle && _waiting.Next.Count > 0)
            {
                Wake();
            }
            else if (_sleep == Sleep.StandingBy && _round.LetsGoAt(_waiting.Next.Count))
            {
                Monitor.Pulse(_lock);
            }
        }
    }

    /// <summary>Has everything written that was submitted with more to come.</summary>
    public void Kick()
    {
        if (!Volatile.Read(ref _moreComes))
        {
            return;
        }

        bool isOurs;
        lock (_lock)
        {
            _moreComes = false;
            isOurs = IsIdle && SetGoing();
        }

        if (isOurs)
        {
            BeginOnRing();
        }
    }

    /// <summary>As <see cref="Kick"/>, for a caller that is about to wait for the store, and so can't attend to a ring.</summary>
    public void KickAndLeave()
    {
        lock (_lock)
        {
            _moreComes = false;
            if (IsOnRing)
            {
                _writer = Writer.UnattendedRing;
                Wake();
            }
            else if (IsIdle && _waiting.Next.Count > 0)
            {
                Wake();
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        Stop(null);
        await _ended.Task;
        await _bulk.DisposeAsync();
        _commit.Dispose();
        _waiting.Dispose();
    }

    void IRingWaiter.Ended(int result)
    {
        try
        {
            _commit.EndOnRing(_onRing.Place, result);
            Finish()?.Queue();
        }
        catch (Exception e)
        {
            Stop(e);
        }

        LeaveRing();
    }

    /// <summary>Gives the next batch to the caller's ring, or else to the commit thread. The caller holds the lock.</summary>
    /// <returns>True: the caller has to call <see cref="BeginOnRing"/>, without the lock.</returns>
    private bool SetGoing()
    {
        if (!_waiting.TryFill())
        {
            return false;
        }

        if (DiskRing.Current is not { } ring || _life != Life.Open || _engine.HasFailed
            || _commit.PlaceForRing(_waiting.Next) is not { } place)
        {
            Wake();
            return false;
        }

        _onRing = (ring, place);
        TakeBatch(Writer.Ring);
        if (_sleep == Sleep.Deep)
        {
            Wake(); // It has to watch the ring, and to seal the WAL afterwards.
        }

        return true;
    }

    private void BeginOnRing()
    {
        try
        {
            _commit.BeginOnRing(_onRing.Ring, _onRing.Place, this);
        }
        catch (Exception e)
        {
            Stop(e);
            LeaveRing();
        }
    }

    private void LeaveRing()
    {
        bool goesOn = false;
        lock (_lock)
        {
            bool isAttended = _writer == Writer.Ring && _life == Life.Open;
            _writer = Writer.Nobody;
            if (!isAttended)
            {
                Wake();
            }
            else if (IsIdle && (!_moreComes || _waiting.HasMoreThanNext))
            {
                goesOn = SetGoing();
            }
        }

        if (goesOn)
        {
            BeginOnRing();
        }
    }

    private void TakeBatch(Writer writer)
    {
        _writer = writer;
        _commit.Batch = _waiting.Exchange(_commit.Batch);
    }

    private void Wake()
    {
        _sleep = _sleep == Sleep.StandingBy ? Sleep.StandingBy : Sleep.Awake;
        Monitor.PulseAll(_lock);
    }

    private void Stop(Exception? failure)
    {
        if (failure is not null)
        {
            _engine.Fail(failure);
        }

        lock (_lock)
        {
            _life = _life == Life.Open ? Life.Stopping : _life;
            Wake();
        }
    }

    private void BulkWritten(List<PendingTransaction> transactions)
    {
        lock (_lock)
        {
            transactions.ForEach(static t => t.BulkIsWritten = true);
            Monitor.PulseAll(_lock);
        }
    }

    private void AwaitBulk()
    {
        lock (_lock)
        {
            while (!_commit.Batch.Transactions.TrueForAll(static t => t.BulkIsWritten))
            {
                _engine.ThrowIfFailed();
                Monitor.Wait(_lock);
            }
        }
    }

    private void Run()
    {
        try
        {
            for (Duty duty; (duty = AwaitDuty()) != Duty.End;)
            {
                switch (duty)
                {
                    case Duty.Commit:
                        _commit.Write();
                        Finish()?.Queue();
                        break;
                    case Duty.Seal:
                        _commit.Seal();
                        break;
                    default:
                        _onRing.Ring.StandIn(waitMs: 1);
                        break;
                }
            }
        }
        catch (Exception e)
        {
            Stop(e);
        }
        finally
        {
            Abandon();
            _ended.SetResult();
        }
    }

    private Duty AwaitDuty()
    {
        lock (_lock)
        {
            _writer = _writer == Writer.CommitThread ? Writer.Nobody : _writer;
            StandBy();
            int kicks = 0;
            Duty? duty;
            while ((duty = FindDuty(waitsForMore: kicks < KicksMax)) is null)
            {
                TimeSpan time = IsOnRing ? RingUnwatchedMax : TimeToSeal();
                _sleep = time != Timeout.InfiniteTimeSpan && time <= RingUnwatchedMax ? Sleep.Light : Sleep.Deep;
                bool isPulsed = Monitor.Wait(_lock, time);
                kicks += _sleep == Sleep.Awake ? 1 : 0;
                _sleep = Sleep.Awake;
                if (!isPulsed && IsOnRing)
                {
                    return Duty.StandInForLoop;
                }
            }

            return duty.Value;
        }
    }

    /// <returns>Null: there is nothing to do yet.</returns>
    private Duty? FindDuty(bool waitsForMore)
    {
        if (IsOnRing)
        {
            // Also when the disk has failed: the kernel still reads the batch's memory.
            return _writer == Writer.UnattendedRing || _life != Life.Open ? Duty.StandInForLoop : null;
        }

        if (_engine.HasFailed)
        {
            return Duty.End;
        }

        if (_waiting.TryFill())
        {
            if (_moreComes && waitsForMore && !_waiting.HasMoreThanNext && _life == Life.Open)
            {
                return null;
            }

            TakeBatch(Writer.CommitThread);
            return Duty.Commit;
        }

        // Before the store stops, everything that was submitted becomes durable.
        if (_waiting.Count > 0)
        {
            return null;
        }

        if (_commit.UnsealedSince is not null && (_life != Life.Open || TimeToSeal() == TimeSpan.Zero))
        {
            _writer = Writer.CommitThread;
            return Duty.Seal;
        }

        return _life == Life.Open ? null : Duty.End;
    }

    private TimeSpan TimeToSeal()
    {
        TimeSpan after = _engine.Options.WalSealAfter;
        if (_commit.UnsealedSince is not { } since || after == Timeout.InfiniteTimeSpan)
        {
            return Timeout.InfiniteTimeSpan;
        }

        // What waits will be behind the last batch instead of a seal. A monitor's wait takes whole milliseconds.
        TimeSpan left = _waiting.Count > 0 ? after : after - Stopwatch.GetElapsedTime(since);
        return TimeSpan.FromMilliseconds(Math.Max(0, Math.Ceiling(left.TotalMilliseconds)));
    }

    /// <summary>Waits while a teller is the writer, or is about to be.</summary>
    private void StandBy()
    {
        _sleep = Sleep.StandingBy;
        long round = -1;
        long since = 0;
        while (_writer == Writer.Teller || (!IsOnRing && _round.HoldsBack(_waiting.Next.Count)))
        {
            if (_writer == Writer.Teller || _round.Number != round)
            {
                round = _round.Number;
                since = Stopwatch.GetTimestamp();
            }

            Monitor.Wait(_lock, TellingRound.Longest);
            if (_writer != Writer.Teller && _round.Number == round && Stopwatch.GetElapsedTime(since) >= TellingRound.Longest)
            {
                _round.BeginNext();
            }
        }

        _sleep = Sleep.Awake;
    }

    /// <summary>Writes the next batch, unless another does. The thread that has told the waiters of a batch calls this.</summary>
    /// <returns>The waiters of the batch that was written, to be told next. Null: there are none.</returns>
    private WaiterBatch? Told(WaiterBatch told)
    {
        lock (_lock)
        {
            _round.Remove(told);
            if (!_round.IsOver || _sleep != Sleep.StandingBy || _writer != Writer.Nobody)
            {
                return null;
            }

            if (!_round.AreFew || !_waiting.TryFill() || _engine.HasFailed)
            {
                Monitor.Pulse(_lock);
                return null;
            }

            _round.BeginNext();
            TakeBatch(Writer.Teller);
        }

        WaiterBatch? waiters = null;
        try
        {
            _commit.Write();
            waiters = Finish();
        }
        catch (Exception e)
        {
            Stop(e);
        }

        lock (_lock)
        {
            _writer = Writer.Nobody;
            if (_round.IsOver || !_round.AreFew)
            {
                Monitor.Pulse(_lock);
            }
        }

        return waiters;
    }

    /// <summary>Tells the submitters of the batch that it is durable, and empties it.</summary>
    /// <returns>The last waiters. The caller has to tell them, or to have them told. Null: there are none.</returns>
    private WaiterBatch? Finish()
    {
        CommitBatch batch = _commit.Batch;
        long round;
        lock (_lock)
        {
            _round.Add(batch.WaiterCount, _waiting.Count);
            round = _round.Number;
        }

        WaiterBatch? waiters = batch.Tell(_told, round);
        Pool.Return(batch.Transactions);
        batch.Clear();
        _committed();
        return waiters;
    }

    /// <summary>Tells all who still wait that the store has ended.</summary>
    private void Abandon()
    {
        lock (_lock)
        {
            _life = Life.Ended;
        }

        foreach (CommitWaiter waiter in _commit.Batch.Transactions.Concat(_waiting.All).Select(static t => t.Sink).OfType<CommitWaiter>())
        {
            ThreadPool.UnsafeQueueUserWorkItem(_ => waiter.Fail(_engine.Failed.Result), null);
        }
    }
}
