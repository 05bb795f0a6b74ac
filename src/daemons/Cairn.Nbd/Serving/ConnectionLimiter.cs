using Cairn.Hosting.Listening;
using Cairn.Messaging;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Limits handshakes and established connections. When there are too many handshakes, the client with the most loses
/// its oldest, so a flood only displaces itself. An established connection is never closed, because its guest would get
/// I/O errors. Instead, a client may have at most as many as it leaves free, and further ones wait at the end of their
/// handshake. Thread-safe.
/// </summary>
/// <remarks>
/// The framework's rate limiters can neither evict a handshake nor derive a client's limit from what is free.
/// </remarks>
internal sealed class ConnectionLimiter(
    Func<int> maxConnections,
    Func<int> maxHandshakes,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>The time until a peer must have authenticated. A TLS handshake takes milliseconds.</summary>
    public static readonly TimeSpan AuthenticationTimeout = TimeSpan.FromSeconds(30);

    /// <summary>
    /// The time from authentication until the handshake must be complete. It is long because the client may be an
    /// interactive shell, or the cluster may be unavailable.
    /// </summary>
    public static readonly TimeSpan HandshakeTimeout = TimeSpan.FromMinutes(5);

    private readonly Lock _lock = new();
    private readonly LogRateLimiter _logLimiter = new();
    private readonly List<Ticket> _handshakes = [];
    private readonly Dictionary<string, ClientUsage> _clients = [];
    private int _connections;

    /// <summary>
    /// Registers a new connection. If there are then too many handshakes, the oldest one of the busiest client is
    /// canceled. Dispose the result when the connection has ended.
    /// </summary>
    /// <param name="peer">See <see cref="PeerName"/>.</param>
    public Ticket BeginHandshake(string peer, CancellationToken stopping)
    {
        Ticket ticket = new(this, peer, new TimeoutSource(AuthenticationTimeout, time, stopping));
        Ticket? victim = null;
        lock (_lock)
        {
            _handshakes.Add(ticket);
            if (_handshakes.Count > maxHandshakes())
            {
                victim = FindOldestHandshakeOfBusiestClient();
                _handshakes.Remove(victim);
            }
        }

        if (victim is not null)
        {
            victim.LogRejection($"the limit of {maxHandshakes()} concurrent handshakes has been reached");
            victim.Cancel();
        }

        return ticket;
    }

    /// <summary>Logs a rejection, unless there have been too many. Anyone who can connect can cause them.</summary>
    public void LogRejection(string client, string reason)
    {
        if (_logLimiter.TryAcquire(time))
        {
            logger.ClientRejected(client, reason);
        }
    }

    /// <summary>The caller holds the lock, and there is at least one handshake.</summary>
    private Ticket FindOldestHandshakeOfBusiestClient()
    {
        IEnumerable<IGrouping<string, Ticket>> byClient = _handshakes.GroupBy(static ticket => ticket.Client);
        IGrouping<string, Ticket> busiest = byClient.MaxBy(static tickets => tickets.Count())!;
        return busiest.First();
    }

    /// <summary>
    /// Admits a connection by completing its ticket's Admission task, if it is within the limit. Otherwise the task
    /// stays pending, and admission is tried again when another connection ends.
    /// </summary>
    private void RequestAdmission(Ticket ticket)
    {
        lock (_lock)
        {
            // The flag matters only while the ticket is in _handshakes, which admitted and displaced tickets have left.
            ticket.IsWaiting = true;

            // A handshake that a newer one has displaced is being canceled, so it is not admitted.
            bool wasDisplaced = !_handshakes.Contains(ticket);
            if (wasDisplaced)
            {
                return;
            }

            if (TryAdmit(ticket))
            {
                return;
            }
        }

        if (_logLimiter.TryAcquire(time))
        {
            logger.ConnectionDelayed(ticket.Client);
        }
    }

    /// <summary>
    /// Turns a handshake into an established connection, if its client may have another. The caller holds the lock.
    /// </summary>
    private bool TryAdmit(Ticket ticket)
    {
        ClientUsage usage = _clients.GetValueOrDefault(ticket.Client) ?? new ClientUsage();
        int free = maxConnections() - _connections;
        if (usage.Connections >= free)
        {
            return false;
        }

        _handshakes.Remove(ticket);
        _clients[ticket.Client] = usage;
        usage.Connections++;
        _connections++;
        ticket.Admission.SetResult(usage);
        return true;
    }

    /// <summary>
    /// Removes a connection that has ended. If it was established, its place is offered to the waiting ones.
    /// </summary>
    private void Release(Ticket ticket)
    {
        lock (_lock)
        {
            _handshakes.Remove(ticket);
            bool wasAdmitted = ticket.Admission.Task.IsCompleted;
            if (!wasAdmitted)
            {
                return;
            }

            _connections--;
            ClientUsage usage = _clients[ticket.Client];
            usage.Connections--;
            if (usage.Connections == 0)
            {
                _clients.Remove(ticket.Client);
            }

            // This is a copy, because an admission removes its ticket from the handshakes.
            List<Ticket> waiting = _handshakes.FindAll(static handshake => handshake.IsWaiting);
            foreach (Ticket candidate in waiting)
            {
                TryAdmit(candidate);
            }
        }
    }

    /// <summary>
    /// One connection's place, first among the handshakes and then among the established connections.
    /// </summary>
    internal sealed class Ticket(ConnectionLimiter limiter, string peer, TimeoutSource timeout) : IDisposable
    {
        /// <summary>The name under which the connection is counted.</summary>
        public string Client { get; private set; } = peer;

        /// <summary>
        /// Canceled if the handshake times out, is displaced, or the server stops. It is not canceled after admission.
        /// </summary>
        public CancellationToken HandshakeCanceled { get; } = timeout.Token;

        /// <summary>
        /// Whether the connection has requested admission. Guarded by the limiter's lock, as is the completion of
        /// <see cref="Admission"/>.
        /// </summary>
        public bool IsWaiting { get; set; }

        public TaskCompletionSource<ClientUsage> Admission { get; } =
            new(TaskCreationOptions.RunContinuationsAsynchronously);

        /// <summary>Records that the peer has authenticated, or does not have to.</summary>
        public void SetAuthenticated(string client)
        {
            Client = client;
            timeout.Restart(HandshakeTimeout);
        }

        /// <summary>
        /// Waits indefinitely until the client may have another connection. The client must be authorized.
        /// </summary>
        public async Task<ClientUsage> AdmitAsync()
        {
            timeout.Restart(Timeout.InfiniteTimeSpan);
            limiter.RequestAdmission(this);
            ClientUsage usage = await Admission.Task.WaitAsync(HandshakeCanceled).ConfigureAwait(false);
            timeout.Dispose();
            return usage;
        }

        public void LogRejection(string reason) => limiter.LogRejection(Client, reason);

        public void Cancel()
        {
            try
            {
                timeout.Cancel();
            }
            catch (ObjectDisposedException)
            {
                // The connection has just ended.
            }
        }

        public void Dispose()
        {
            limiter.Release(this);
            timeout.Dispose();
        }
    }
}
