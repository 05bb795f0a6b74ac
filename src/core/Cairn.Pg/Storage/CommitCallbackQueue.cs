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
    private readonly Queue<Waiting> _waiting = [];
    private readonly Queue<(Owned<StoreTransaction> Transaction, Waiting Waiting)> _held = [];
    private readonly Dictionary<ulong, Action> _childCallbacks = [];
    private ulong _lastToken;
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
        while (_holds == 0 && _held.TryDequeue(out var held))
        {
            Submit(held.Transaction.Value, held.Waiting);
        }
    }

    /// <param name="callback">Runs when the transaction is durable, unless the interval has ended.</param>
    public void Persist(StoreTransaction transaction, Action? callback) =>
        Add(transaction, new Waiting(0, _interval, default, callback));

    /// <param name="callback">Runs when the transaction is durable, even if the interval has ended.</param>
    public void PersistAcrossIntervals(StoreTransaction transaction, Action callback) =>
        Add(transaction, new Waiting(0, ulong.MaxValue, default, callback));

    /// <summary>Persists a write. The write path only needs the version, so it takes no callback.</summary>
    public void PersistWrite(StoreTransaction transaction, Eversion version) =>
        Add(transaction, new Waiting(0, _interval, version, null));

    /// <summary>
    /// Persists to a child's collection, even during a hold. It is not ordered with respect to the other transactions.
    /// </summary>
    public void PersistToChild(StoreTransaction transaction, PgId collection, Action callback)
    {
        _childCallbacks.Add(++_lastToken, callback);
        pg.Effects.Add(new PersistTransaction(transaction, _lastToken, collection));
    }

    public void OnPersisted(ulong token)
    {
        if (_childCallbacks.Remove(token, out Action? childCallback))
        {
            childCallback();
            return;
        }

        Eversion written = default;
        while (_waiting.TryPeek(out Waiting next) && next.Token <= token)
        {
            _waiting.Dequeue();
            if (next.Interval != _interval && next.Interval != ulong.MaxValue)
            {
                continue;
            }

            if (next.Callback is { } callback)
            {
                NotifyWritten(ref written); // Keep the order: earlier writes are acknowledged first.
                callback();
            }
            else if (next.Version != default)
            {
                written = next.Version;
            }
        }

        NotifyWritten(ref written);
    }

    private void NotifyWritten(ref Eversion written)
    {
        if (written == default)
        {
            return;
        }

        onWritten(written);
        written = default;
    }

    private void Add(StoreTransaction transaction, Waiting waiting)
    {
        if (_holds > 0)
        {
            _held.Enqueue((Owned.Copy(transaction), waiting));
        }
        else
        {
            Submit(transaction, waiting);
        }
    }

    private void Submit(StoreTransaction transaction, Waiting waiting)
    {
        _waiting.Enqueue(waiting with { Token = ++_lastToken });
        pg.Effects.Add(new PersistTransaction(transaction, _lastToken));
    }

    private readonly record struct Waiting(ulong Token, ulong Interval, Eversion Version, Action? Callback);
}
