using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;
using Cairn.Pg.Effects;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Storage;

/// <summary>Holds the callbacks to run, in order, when each submitted transaction is durable.</summary>
/// <param name="onWritten">Receives the newest write that is durable.</param>
internal sealed class CommitCallbackQueue(PgContext pg, Action<Eversion> onWritten)
{
    /// <summary>Stands for the interval of a callback that runs even if the interval has ended.</summary>
    private const ulong AnyInterval = ulong.MaxValue;

    private readonly Queue<Waiting> _waiting = [];
    private readonly Queue<HeldTransaction> _held = [];
    private readonly Dictionary<ulong, Action> _childCallbacks = [];
    private ulong _lastToken;

    /// <summary>The number of intervals that have ended, which identifies the current one.</summary>
    private ulong _interval;

    private int _holds;

    public int Count => _waiting.Count + _held.Count;

    /// <summary>Whether transactions are held back because a split is not durable yet.</summary>
    public bool IsHeld => _holds > 0;

    public void EndInterval() => _interval++;

    /// <summary>
    /// Holds transactions back until a matching <see cref="Release"/>, so that a split becomes durable first.
    /// </summary>
    public void Hold() => _holds++;

    public void Release()
    {
        _holds--;
        while (_holds == 0 && _held.TryDequeue(out HeldTransaction held))
        {
            Submit(held.Transaction.Value, held.Waiting);
        }
    }

    /// <param name="callback">Runs when the transaction is durable, unless the interval has ended.</param>
    public void Persist(StoreTransaction transaction, Action? callback) =>
        Add(transaction, new Waiting(_interval, Version: default, callback));

    /// <param name="callback">Runs when the transaction is durable, even if the interval has ended.</param>
    public void PersistAcrossIntervals(StoreTransaction transaction, Action callback) =>
        Add(transaction, new Waiting(AnyInterval, Version: default, callback));

    /// <summary>Persists a write. The write path only needs the version, so it takes no callback.</summary>
    public void PersistWrite(StoreTransaction transaction, Eversion version) =>
        Add(transaction, new Waiting(_interval, version, Callback: null));

    /// <summary>
    /// Persists to a child's collection, even during a hold. It is not ordered with respect to the other transactions.
    /// </summary>
    public void PersistToChild(StoreTransaction transaction, PgId collection, Action callback)
    {
        _lastToken++;
        _childCallbacks.Add(_lastToken, callback);
        pg.Effects.Add(new PersistTransaction(transaction, _lastToken, collection));
    }

    /// <summary>
    /// Called when the transaction with this token is durable, and with it all earlier ones. Runs their callbacks and
    /// reports their writes, in the order in which they were submitted.
    /// </summary>
    public void OnPersisted(ulong token)
    {
        // A transaction for a split's child is not ordered with the others, so it completes only itself.
        if (_childCallbacks.Remove(token, out Action? childCallback))
        {
            childCallback();
            return;
        }

        CompleteThrough(token);
    }

    /// <summary>Runs the callbacks and reports the writes of the transactions up to and including this token.</summary>
    private void CompleteThrough(ulong token)
    {
        // Consecutive writes are reported together, by the version of the newest one. The default version stands for
        // none, and ReportWritten ignores it.
        Eversion newestUnreportedWrite = default;
        while (_waiting.TryPeek(out Waiting next) && next.Token <= token)
        {
            _waiting.Dequeue();

            // An interval is a period in which the PG's OSDs stay the same. Work from an earlier one is obsolete,
            // except for callbacks that are marked with AnyInterval.
            bool hasIntervalEnded = next.Interval != _interval && next.Interval != AnyInterval;
            if (hasIntervalEnded)
            {
                continue;
            }

            if (next.Callback is not null)
            {
                // The earlier writes are acknowledged before the callback runs, so that the order is kept.
                ReportWritten(newestUnreportedWrite);
                newestUnreportedWrite = default;
                next.Callback();
            }
            else if (next.Version != default)
            {
                // Only a write has a version. Other transactions without a callback need nothing.
                newestUnreportedWrite = next.Version;
            }
        }

        ReportWritten(newestUnreportedWrite);
    }

    /// <summary>Checks that no transaction is held back without a reason. Only tests call this.</summary>
    public void CheckInvariants()
    {
        Invariant.Require(_holds >= 0, $"pg {pg.Id} must not release more holds than it has taken");
        Invariant.Require(
            IsHeld || _held.Count == 0,
            $"pg {pg.Id} must submit its held transactions when its split is durable"
        );
    }

    private void ReportWritten(Eversion version)
    {
        if (version != default)
        {
            onWritten(version);
        }
    }

    private void Add(StoreTransaction transaction, Waiting waiting)
    {
        if (_holds > 0)
        {
            _held.Enqueue(new HeldTransaction(Owned.Copy(transaction), waiting));
        }
        else
        {
            Submit(transaction, waiting);
        }
    }

    private void Submit(StoreTransaction transaction, Waiting waiting)
    {
        _lastToken++;
        _waiting.Enqueue(waiting with { Token = _lastToken });
        pg.Effects.Add(new PersistTransaction(transaction, _lastToken));
    }

    /// <summary>What happens when a transaction is durable.</summary>
    /// <param name="Interval">The interval in which the transaction was added, or <see cref="AnyInterval"/>.</param>
    /// <param name="Version">The version to report if the transaction is a write; otherwise zero.</param>
    /// <param name="Callback">The callback to run, if any.</param>
    /// <param name="Token">The transaction's token, once it has been submitted.</param>
    private readonly record struct Waiting(ulong Interval, Eversion Version, Action? Callback, ulong Token = 0);

    private readonly record struct HeldTransaction(Owned<StoreTransaction> Transaction, Waiting Waiting);
}
