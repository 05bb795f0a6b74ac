using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Effects;
using Cairn.Pg.Intervals;

namespace Cairn.Pg.Storage;

/// <summary>Holds what has to be done once each submitted transaction is durable, in order.</summary>
/// <param name="onWritten">Receives the newest write that is durable.</param>
internal sealed class DurabilityQueue(PgContext pg, Action<Eversion> onWritten)
{
    private readonly Queue<Waiting> _waiting = [];
    private readonly Queue<(StoreTransaction Transaction, Waiting Waiting)> _held = [];
    private readonly Dictionary<ulong, Action> _elsewhere = [];
    private ulong _lastToken;
    private ulong _interval;
    private int _holds;

    public int Count => _waiting.Count + _held.Count;

    /// <summary>Whether transactions are held back because a split is not durable yet.</summary>
    public bool IsHeld => _holds > 0;

    public void EndInterval() => _interval++;

    /// <summary>Holds transactions back until a matching <see cref="Release"/>, so that a split becomes durable first.</summary>
    public void Hold() => _holds++;

    public void Release()
    {
        _holds--;
        while (_holds == 0 && _held.TryDequeue(out var held))
        {
            Submit(held.Transaction, held.Waiting);
        }
    }

    /// <param name="then">Runs when the transaction is durable, unless the interval has ended.</param>
    public void Persist(StoreTransaction transaction, Action? then) => Add(transaction, new Waiting(0, _interval, default, then));

    /// <param name="then">Runs when the transaction is durable, even if the interval has ended.</param>
    public void PersistFinally(StoreTransaction transaction, Action then) =>
        Add(transaction, new Waiting(0, ulong.MaxValue, default, then));

    /// <summary>Persists a write. The write path only needs to be told the version, so there is no callback.</summary>
    public void PersistWrite(StoreTransaction transaction, Eversion version) => Add(transaction, new Waiting(0, _interval, version, null));

    /// <summary>
    /// Persists to a child's collection, even during a hold. It becomes durable in no particular order with the other transactions.
    /// </summary>
    public void PersistElsewhere(StoreTransaction transaction, PgId collection, Action then)
    {
        _elsewhere.Add(++_lastToken, then);
        pg.Effects.Add(new Persist(transaction, _lastToken, collection));
    }

    public void OnPersisted(ulong token)
    {
        if (_elsewhere.Remove(token, out Action? thenElsewhere))
        {
            thenElsewhere();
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

            if (next.Then is { } then)
            {
                Report(ref written); // Keep the order: earlier writes are acknowledged first.
                then();
            }
            else if (next.Version != default)
            {
                written = next.Version;
            }
        }

        Report(ref written);
    }

    private void Report(ref Eversion written)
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
            _held.Enqueue((transaction, waiting));
        }
        else
        {
            Submit(transaction, waiting);
        }
    }

    private void Submit(StoreTransaction transaction, Waiting waiting)
    {
        _waiting.Enqueue(waiting with { Token = ++_lastToken });
        pg.Effects.Add(new Persist(transaction, _lastToken));
    }

    private readonly record struct Waiting(ulong Token, ulong Interval, Eversion Version, Action? Then);
}
