using System.Diagnostics.CodeAnalysis;
using Cairn.Security;

namespace Cairn.Osd.Scheduling;

/// <summary>
/// Shares a shard fairly among its clients. A client is a key, with any number of connections, so that a stolen key
/// cannot hold up the other keys of its name. Each client's requests stay in order, and the clients take turns. While
/// other clients are active, four limits apply:
/// <list type="bullet">
/// <item>A round admits only a few requests per client, so that a single request does not queue behind many.</item>
/// <item>A <see cref="ClientWindow"/> limits the requests that a client has running.</item>
/// <item>A client is paused after CPU-intensive requests, and between oversized ones.</item>
/// <item>A <see cref="DominanceThrottle"/> restricts the client that causes most of the load.</item>
/// </list>
/// </summary>
/// <remarks>This class does no I/O; callers pass in the time, in microseconds of one monotonic clock.</remarks>
/// <typeparam name="T">The type that represents a request.</typeparam>
/// <param name="canStart">Whether the disk and the memory budget have room for a request.</param>
/// <param name="getBytes">Returns the data that a request brings, reads or generates.</param>
internal sealed class FairClientQueue<T>(Func<T, bool> canStart, Func<T, long> getBytes)
{
    /// <summary>A request with more data is oversized. This is twice the usual size of an object.</summary>
    public const long MaxOrdinaryBytes = 8 << 20;

    /// <summary>The assumed speed at which data is encrypted and sent, or received, outside of the shard.</summary>
    public const int NetworkBytesPerUs = 500;

    private const int RequestsPerRound = 32;

    /// <summary>Even a single client's backlog is started in rounds, so that the shard notices a new client.</summary>
    private const int UncontendedRequestsPerRound = 256;

    /// <summary>How long a client is considered active after its latest request.</summary>
    private const long ActiveForUs = 1_000_000;

    /// <summary>
    /// The pause factor, which limits a client's expensive requests to a quarter of the shard's time.
    /// </summary>
    private const int PauseFactor = 4;

    /// <summary>
    /// The pause factor for long requests while other clients are busy. A client soon has all of its requests waiting
    /// at whichever OSD is stalled, so the stalls on several OSDs add up.
    /// </summary>
    private const int LongRequestPauseFactor = 16;

    /// <summary>A request that keeps the shard's thread busy for longer than this is a long one.</summary>
    private const long MaxShortRequestUs = 2_000;

    /// <summary>With this many recent requests, the other clients are busy. With fewer, a pause is shorter.</summary>
    private const int BusyRecentRequests = 100;

    /// <summary>The most time that one request is charged for. A longer one has probably waited for its PG.</summary>
    private const long MaxChargedUs = 1_000_000;

    /// <summary>
    /// The minimum pause. Shorter ones are deferred, because timers are not that precise and most clients never
    /// accumulate this much.
    /// </summary>
    private const long MinPauseUs = 4_000;

    /// <summary>The interval at which a request that lacks room is checked, unless the shard runs anyway.</summary>
    private const long RetryIntervalUs = 4_000;

    /// <summary>The load of a request apart from its data.</summary>
    private const long RequestOverheadBytes = 4 << 10;

    /// <summary>A client is dominant if its load exceeds that of all others together by this factor.</summary>
    private const int DominanceFactor = 2;

    /// <summary>
    /// A dominant client's pauses are deferred until they add up to this much. A sequential stream has then usually moved
    /// on to another object, and so to another shard.
    /// </summary>
    private const long DominanceBurstUs = 200_000;

    private readonly DominanceThrottle _throttle = new();
    private readonly Dictionary<Credential, ClientState> _clients = [];

    /// <summary>The clients that have queued requests, in the order of their turns.</summary>
    private readonly List<ClientState> _waitingClients = [];

    /// <summary>The client that sent the latest request.</summary>
    private ClientState? _latestClient;

    /// <summary>The time of the latest request of any client other than <see cref="_latestClient"/>.</summary>
    private long _earlierClientArrivalUs = long.MinValue;

    /// <summary>The sum of <see cref="ClientState.RecentRequests"/> over all clients.</summary>
    private long _recentRequests;

    /// <summary>The sum of <see cref="ClientState.RecentLoad"/> over all clients.</summary>
    private long _recentLoad;

    private long _round;

    /// <summary>The queued requests.</summary>
    public IEnumerable<T> Waiting => _waitingClients.SelectMany(static client => client.Requests);

    /// <summary>The oldest queued request of each client.</summary>
    public IEnumerable<T> FirstWaiting => _waitingClients.Select(static client => client.Requests.Peek());

    /// <summary>The number of clients whose state is kept.</summary>
    public int ClientCount => _clients.Count;

    /// <summary>Whether any request is waiting.</summary>
    public bool HasWaiting => _waitingClients.Count > 0;

    /// <summary>The earliest time at which a new round may be able to start a queued request.</summary>
    public long NextAtUs => _waitingClients.Min(static client => client.RetryAtUs);

    /// <summary>Begins a round. The shard accepts new requests between rounds.</summary>
    public void BeginRound() => _round++;

    /// <summary>
    /// Whether another client is active. If so, the caller must report the client's requests to
    /// <see cref="AddToWindow"/> and <see cref="OnCompleted"/>, and the expensive ones to <see cref="Charge"/>.
    /// </summary>
    public bool IsContended(Credential client, long nowUs)
    {
        // The usual case of a single client needs no comparison of keys.
        if (nowUs < _earlierClientArrivalUs + ActiveForUs)
        {
            return true;
        }

        bool isLatestActive = _latestClient is not null && nowUs < _latestClient.ArrivalUs + ActiveForUs;
        return _clients.Count > 1 && isLatestActive && _latestClient!.Client != client;
    }

    /// <summary>Admits a request that may start now, and queues any other.</summary>
    /// <returns>False if the request was queued; <see cref="TryDequeue"/> returns it later.</returns>
    public bool TryAdmit(Credential client, T request, long nowUs)
    {
        ClientState clientState = RecordArrival(client, nowUs);
        if (clientState.Requests.Count > 0)
        {
            // The request must not overtake the earlier requests of its client.
            clientState.Requests.Enqueue(request);
            return false;
        }

        if (TryTakeTurn(clientState, request, nowUs))
        {
            return true;
        }

        _waitingClients.Add(clientState);
        clientState.Requests.Enqueue(request);
        return false;
    }

    /// <summary>
    /// Admits a small request that must not wait for its client's other requests, such as the renewal of a lock.
    /// </summary>
    /// <returns>False if the client has used up this round. It must then use <see cref="TryAdmit"/>.</returns>
    public bool TryOvertake(Credential client)
    {
        if (!_clients.TryGetValue(client, out ClientState? clientState) || !HasQuota(clientState, RequestsPerRound))
        {
            return false;
        }

        clientState.Admitted++;
        return true;
    }

    /// <summary>Dequeues a request that may start now.</summary>
    public bool TryDequeue(long nowUs, [MaybeNullWhen(false)] out T request)
    {
        for (int i = 0; i < _waitingClients.Count; i++)
        {
            ClientState clientState = _waitingClients[i];
            if (!TryTakeTurn(clientState, clientState.Requests.Peek(), nowUs))
            {
                continue;
            }

            request = clientState.Requests.Dequeue();
            _waitingClients.RemoveAt(i);
            if (clientState.Requests.Count > 0)
            {
                _waitingClients.Add(clientState);
            }

            return true;
        }

        request = default;
        return false;
    }

    /// <summary>Counts an admitted request as running, until the caller removes the returned entry.</summary>
    public ClientWindow.Entry AddToWindow(Credential client, T request, long nowUs) =>
        GetState(client).Window.Add(getBytes(request), nowUs);

    /// <summary>Accounts for a request that was added to its client's window, and has been answered.</summary>
    /// <param name="client">The request's client.</param>
    /// <param name="bytes">The data that the request has written and returned.</param>
    /// <param name="fromUs">The time at which the request started.</param>
    /// <param name="toUs">The time at which its reply was ready.</param>
    public void OnCompleted(Credential client, long bytes, long fromUs, long toUs)
    {
        ClientState clientState = GetState(client);
        AddLoad(clientState, bytes);

        long latencyUs = Math.Min(toUs - fromUs, MaxChargedUs);
        if (!IsDominant(clientState))
        {
            _throttle.RecordLatency(latencyUs, toUs);
            return;
        }

        // The debt is limited, so that a client does not pay for a slow disk or a peering PG for long afterward.
        long spacingUs = _throttle.GetSpacingUs(bytes, latencyUs, toUs);
        long untilUs = Math.Max(clientState.ThrottledUntilUs, fromUs) + spacingUs;
        clientState.ThrottledUntilUs = Math.Min(untilUs, toUs + MaxChargedUs);
    }

    /// <summary>Pauses all of a client's requests, for the time that one of them has kept the OSD busy.</summary>
    public void Charge(Credential client, long fromUs, long toUs)
    {
        ClientState clientState = GetState(client);
        long busyUs = Math.Min(toUs - fromUs, MaxChargedUs);
        long pauseUs = PauseFactor * busyUs;
        if (busyUs > MaxShortRequestUs)
        {
            pauseUs = Math.Max(pauseUs, GetLongRequestPauseUs(clientState, busyUs));
        }

        clientState.BusyUntilUs = Math.Max(clientState.BusyUntilUs, fromUs) + pauseUs;
    }

    /// <summary>Delays a client's next oversized request, after one has ended.</summary>
    /// <param name="client">The request's client.</param>
    /// <param name="bytes">The data that the request has brought, read or generated.</param>
    /// <param name="fromUs">The time at which the request started.</param>
    /// <param name="toUs">The time at which its reply was ready.</param>
    public void ChargeOversized(Credential client, long bytes, long fromUs, long toUs)
    {
        ClientState clientState = GetState(client);
        long busyUs = Math.Min(toUs - fromUs + (bytes / NetworkBytesPerUs), MaxChargedUs);
        long pauseUs = GetLongRequestPauseUs(clientState, busyUs);
        clientState.OversizedAtUs = Math.Max(clientState.OversizedAtUs, fromUs + pauseUs);
    }

    /// <summary>Returns the clients that have requests waiting because they are paused.</summary>
    public IEnumerable<Credential> ListPausedClients(long nowUs) =>
        _waitingClients
            .Where(state => IsContended(state.Client, nowUs) && GetPauseEndUs(state, state.Requests.Peek()) > nowUs)
            .Select(static state => state.Client);

    /// <summary>
    /// Halves the counts and the load of recent requests, and forgets the clients that have none left. The shard calls
    /// this once per second.
    /// </summary>
    public void AgeRecentRequests()
    {
        _recentRequests = 0;
        _recentLoad = 0;
        foreach (ClientState clientState in _clients.Values)
        {
            clientState.RecentRequests /= 2;
            _recentRequests += clientState.RecentRequests;
            clientState.RecentLoad /= 2;
            _recentLoad += clientState.RecentLoad;
            if (clientState.IsIdle && clientState != _latestClient)
            {
                _clients.Remove(clientState.Client);
            }
        }
    }

    private void AddLoad(ClientState clientState, long bytes)
    {
        clientState.RecentLoad += bytes;
        _recentLoad += bytes;
    }

    /// <summary>Accounts for the part of a request's load that depends neither on its size nor on its outcome.</summary>
    private void ChargeOverhead(ClientState clientState, long nowUs)
    {
        AddLoad(clientState, RequestOverheadBytes);
        if (IsDominant(clientState))
        {
            long pauseUs = _throttle.GetRequestPauseUs(nowUs);
            clientState.ThrottledUntilUs = Math.Max(clientState.ThrottledUntilUs, nowUs) + pauseUs;
        }
    }

    private bool IsDominant(ClientState clientState) =>
        clientState.RecentLoad > DominanceFactor * (_recentLoad - clientState.RecentLoad);

    /// <summary>Returns the pause after a long request, which grows with the other clients' recent requests.</summary>
    private long GetLongRequestPauseUs(ClientState clientState, long busyUs)
    {
        long otherRequests = Math.Min(_recentRequests - clientState.RecentRequests, BusyRecentRequests);
        return LongRequestPauseFactor * busyUs * otherRequests / BusyRecentRequests;
    }

    /// <summary>Returns the state of a client, which is created for its first request.</summary>
    private ClientState GetState(Credential client)
    {
        if (_latestClient is not null && _latestClient.Client == client)
        {
            return _latestClient;
        }

        if (!_clients.TryGetValue(client, out ClientState? clientState))
        {
            clientState = new ClientState(client);
            _clients.Add(client, clientState);
        }

        return clientState;
    }

    /// <summary>Records that a client is active, and returns its state.</summary>
    private ClientState RecordArrival(Credential client, long nowUs)
    {
        ClientState clientState = GetState(client);
        if (_latestClient is not null && _latestClient != clientState)
        {
            _earlierClientArrivalUs = _latestClient.ArrivalUs;
        }

        _latestClient = clientState;
        clientState.ArrivalUs = nowUs;
        clientState.RecentRequests++;
        _recentRequests++;
        return clientState;
    }

    /// <summary>Counts a client's next request against its quota for this round, if it may start now.</summary>
    /// <returns>False if it must wait. <see cref="ClientState.RetryAtUs"/> then says for how long.</returns>
    private bool TryTakeTurn(ClientState clientState, T request, long nowUs)
    {
        long? retryAtUs = CheckLimits(clientState, request, nowUs);
        if (retryAtUs is null && !canStart(request))
        {
            retryAtUs = nowUs + RetryIntervalUs;
        }

        if (retryAtUs is not null)
        {
            clientState.RetryAtUs = retryAtUs.Value;
            return false;
        }

        if (IsContended(clientState.Client, nowUs))
        {
            ChargeOverhead(clientState, nowUs);
        }

        clientState.Admitted++;
        return true;
    }

    /// <summary>Applies the limits to a client's next request.</summary>
    /// <returns>The time at which to check again, or null if the request is within the limits.</returns>
    private long? CheckLimits(ClientState clientState, T request, long nowUs)
    {
        bool isContended = IsContended(clientState.Client, nowUs);
        if (!HasQuota(clientState, isContended ? RequestsPerRound : UncontendedRequestsPerRound))
        {
            return nowUs;
        }

        if (!isContended)
        {
            return null;
        }

        long pauseEndUs = GetPauseEndUs(clientState, request);
        if (pauseEndUs > nowUs)
        {
            // The pause ends early if the other clients become idle.
            return Math.Min(pauseEndUs, nowUs + ActiveForUs);
        }

        int level = IsDominant(clientState) ? _throttle.GetLevel(nowUs) : 0;
        bool isThrottled = level > 0 && clientState.ThrottledUntilUs - DominanceBurstUs > nowUs;
        bool canRun = !isThrottled && clientState.Window.HasRoom(halvings: level, nowUs);
        return canRun ? null : nowUs + RetryIntervalUs;
    }

    private bool HasQuota(ClientState clientState, int requestsPerRound)
    {
        if (clientState.Round != _round)
        {
            clientState.Round = _round;
            clientState.Admitted = 0;
        }

        return clientState.Admitted < requestsPerRound;
    }

    private long GetPauseEndUs(ClientState clientState, T request)
    {
        long endUs = clientState.BusyUntilUs - MinPauseUs;
        return getBytes(request) > MaxOrdinaryBytes ? Math.Max(endUs, clientState.OversizedAtUs) : endUs;
    }

    private sealed class ClientState(Credential client)
    {
        public Credential Client => client;

        public Queue<T> Requests { get; } = new();

        public bool IsIdle => Requests.Count == 0 && RecentRequests == 0 && RecentLoad == 0;

        public ClientWindow Window { get; } = new();

        /// <summary>The time of the client's latest request.</summary>
        public long ArrivalUs { get; set; }

        /// <summary>
        /// The number of the client's requests, where a request counts half as much after each second.
        /// </summary>
        public long RecentRequests { get; set; }

        /// <summary>The load of the client's requests in bytes, which is aged in the same way.</summary>
        public long RecentLoad { get; set; }

        /// <summary>The time at which the pauses for the requests that it has sent while dominant end.</summary>
        public long ThrottledUntilUs { get; set; }

        /// <summary>The time at which the pause for the client's CPU-intensive requests ends.</summary>
        public long BusyUntilUs { get; set; }

        /// <summary>The time at which the client may start its next oversized request.</summary>
        public long OversizedAtUs { get; set; }

        /// <summary>The time at which to check the first queued request again.</summary>
        public long RetryAtUs { get; set; }

        public long Round { get; set; }

        /// <summary>The number of requests admitted in <see cref="Round"/>.</summary>
        public int Admitted { get; set; }
    }
}
