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
    private long? _pingedMs;

    public IEnumerable<OsdId> Peers => _peers.Keys;

    /// <summary>
    /// Sets the peers to monitor. A restarted peer, which has a new <c>up_from</c>, is treated as a new peer.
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

        foreach (
            OsdId removed in _peers
                .Keys.Where(o => !wanted.TryGetValue(o, out Epoch e) || e != _peers[o].UpFrom)
                .ToList()
        )
        {
            _peers.Remove(removed);
        }

        foreach ((OsdId osd, Epoch upFrom) in wanted)
        {
            _peers.TryAdd(
                osd,
                new Peer(upFrom, hasTwoNetworks?.Invoke(osd) == true ? [new(nowMs), new(nowMs)] : [new(nowMs)])
            );
        }
    }

    /// <summary>Records that a ping was sent to all peers.</summary>
    public void RecordPing(long nowMs)
    {
        CompensateForPause(nowMs);
        _pingedMs = nowMs;
    }

    /// <summary>
    /// Records a peer's reply to the ping sent at <paramref name="pingSentMs"/>, which proves that it was alive at that
    /// time.
    /// </summary>
    /// <returns>True if the peer had been reported as failed, and the report must be retracted.</returns>
    public bool RecordReply(OsdId osd, long pingSentMs, PeerNetwork network = PeerNetwork.Public, long latencyMs = 0)
    {
        if (!_peers.TryGetValue(osd, out Peer? peer) || peer.GetPath(network) is not { } peerNetworkState)
        {
            return false;
        }

        peerNetworkState.LastAliveMs = Math.Max(peerNetworkState.LastAliveMs, pingSentMs);
        peerNetworkState.Reported = peerNetworkState.ConnectionRefused = false;
        peerNetworkState.Slow =
            latencyMs < SlowThresholdMs
                ? null
                : (
                    peerNetworkState.Slow?.SinceMs ?? pingSentMs,
                    Math.Min(peerNetworkState.Slow?.MinLatencyMs ?? latencyMs, latencyMs)
                );
        bool shouldRetract = peer.Reported && !peer.Paths.Any(static w => w.Reported);
        peer.Reported &= !shouldRetract;
        return shouldRetract;
    }

    /// <summary>Lists the peers whose responses on a network have all been slow for at least a minute.</summary>
    public IEnumerable<(OsdId Osd, PeerNetwork Network, long RoundTripMs)> ListSlowPeers()
    {
        foreach ((OsdId osd, Peer peer) in _peers)
        {
            foreach ((int network, PeerNetworkState peerNetworkState) in peer.Paths.Index())
            {
                if (peerNetworkState.Slow is { } slow && peerNetworkState.LastAliveMs - slow.SinceMs >= SlowDurationMs)
                {
                    yield return (osd, (PeerNetwork)network, slow.MinLatencyMs);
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
        if (
            !_peers.TryGetValue(osd, out Peer? peer)
            || peer.UpFrom != upFrom
            || peer.GetPath(network) is not { ConnectionRefused: false } peerNetworkState
        )
        {
            return false;
        }

        peerNetworkState.ConnectionRefused = true;
        return true;
    }

    /// <summary>Returns the time until the next peer would fail if no more replies arrived.</summary>
    public long GetMsUntilNextFailure(long nowMs) =>
        Math.Max(
            0,
            _peers.Values.Where(static p => !p.Reported).Min(static p => (long?)p.LastAliveMs) + graceMs + 1 - nowMs
                ?? long.MaxValue
        );

    /// <summary>
    /// Lists the failed peers to report now. A peer is listed on every call until it responds or the map marks it down.
    /// </summary>
    public IReadOnlyList<PeerFailure> GetFailures(long nowMs)
    {
        CompensateForPause(nowMs);
        var failures = new List<PeerFailure>();
        foreach ((OsdId osd, Peer peer) in _peers)
        {
            foreach (PeerNetworkState peerNetworkState in peer.Paths)
            {
                peerNetworkState.Reported =
                    peerNetworkState.ConnectionRefused || nowMs - peerNetworkState.LastAliveMs > graceMs;
            }

            if (peer.Paths.Any(static w => w.Reported))
            {
                // The other network is considered healthy only if it has responded since then, because both may have
                // failed at nearly the same time.
                int other = Array.FindIndex(peer.Paths, w =>
                    !w.Reported && w.LastAliveMs > peer.LastAliveMs + intervalMs
                );
                PeerNetwork? failedNetwork = other < 0 ? null : (PeerNetwork)(1 - other);
                bool hasExited = peer.Paths.Any(static w => w.ConnectionRefused);
                failures.Add(
                    new PeerFailure(
                        osd,
                        peer.UpFrom,
                        hasExited,
                        nowMs - peer.LastAliveMs,
                        IsNew: !peer.Reported,
                        failedNetwork
                    )
                );
                peer.Reported = true;
            }
        }

        return failures;
    }

    /// <summary>
    /// Discounts the time during which this OSD itself was stopped or starved of CPU, as indicated by long-overdue
    /// pings. No pings were sent in that time, so no replies were missed. Without this, an OSD would report all its
    /// peers when it resumes, and hosts that were paused together would get each other marked down.
    /// </summary>
    private void CompensateForPause(long nowMs)
    {
        long lateMs = nowMs - (_pingedMs ?? nowMs) - intervalMs;
        if (lateMs <= intervalMs)
        {
            return;
        }

        _pingedMs += lateMs;
        foreach (PeerNetworkState peerNetworkState in _peers.Values.SelectMany(static p => p.Paths))
        {
            peerNetworkState.LastAliveMs = Math.Min(nowMs, peerNetworkState.LastAliveMs + lateMs);
            peerNetworkState.Slow = null;
        }
    }

    /// <param name="paths">One path per network, in the order of <see cref="PeerNetwork"/>.</param>
    private sealed class Peer(Epoch upFrom, PeerNetworkState[] paths)
    {
        public Epoch UpFrom { get; } = upFrom;

        public PeerNetworkState[] Paths { get; } = paths;

        /// <summary>The last time at which the peer is known to have been reachable on all of its networks.</summary>
        public long LastAliveMs => Paths.Min(static w => w.LastAliveMs);

        public bool Reported { get; set; }

        public PeerNetworkState? GetPath(PeerNetwork network) => Paths.ElementAtOrDefault((int)network);
    }

    /// <summary>The state of a peer on one network.</summary>
    private sealed class PeerNetworkState(long nowMs)
    {
        public long LastAliveMs { get; set; } = nowMs;

        public bool ConnectionRefused { get; set; }

        public bool Reported { get; set; }

        /// <summary>
        /// The start of the current run of slow replies and the fastest of them, or null if the last reply was not
        /// slow.
        /// </summary>
        public (long SinceMs, long MinLatencyMs)? Slow { get; set; }
    }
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
