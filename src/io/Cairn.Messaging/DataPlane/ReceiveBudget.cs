using Cairn.Security;

namespace Cairn.Messaging.DataPlane;

/// <summary>
/// Limits the number and total size of the requests and replies that a daemon holds in memory. When the budget is
/// exhausted, the receive loop waits, and TCP backpressure makes the sender wait too. Each <see cref="PooledBuffer"/>
/// releases its reservation when its last owner disposes it.
/// </summary>
/// <remarks>
/// Any client may use the first half. Beyond that, a client may hold at most twice the free amount. One client that
/// never reads its replies gets two thirds, two get two fifths each, and some budget always remains for others. The
/// rule is from Choudhury and Hahne, "Dynamic Queue Length Thresholds for Shared-Memory Packet Switches", 1998. A
/// client is an entity, with any number of connections. Bytes that it has announced but not yet sent count against
/// itself but not against others.
/// <para>
/// The framework's rate limiters cannot share a limit in this way, and would allocate a lease for every message.
/// </para>
/// </remarks>
public sealed class ReceiveBudget(long maxBytes, int maxCount, TimeProvider time)
{
    private readonly Lock _lock = new();
    private readonly LinkedList<Waiter> _waiting = new();
    private readonly Dictionary<Credential, ClientReceiveBudget> _shares = [];
    private long _maxBytes = maxBytes;
    private int _maxCount = maxCount;
    private long _bytes;

    /// <summary>The part of the bytes that counts against other clients.</summary>
    private long _chargedBytes;
    private int _count;

    /// <summary>
    /// Whether bytes count against all senders as soon as they are announced. Otherwise each sender can begin one
    /// message of any size at the same moment, and a single client could cause that through many OSDs.
    /// </summary>
    public bool ChargesAnnouncedBytes { get; init; }

    /// <summary>The bytes received plus the bytes reserved for replies.</summary>
    public long Bytes => Interlocked.Read(ref _bytes);

    public int Count => Volatile.Read(ref _count);

    /// <summary>
    /// Whether more than half of the budget is in use, in which case requests that hold it for a long time must yield.
    /// </summary>
    public bool IsHalfUsed => Volatile.Read(ref _chargedBytes) > _maxBytes / 2 || Count > _maxCount / 2;

    /// <summary>Whether any request is waiting for budget.</summary>
    public bool HasWaiters
    {
        get
        {
            lock (_lock)
            {
                return _waiting.Count > 0;
            }
        }
    }

    /// <summary>
    /// Describes the shortage if a client has been waiting for a long time while another client holds most of the
    /// budget. Otherwise returns null.
    /// </summary>
    public string? GetStarvationWarning(long minWaitMs)
    {
        lock (_lock)
        {
            if (_waiting.Count == 0 || _shares.Count == 0)
            {
                return null;
            }

            (Credential topClient, ClientReceiveBudget topShare) = _shares.MaxBy(static s => s.Value.Bytes);
            bool isAnotherClientStarved = _waiting.Any(waiter =>
                waiter.Share != topShare && time.GetMonotonicMs() - waiter.SinceMs >= minWaitMs
            );
            if (!isAnotherClientStarved)
            {
                return null;
            }

            return $"the memory limit for client requests has been reached; top consumer: {topClient.Name}";
        }
    }

    /// <summary>Changes the limits. Existing reservations are unaffected.</summary>
    public void Resize(long bytes, int count)
    {
        lock (_lock)
        {
            _maxBytes = bytes;
            _maxCount = count;
            AdmitWaiters();
        }
    }

    /// <summary>Creates a share for a new client.</summary>
    public ClientReceiveBudget CreateClientBudget() => new(this);

    /// <summary>
    /// Returns a client's share, which all of its connections use. The number of shares is bounded by the number of
    /// certificates.
    /// </summary>
    /// <remarks>
    /// A revoked key has a separate share, so that a stolen key cannot exhaust the share of the name's legitimate
    /// owner.
    /// </remarks>
    public ClientReceiveBudget GetClientBudget(Credential client)
    {
        lock (_lock)
        {
            if (!_shares.TryGetValue(client, out ClientReceiveBudget? share))
            {
                share = CreateClientBudget();
                _shares.Add(client, share);
            }

            return share;
        }
    }

    /// <summary>Reserves budget for one request if it is available now.</summary>
    /// <param name="pendingBytes">The number of the request's bytes that have not arrived yet.</param>
    internal bool TryAcquire(ClientReceiveBudget share, int bytes, int pendingBytes)
    {
        lock (_lock)
        {
            if (!CanAdmit(share, bytes))
            {
                return false;
            }

            Reserve(share, bytes, pendingBytes);
            return true;
        }
    }

    /// <summary>
    /// Reserves budget for one request, waiting until it is available. Among the requests that fit, the oldest is
    /// admitted first.
    /// </summary>
    internal ValueTask AcquireAsync(
        ClientReceiveBudget share,
        int bytes,
        int pendingBytes,
        CancellationToken cancellationToken
    )
    {
        lock (_lock)
        {
            if (TryAcquire(share, bytes, pendingBytes))
            {
                return ValueTask.CompletedTask;
            }

            Waiter waiter = new(share, bytes, pendingBytes, time.GetMonotonicMs());
            LinkedListNode<Waiter> node = _waiting.AddLast(waiter);
            return WaitAsync(node, cancellationToken);
        }
    }

    /// <summary>Whether <see cref="TryAcquire"/> would succeed now.</summary>
    internal bool HasRoom(ClientReceiveBudget share, int bytes)
    {
        lock (_lock)
        {
            return CanAdmit(share, bytes);
        }
    }

    /// <summary>Reserves budget for memory that is already in use, even if the budget is exhausted.</summary>
    internal void ForceAcquire(ClientReceiveBudget share, int bytes)
    {
        lock (_lock)
        {
            Reserve(share, bytes, pendingBytes: 0);
        }
    }

    internal bool HoldsMostBytes(ClientReceiveBudget share)
    {
        lock (_lock)
        {
            return share.Bytes > _maxBytes / 2;
        }
    }

    /// <summary>Adjusts a share when the request, or its reply, is larger or smaller than what was reserved.</summary>
    /// <param name="pendingBytes">The change in the bytes that have not arrived yet.</param>
    internal void Adjust(ClientReceiveBudget share, long bytes, long pendingBytes)
    {
        lock (_lock)
        {
            UpdateUsage(share, bytes, pendingBytes);
            AdmitWaiters();
        }
    }

    /// <summary>Releases the reservation of one request.</summary>
    internal void Release(ClientReceiveBudget share, long bytes, long pendingBytes)
    {
        lock (_lock)
        {
            share.Count--;
            _count--;
            Adjust(share, -bytes, -pendingBytes);
        }
    }

    private async ValueTask WaitAsync(LinkedListNode<Waiter> waiter, CancellationToken cancellationToken)
    {
        CancellationTokenRegistration registration = cancellationToken.UnsafeRegister(
            (_, token) => CancelWait(waiter, token),
            state: null
        );
        await using (registration.ConfigureAwait(false))
        {
            await waiter.Value.Admitted.Task.ConfigureAwait(false);
        }
    }

    private void CancelWait(LinkedListNode<Waiter> waiter, CancellationToken cancellationToken)
    {
        lock (_lock)
        {
            if (waiter.Value.Admitted.TrySetCanceled(cancellationToken))
            {
                _waiting.Remove(waiter);
            }
        }
    }

    /// <summary>Admits the waiting requests that fit, oldest first. The lock must be held.</summary>
    private void AdmitWaiters()
    {
        LinkedListNode<Waiter>? node = _waiting.First;
        while (node is not null && !IsFull)
        {
            LinkedListNode<Waiter>? next = node.Next;
            Waiter waiter = node.Value;
            if (CanAdmit(waiter.Share, waiter.Bytes))
            {
                _waiting.Remove(node);
                Reserve(waiter.Share, waiter.Bytes, waiter.PendingBytes);
                waiter.Admitted.SetResult();
            }

            node = next;
        }
    }

    /// <summary>Whether no client may add a request. A budget without any request is never full.</summary>
    private bool IsFull => _count > 0 && (_count >= _maxCount || _chargedBytes >= _maxBytes);

    /// <summary>
    /// Whether a client may add a request of this size now. All clients share limits on the number of requests and on
    /// their bytes, and <paramref name="share"/> is what this client holds. The lock must be held.
    /// </summary>
    private bool CanAdmit(ClientReceiveBudget share, int bytes)
    {
        if (IsFull)
        {
            return false;
        }

        // A request larger than the remaining budget is admitted if its client has no other request. Otherwise it might
        // wait forever.
        if (share.Count == 0)
        {
            return true;
        }

        // Any client may add a request while at most half of the budget is used. Bytes that were announced but have not
        // arrived (pending) count here only for this client.
        long usedBytes = _chargedBytes + share.PendingBytes;
        if (_count <= _maxCount / 2 && usedBytes <= _maxBytes / 2)
        {
            return true;
        }

        // Beyond that, what this client has reserved, with the new request, may be at most twice the free amount.
        int freeCount = _maxCount - _count;
        long freeBytes = _maxBytes - usedBytes;
        return share.Count < 2 * freeCount && share.Bytes + bytes <= 2 * freeBytes;
    }

    private void Reserve(ClientReceiveBudget share, int bytes, int pendingBytes)
    {
        share.Count++;
        _count++;
        UpdateUsage(share, bytes, pendingBytes);
    }

    private void UpdateUsage(ClientReceiveBudget share, long bytes, long pendingBytes)
    {
        if (ChargesAnnouncedBytes)
        {
            pendingBytes = 0;
        }

        long chargedBefore = GetChargedBytes(share);
        share.Bytes += bytes;
        share.PendingBytes += pendingBytes;
        _bytes += bytes - pendingBytes;
        _chargedBytes += GetChargedBytes(share) - chargedBefore;
    }

    /// <summary>
    /// Returns the part of a share that counts against other clients. A client may always have one request, however
    /// large it or its reply is. The charge is capped so that a third of the budget is left to others even then.
    /// </summary>
    private long GetChargedBytes(ClientReceiveBudget share) =>
        Math.Min(share.Bytes - share.PendingBytes, _maxBytes / 3 * 2);

    private sealed record Waiter(ClientReceiveBudget Share, int Bytes, int PendingBytes, long SinceMs)
    {
        public TaskCompletionSource Admitted { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}

/// <summary>One client's share of a <see cref="ReceiveBudget"/>.</summary>
public sealed class ClientReceiveBudget
{
    /// <summary>
    /// How much a client's receive buffers may grow in total to improve throughput. This allows full-size buffers for
    /// 64 connections.
    /// </summary>
    private const long MaxFastBufferBytes = 16 << 20;

    /// <summary>
    /// The limit that applies when a header would not fit otherwise. The largest header needs a 32 MiB buffer.
    /// </summary>
    private const long MaxBufferBytes = MaxFastBufferBytes + (40 << 20);

    private readonly ReceiveBudget _budget;
    private long _bufferBytes;

    internal ClientReceiveBudget(ReceiveBudget budget) => _budget = budget;

    /// <summary>The bytes reserved for this client. The budget's lock guards this and the other counts.</summary>
    internal long Bytes { get; set; }

    /// <summary>The bytes that were announced but have not arrived yet.</summary>
    internal long PendingBytes { get; set; }

    internal int Count { get; set; }

    internal bool HasWaiters => _budget.HasWaiters;

    /// <summary>Whether this client holds more than half of the budget's bytes.</summary>
    public bool HoldsMostBytes => _budget.HoldsMostBytes(this);

    /// <summary>Whether <see cref="TryReserve"/> would succeed now.</summary>
    public bool HasRoom(int bytes) => _budget.HasRoom(this, bytes);

    /// <summary>Reserves memory before it is allocated.</summary>
    /// <returns>Null if the client must wait.</returns>
    public MemoryReservation? TryReserve(int bytes) => TryAcquire(bytes) ? new MemoryReservation(this, bytes) : null;

    /// <summary>
    /// Charges the client for memory that is in use. If that exceeds its share, its next requests wait.
    /// </summary>
    public MemoryReservation Charge(int bytes)
    {
        _budget.ForceAcquire(this, bytes);
        return new MemoryReservation(this, bytes);
    }

    /// <summary>
    /// Accounts for the growth or shrinkage of a receive buffer on one of the client's connections. A header is
    /// buffered before its request is known, so this is separate from the request budget.
    /// </summary>
    /// <param name="isNeeded">Whether a frame would not fit otherwise.</param>
    /// <returns>False if the buffer may not grow.</returns>
    internal bool TryResizeBuffer(int deltaBytes, bool isNeeded)
    {
        long limit = isNeeded ? MaxBufferBytes : MaxFastBufferBytes;
        long bufferBytes = Interlocked.Add(ref _bufferBytes, deltaBytes);
        if (bufferBytes <= limit || deltaBytes <= 0)
        {
            return true;
        }

        Interlocked.Add(ref _bufferBytes, -deltaBytes);
        return false;
    }

    internal bool TryAcquire(int bytes, int pendingBytes = 0) => _budget.TryAcquire(this, bytes, pendingBytes);

    internal ValueTask AcquireAsync(int bytes, int pendingBytes, CancellationToken cancellationToken) =>
        _budget.AcquireAsync(this, bytes, pendingBytes, cancellationToken);

    internal void Adjust(long bytes, long pendingBytes = 0) => _budget.Adjust(this, bytes, pendingBytes);

    internal void Release(long bytes, long pendingBytes = 0) => _budget.Release(this, bytes, pendingBytes);
}
