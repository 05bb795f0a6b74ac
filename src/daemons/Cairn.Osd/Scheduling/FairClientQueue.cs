using System.Diagnostics.CodeAnalysis;
using Cairn.Common;

namespace Cairn.Osd.Scheduling;

/// <summary>
/// Shares a shard's CPU time fairly among its clients. Each round admits only a few requests per client, so one
/// client's single request does not queue behind another's many. A client whose requests are CPU-intensive is paused
/// after them. Each client's requests stay in order, and a client that has the shard to itself never waits.
/// </summary>
/// <remarks>This class does no I/O; callers pass in the time, in microseconds of one monotonic clock.</remarks>
/// <typeparam name="T">The type that represents a request.</typeparam>
internal sealed class FairClientQueue<T>
{
    private const int RequestsPerRound = 32;

    /// <summary>
    /// How long the shard is considered contended after consecutive requests from two different clients.
    /// </summary>
    private const long ContentionWindowUs = 1_000_000;

    /// <summary>
    /// The pause factor, which limits a client's expensive requests to a quarter of the shard's time.
    /// </summary>
    private const int PauseFactor = 4;

    /// <summary>
    /// The minimum pause. Shorter ones are deferred, because timers are not that precise and most clients never
    /// accumulate this much.
    /// </summary>
    private const long MinPauseUs = 4_000;

    private readonly Dictionary<EntityName, ClientState> _clients = [];

    /// <summary>The clients that have queued requests.</summary>
    private readonly List<ClientState> _waitingClients = [];

    /// <summary>The client that sent the latest request.</summary>
    private ClientState? _latestClient;
    private long _contendedUntilUs = long.MinValue;
    private long _round;

    /// <summary>The queued requests.</summary>
    public IEnumerable<T> Waiting => _waitingClients.SelectMany(static client => client.Requests);

    /// <summary>Whether any request is waiting.</summary>
    public bool HasWaiting => _waitingClients.Count > 0;

    /// <summary>The earliest time at which a queued request may start, in a new round.</summary>
    public long NextAtUs => _waitingClients.Min(static client => client.BusyUntilUs) - MinPauseUs;

    /// <summary>Begins a round. The shard accepts new requests between rounds.</summary>
    public void BeginRound() => _round++;

    /// <summary>
    /// Whether the shard is contended, in which case request times must be reported to <see cref="Charge"/>.
    /// </summary>
    public bool IsContended(long nowUs) => nowUs < _contendedUntilUs;

    /// <summary>Admits a request that may start now, and queues any other.</summary>
    /// <returns>False if the request was queued; <see cref="TryDequeue"/> returns it later.</returns>
    public bool TryAdmit(EntityName client, T request, long nowUs)
    {
        ClientState clientState = RecordArrival(client, nowUs);
        if (clientState.Requests.Count > 0)
        {
            // The request must not overtake the earlier requests of its client.
            clientState.Requests.Enqueue(request);
            return false;
        }

        // Quotas apply only while several clients compete for the shard.
        if (!IsContended(nowUs))
        {
            return true;
        }

        if (TryConsumeQuota(clientState, nowUs))
        {
            return true;
        }

        _waitingClients.Add(clientState);
        clientState.Requests.Enqueue(request);
        return false;
    }

    /// <summary>Dequeues a request that may start now.</summary>
    public bool TryDequeue(long nowUs, [MaybeNullWhen(false)] out T request)
    {
        for (int i = 0; i < _waitingClients.Count; i++)
        {
            ClientState clientState = _waitingClients[i];
            if (TryConsumeQuota(clientState, nowUs))
            {
                request = clientState.Requests.Dequeue();
                if (clientState.Requests.Count == 0)
                {
                    _waitingClients.RemoveAt(i);
                }

                return true;
            }
        }

        request = default;
        return false;
    }

    /// <summary>Charges a client for the time that its request kept the shard busy.</summary>
    public void Charge(EntityName client, long fromUs, long toUs)
    {
        if (_clients.TryGetValue(client, out ClientState? clientState))
        {
            long pauseUs = PauseFactor * (toUs - fromUs);
            clientState.BusyUntilUs = Math.Max(clientState.BusyUntilUs, fromUs) + pauseUs;
        }
    }

    /// <summary>Marks the shard as contended if the previous request came from a different client.</summary>
    /// <returns>The state of the client, which is created for its first request.</returns>
    private ClientState RecordArrival(EntityName client, long nowUs)
    {
        if (_latestClient is not null && _latestClient.Client == client)
        {
            return _latestClient;
        }

        bool followsAnotherClient = _latestClient is not null;
        if (followsAnotherClient)
        {
            _contendedUntilUs = nowUs + ContentionWindowUs;
        }

        if (!_clients.TryGetValue(client, out ClientState? clientState))
        {
            clientState = new ClientState(client);
            _clients.Add(client, clientState);
        }

        _latestClient = clientState;
        return clientState;
    }

    /// <summary>Counts one request against the client's quota for this round.</summary>
    /// <returns>False if the quota is used up or the client is paused.</returns>
    private bool TryConsumeQuota(ClientState clientState, long nowUs)
    {
        if (clientState.Round != _round)
        {
            clientState.Round = _round;
            clientState.Admitted = 0;
        }

        bool isPaused = clientState.BusyUntilUs - MinPauseUs > nowUs;
        if (clientState.Admitted >= RequestsPerRound || isPaused)
        {
            return false;
        }

        clientState.Admitted++;
        return true;
    }

    private sealed class ClientState(EntityName client)
    {
        public EntityName Client => client;

        public Queue<T> Requests { get; } = new();

        /// <summary>The time at which the pause for the client's expensive requests ends.</summary>
        public long BusyUntilUs { get; set; }

        public long Round { get; set; }

        /// <summary>The number of requests admitted in <see cref="Round"/>.</summary>
        public int Admitted { get; set; }
    }
}
