using Cairn.Security;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Bounds what a daemon holds of requests and of their answers, in bytes and in number. A receive loop that finds no room waits, and so,
/// through TCP, does the sender. Each <see cref="PooledBuffer"/> gives its part back when its last owner disposes it.
/// </summary>
/// <remarks>
/// Any client may use the first half. Beyond that, a client may hold at most twice what is free. One that never reads its answers gets two
/// thirds, two get two fifths each, and there is always some left for others. The rule is from Choudhury and Hahne, "Dynamic Queue Length
/// Thresholds for Shared-Memory Packet Switches", 1998. A client is an entity, over any number of connections. Bytes that it has only
/// announced count against itself, but not against others.
/// </remarks>
public sealed class ReceiveBudget(long bytesMax, int countMax, TimeProvider time)
{
    private readonly Lock _lock = new();
    private readonly LinkedList<Waiter> _waiting = new();
    private readonly Dictionary<Credential, ReceiveShare> _shares = [];
    private long _bytes;

    /// <summary>The part of the bytes that counts against other clients.</summary>
    private long _counted;
    private int _count;

    /// <summary>Bytes that came, and those of answers.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    public int Count => Volatile.Read(ref _count);

    /// <summary>Whether more than half is taken, so that requests which hold room for long must give way.</summary>
    public bool IsHalfUsed => Volatile.Read(ref _counted) > bytesMax / 2 || Count > countMax / 2;

    /// <summary>Somebody waits for room.</summary>
    public bool IsWaitedFor
    {
        get
        {
            lock (_lock)
            {
                return _waiting.Count > 0;
            }
        }
    }

    /// <summary>Says who has waited for room for long, if another client holds most of it. Null: nobody has.</summary>
    public string? DescribeShortage(long patienceMs)
    {
        lock (_lock)
        {
            if (_waiting.Count == 0 || _shares.Count == 0)
            {
                return null;
            }

            (Credential greedy, ReceiveShare most) = _shares.MaxBy(static s => s.Value.Bytes);
            return _waiting.Any(w => w.Share != most && time.GetMonotonicMs() - w.SinceMs >= patienceMs)
                ? $"clients wait for memory for their requests, most of which is held by {greedy.Name}"
                : null;
        }
    }

    /// <summary>Changes what it may hold. What it holds already stays.</summary>
    public void Resize(long bytes, int count)
    {
        lock (_lock)
        {
            (bytesMax, countMax) = (bytes, count);
            AdmitWaiting();
        }
    }

    /// <summary>Creates a share for one more client.</summary>
    public ReceiveShare NewShare() => new(this);

    /// <summary>Returns the share of a client, common to all its connections. There can't be more shares than certificates.</summary>
    /// <remarks>A key that was taken back has a share of its own, so that a thief can't use up that of the name's holder.</remarks>
    public ReceiveShare ShareOf(Credential client)
    {
        lock (_lock)
        {
            if (!_shares.TryGetValue(client, out ReceiveShare? share))
            {
                _shares.Add(client, share = NewShare());
            }

            return share;
        }
    }

    /// <summary>Takes the part of one request if there is room now.</summary>
    /// <param name="awaited">How many of its bytes have yet to come.</param>
    internal bool TryAcquire(ReceiveShare share, int bytes, int awaited)
    {
        lock (_lock)
        {
            bool hasRoom = HasRoom(share, bytes);
            if (hasRoom)
            {
                Take(share, bytes, awaited);
            }

            return hasRoom;
        }
    }

    /// <summary>
    /// Takes the share of one request, and completes when there is room. Among the requests that fit, the oldest is served first.
    /// </summary>
    internal ValueTask AcquireAsync(ReceiveShare share, int bytes, int awaited, CancellationToken cancellationToken)
    {
        lock (_lock)
        {
            if (TryAcquire(share, bytes, awaited))
            {
                return ValueTask.CompletedTask;
            }

            Waiter waiter = new(share, bytes, awaited, time.GetMonotonicMs());
            return WaitAsync(_waiting.AddLast(waiter), cancellationToken);
        }
    }

    /// <summary>Adjusts a share when the request, or its answer, is larger or smaller than what was reserved.</summary>
    /// <param name="awaited">The change in the bytes that have not arrived yet.</param>
    internal void Correct(ReceiveShare share, long bytes, long awaited)
    {
        lock (_lock)
        {
            Add(share, bytes, awaited);
            AdmitWaiting();
        }
    }

    internal void Release(ReceiveShare share, long bytes, long awaited)
    {
        lock (_lock)
        {
            share.Count--;
            _count--;
            Correct(share, -bytes, -awaited);
        }
    }

    private async ValueTask WaitAsync(LinkedListNode<Waiter> waiter, CancellationToken cancellationToken)
    {
        await using (cancellationToken.UnsafeRegister((_, token) => GiveUp(waiter, token), null).ConfigureAwait(false))
        {
            await waiter.Value.Admitted.Task.ConfigureAwait(false);
        }
    }

    private void GiveUp(LinkedListNode<Waiter> waiter, CancellationToken cancellationToken)
    {
        lock (_lock)
        {
            if (waiter.Value.Admitted.TrySetCanceled(cancellationToken))
            {
                _waiting.Remove(waiter);
            }
        }
    }

    private void AdmitWaiting()
    {
        for (LinkedListNode<Waiter>? at = _waiting.First; at is not null && !IsFull;)
        {
            (LinkedListNode<Waiter> waiter, at) = (at, at.Next);
            if (HasRoom(waiter.Value.Share, waiter.Value.Bytes))
            {
                _waiting.Remove(waiter);
                Take(waiter.Value.Share, waiter.Value.Bytes, waiter.Value.Awaited);
                waiter.Value.Admitted.SetResult();
            }
        }
    }

    private bool IsFull => _count > 0 && (_count >= countMax || _counted >= bytesMax);

    // A request larger than what is left passes if its client has no other: else it might wait for ever.
    private bool HasRoom(ReceiveShare share, int bytes)
    {
        long used = _counted + share.Awaited;
        return !IsFull
            && (share.Count == 0
                || (_count <= countMax / 2 && used <= bytesMax / 2)
                || (share.Count < 2 * (countMax - _count) && share.Bytes + bytes <= 2 * (bytesMax - used)));
    }

    private void Take(ReceiveShare share, int bytes, int awaited)
    {
        share.Count++;
        _count++;
        Add(share, bytes, awaited);
    }

    private void Add(ReceiveShare share, long bytes, long awaited)
    {
        long before = Counted(share);
        share.Bytes += bytes;
        share.Awaited += awaited;
        _bytes += bytes - awaited;
        _counted += Counted(share) - before;
    }

    // A client may always have one request, however large it or its answer is. Even so, a third of the budget is left to others.
    private long Counted(ReceiveShare share) => Math.Min(share.Bytes - share.Awaited, bytesMax / 3 * 2);

    private sealed record Waiter(ReceiveShare Share, int Bytes, int Awaited, long SinceMs)
    {
        public TaskCompletionSource Admitted { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}

/// <summary>What one client has of a <see cref="ReceiveBudget"/>.</summary>
public sealed class ReceiveShare
{
    /// <summary>How much a client's receive buffers may grow in total, for speed. That is full size for 64 connections.</summary>
    private const long FastBuffersMax = 16 << 20;

    /// <summary>The limit when headers don't fit otherwise. The largest header takes a buffer of 32 MiB.</summary>
    private const long BuffersMax = FastBuffersMax + (40 << 20);

    private readonly ReceiveBudget _budget;
    private long _buffers;

    internal ReceiveShare(ReceiveBudget budget) => _budget = budget;

    /// <summary>Under the budget's lock, like the count.</summary>
    internal long Bytes { get; set; }

    /// <summary>The bytes that were announced but have not arrived yet.</summary>
    internal long Awaited { get; set; }

    internal int Count { get; set; }

    internal bool IsWaitedFor => _budget.IsWaitedFor;

    /// <summary>
    /// Counts that a receive buffer of one of the client's connections grows, or shrinks. A header is there before anybody knows whose
    /// request it is, so this is apart from the room for requests.
    /// </summary>
    /// <param name="isNeeded">A frame does not fit otherwise.</param>
    /// <returns>False: it may not grow.</returns>
    internal bool TryResizeBuffer(int byBytes, bool isNeeded)
    {
        if (Interlocked.Add(ref _buffers, byBytes) <= (isNeeded ? BuffersMax : FastBuffersMax) || byBytes <= 0)
        {
            return true;
        }

        Interlocked.Add(ref _buffers, -byBytes);
        return false;
    }

    internal bool TryAcquire(int bytes, int awaited = 0) => _budget.TryAcquire(this, bytes, awaited);

    internal ValueTask AcquireAsync(int bytes, int awaited, CancellationToken cancellationToken) =>
        _budget.AcquireAsync(this, bytes, awaited, cancellationToken);

    internal void Correct(long bytes, long awaited = 0) => _budget.Correct(this, bytes, awaited);

    internal void Release(long bytes, long awaited = 0) => _budget.Release(this, bytes, awaited);
}
