using Cairn.Maps;
using Cairn.Osd.Peers;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// Decides which peers have failed. A peer has failed if its host refuses connections, or if it has not answered a ping
/// within the grace period. If a peer is reached over two networks, a failure on either is sufficient. This class does
/// no I/O; callers pass in the time, in milliseconds of one monotonic clock.
/// </summary>
internal sealed class HeartbeatTable(long graceMs, long intervalMs)
{
    /// <summary>
    /// The response time at which a peer is slow. Hosts at one site respond within a millisecond, and a write takes at
    /// least as long as such a response.
    /// </summary>
    private const long SlowThresholdMs = 200;

    /// <summary>
    /// How long a peer must be consistently slow. A busy host responds late occasionally, but not every time for this
    /// long.
    /// </summary>
    private const long SlowDurationMs = 60_000;

    private readonly SortedDictionary<OsdId, Peer> _peers = [];

    /// <summary>The time of the last ping, or null if none has been sent yet.</summary>
    private long? _pingedMs;

    public IEnumerable<OsdId> Peers => _peers.Keys;

    /// <summary>
    /// Sets the peers to monitor, each with the epoch in which it came up. A restarted peer has a new such epoch, and
    /// is treated as a new peer.
    /// </summary>
    /// <param name="hasTwoNetworks">Whether a peer is also monitored over the cluster network.</param>
    public void SetPeers(
        IEnumerable<(OsdId Osd, Epoch UpFrom)> peers,
        long nowMs,
        Func<OsdId, bool>? hasTwoNetworks = null
    )
    {
        var wanted = new Dictionary<OsdId, Epoch>();
        foreach ((OsdId osd, Epoch upFrom) in peers)
        {
            wanted[osd] = upFrom;
        }

        RemoveUnwantedAndRestartedPeers(wanted);

        // A new peer counts as alive now on each of its networks. A known peer keeps its state.
        foreach ((OsdId osd, Epoch upFrom) in wanted)
        {
            bool isOnClusterNetwork = hasTwoNetworks is not null && hasTwoNetworks(osd);
            PeerNetworkState publicPath = new(nowMs);
            PeerNetworkState[] paths = isOnClusterNetwork ? [publicPath, new PeerNetworkState(nowMs)] : [publicPath];
            _peers.TryAdd(osd, new Peer(upFrom, paths));
        }
    }

    /// <summary>Records that a ping was sent to all peers.</summary>
    public void RecordPing(long nowMs)
    {
        DiscountOwnPause(nowMs);
        _pingedMs = nowMs;
    }

    /// <summary>
    /// Records a peer's reply to the ping sent at <paramref name="pingSentMs"/>, which proves that it was alive at that
    /// time.
    /// </summary>
    /// <returns>True if the peer had been reported as failed, and the report must be retracted.</returns>
    public bool RecordReply(OsdId osd, long pingSentMs, PeerNetwork network = PeerNetwork.Public, long latencyMs = 0)
    {
        if (!_peers.TryGetValue(osd, out Peer? peer))
        {
            return false;
        }

        PeerNetworkState? path = peer.GetPath(network);
        if (path is null)
        {
            return false;
        }

        path.LastAliveMs = Math.Max(path.LastAliveMs, pingSentMs);
        path.ConnectionRefused = false;
        path.HasFailed = false;
        path.RecordLatency(pingSentMs, latencyMs);

        // A report is retracted only when the peer has answered on every network on which it had failed.
        if (!peer.Reported || peer.HasFailedPath)
        {
            return false;
        }

        peer.Reported = false;
        return true;
    }

    /// <summary>Lists the peers whose responses on a network have all been slow for at least a minute.</summary>
    public IEnumerable<SlowPeerPath> ListSlowPeers()
    {
        foreach ((OsdId osd, Peer peer) in _peers)
        {
            foreach ((int network, PeerNetworkState path) in peer.Paths.Index())
            {
                if (path.Slow is SlowReplies slow && path.LastAliveMs - slow.SinceMs >= SlowDurationMs)
                {
                    yield return new SlowPeerPath(osd, (PeerNetwork)network, slow.MinLatencyMs);
                }
            }
        }
    }

    /// <summary>Records that the peer's host refused a connection, which means that the process has exited.</summary>
    /// <param name="osd">The peer.</param>
    /// <param name="upFrom">The incarnation whose address was tried. A newer one may listen elsewhere by now.</param>
    /// <returns>True if this is a new failure that must be reported immediately.</returns>
    public bool RecordConnectionRefused(OsdId osd, Epoch upFrom, PeerNetwork network = PeerNetwork.Public)
    {
        if (!_peers.TryGetValue(osd, out Peer? peer) || peer.UpFrom != upFrom)
        {
            return false;
        }

        PeerNetworkState? path = peer.GetPath(network);
        if (path is null || path.ConnectionRefused)
        {
            return false;
        }

        path.ConnectionRefused = true;
        return true;
    }

    /// <summary>
    /// Returns the time until the next peer would fail if no more replies arrived, or <see cref="long.MaxValue"/> if no
    /// peer is left that could fail.
    /// </summary>
    public long GetMsUntilNextFailure(long nowMs)
    {
        IEnumerable<Peer> unreported = _peers.Values.Where(static peer => !peer.Reported);
        long? oldestAliveMs = unreported.Min(static peer => (long?)peer.LastAliveMs);
        if (oldestAliveMs is null)
        {
            return long.MaxValue;
        }

        long failsAtMs = oldestAliveMs.Value + graceMs + 1;
        return Math.Max(0, failsAtMs - nowMs);
    }

    /// <summary>
    /// Lists the peers that have failed on any network path, and marks them as reported. A peer is listed on every call
    /// until it responds or the map marks it down.
    /// </summary>
    public IReadOnlyList<PeerFailure> GetFailures(long nowMs)
    {
        DiscountOwnPause(nowMs);

        var failures = new List<PeerFailure>();
        foreach ((OsdId osd, Peer peer) in _peers)
        {
            MarkFailedPaths(peer, nowMs);
            if (!peer.HasFailedPath)
            {
                continue;
            }

            var failure = new PeerFailure(
                osd,
                peer.UpFrom,
                ConnectionRefused: peer.Paths.Any(static path => path.ConnectionRefused),
                FailedForMs: nowMs - peer.LastAliveMs,
                IsNew: !peer.Reported,
                FailedNetwork: FindOnlyFailedNetwork(peer)
            );
            failures.Add(failure);
            peer.Reported = true;
        }

        return failures;
    }

    private void RemoveUnwantedAndRestartedPeers(Dictionary<OsdId, Epoch> wanted)
    {
        foreach ((OsdId osd, Peer peer) in _peers.ToList())
        {
            bool isWanted = wanted.TryGetValue(osd, out Epoch upFrom) && upFrom == peer.UpFrom;
            if (!isWanted)
            {
                _peers.Remove(osd);
            }
        }
    }

    /// <summary>Records for each of a peer's networks whether the peer has failed on it.</summary>
    private void MarkFailedPaths(Peer peer, long nowMs)
    {
        foreach (PeerNetworkState path in peer.Paths)
        {
            bool hasTimedOut = nowMs - path.LastAliveMs > graceMs;
            path.HasFailed = path.ConnectionRefused || hasTimedOut;
        }
    }

    /// <summary>Returns the network on which a peer has failed, or null if it is not healthy on another one.</summary>
    private PeerNetwork? FindOnlyFailedNetwork(Peer peer)
    {
        // Both networks may have failed at nearly the same time. One is therefore considered healthy only if the peer
        // has responded on it more than an interval after its last response on the other.
        long healthyAfterMs = peer.LastAliveMs + intervalMs;
        int healthyIndex = Array.FindIndex(peer.Paths, path => !path.HasFailed && path.LastAliveMs > healthyAfterMs);
        if (healthyIndex < 0)
        {
            return null;
        }

        var healthyNetwork = (PeerNetwork)healthyIndex;
        return healthyNetwork == PeerNetwork.Public ? PeerNetwork.Cluster : PeerNetwork.Public;
    }

    /// <summary>
    /// Discounts the time during which this OSD itself was stopped or starved of CPU, as indicated by long-overdue
    /// pings. No pings were sent in that time, so no replies were missed. Without this, an OSD would report all its
    /// peers when it resumes, and hosts that were paused together would get each other marked down.
    /// </summary>
    private void DiscountOwnPause(long nowMs)
    {
        long sinceLastPingMs = nowMs - (_pingedMs ?? nowMs);
        long lateMs = sinceLastPingMs - intervalMs;
        if (lateMs <= intervalMs)
        {
            return;
        }

        _pingedMs += lateMs;
        foreach (PeerNetworkState path in _peers.Values.SelectMany(static peer => peer.Paths))
        {
            path.LastAliveMs = Math.Min(nowMs, path.LastAliveMs + lateMs);
            path.Slow = null;
        }
    }

    /// <param name="paths">One path per network, in the order of <see cref="PeerNetwork"/>.</param>
    private sealed class Peer(Epoch upFrom, PeerNetworkState[] paths)
    {
        public Epoch UpFrom { get; } = upFrom;

        public PeerNetworkState[] Paths { get; } = paths;

        /// <summary>The last time at which the peer is known to have been reachable on all of its networks.</summary>
        public long LastAliveMs => Paths.Min(static path => path.LastAliveMs);

        /// <summary>Whether the peer has been reported as failed, and the report has not been retracted.</summary>
        public bool Reported { get; set; }

        public bool HasFailedPath => Paths.Any(static path => path.HasFailed);

        public PeerNetworkState? GetPath(PeerNetwork network) => Paths.ElementAtOrDefault((int)network);
    }

    /// <summary>The state of a peer on one network.</summary>
    private sealed class PeerNetworkState(long nowMs)
    {
        public long LastAliveMs { get; set; } = nowMs;

        public bool ConnectionRefused { get; set; }

        /// <summary>
        /// Whether the last check found that the peer has failed on this network, with no reply since.
        /// </summary>
        public bool HasFailed { get; set; }

        /// <summary>The current run of slow replies, or null if the last reply was not slow.</summary>
        public SlowReplies? Slow { get; set; }

        /// <summary>Starts, extends or ends the run of slow replies.</summary>
        public void RecordLatency(long pingSentMs, long latencyMs)
        {
            if (latencyMs < SlowThresholdMs)
            {
                Slow = null;
                return;
            }

            SlowReplies run = Slow ?? new SlowReplies(pingSentMs, latencyMs);
            Slow = run with { MinLatencyMs = Math.Min(run.MinLatencyMs, latencyMs) };
        }
    }

    /// <summary>An uninterrupted run of slow replies.</summary>
    /// <param name="SinceMs">The time at which the first of these pings was sent.</param>
    /// <param name="MinLatencyMs">The latency of the fastest of these replies.</param>
    private readonly record struct SlowReplies(long SinceMs, long MinLatencyMs);
}

/// <summary>A peer that has failed.</summary>
/// <param name="Osd">The peer.</param>
/// <param name="UpFrom">The peer's incarnation.</param>
/// <param name="ConnectionRefused">
/// Whether the peer's host refused a connection, as opposed to the peer not responding.
/// </param>
/// <param name="FailedForMs">The time since the peer was last known to be alive.</param>
/// <param name="IsNew">Whether the failure has not been reported before.</param>
/// <param name="FailedNetwork">The failed network, if the peer still responds on the other one.</param>
internal readonly record struct PeerFailure(
    OsdId Osd,
    Epoch UpFrom,
    bool ConnectionRefused,
    long FailedForMs,
    bool IsNew,
    PeerNetwork? FailedNetwork = null
);
