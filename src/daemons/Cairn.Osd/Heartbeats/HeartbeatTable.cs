using Cairn.Maps;
using Cairn.Osd.Peers;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// Decides which peers have failed. A peer has failed when its host refuses connections, or when it has answered no ping for the grace
/// time. If a peer is reached over two networks, a failure on either is enough. This type is pure: it is told the time, in milliseconds of
/// one monotonic clock.
/// </summary>
internal sealed class HeartbeatTable(long graceMs, long intervalMs)
{
    /// <summary>Hosts of one site answer each other within a millisecond. A write waits at least as long as such an answer takes.</summary>
    private const long SlowMs = 200;

    /// <summary>A busy host answers late now and then, but not every time for so long.</summary>
    private const long SlowForMs = 60_000;

    private readonly SortedDictionary<OsdId, Peer> _peers = [];
    private long? _pingedMs;

    public IEnumerable<OsdId> Peers => _peers.Keys;

    /// <summary>Sets the peers to watch. One that was restarted, and has a new <c>up_from</c>, counts as a new peer.</summary>
    /// <param name="hasTwoNetworks">Whether a peer is watched over the cluster network, too.</param>
    public void SetPeers(IEnumerable<(OsdId Osd, Epoch UpFrom)> peers, long nowMs, Func<OsdId, bool>? hasTwoNetworks = null)
    {
        var wanted = new Dictionary<OsdId, Epoch>();
        foreach ((OsdId osd, Epoch upFrom) in peers)
        {
            wanted[osd] = upFrom;
        }

        foreach (OsdId gone in _peers.Keys.Where(o => !wanted.TryGetValue(o, out Epoch e) || e != _peers[o].UpFrom).ToList())
        {
            _peers.Remove(gone);
        }

        foreach ((OsdId osd, Epoch upFrom) in wanted)
        {
            _peers.TryAdd(osd, new Peer(upFrom, hasTwoNetworks?.Invoke(osd) == true ? [new(nowMs), new(nowMs)] : [new(nowMs)]));
        }
    }

    /// <summary>Notes that all peers were sent a ping.</summary>
    public void Pinged(long nowMs)
    {
        ForgetPause(nowMs);
        _pingedMs = nowMs;
    }

    /// <summary>Notes that a peer has answered the ping of <paramref name="pingSentMs"/>. So it was alive at least until then.</summary>
    /// <returns>True if it had been reported as failed, and the monitors have to be told that it lives.</returns>
    public bool Answered(OsdId osd, long pingSentMs, PeerNetwork network = PeerNetwork.Public, long tookMs = 0)
    {
        if (!_peers.TryGetValue(osd, out Peer? peer) || peer.Over(network) is not { } way)
        {
            return false;
        }

        way.LastAliveMs = Math.Max(way.LastAliveMs, pingSentMs);
        way.Reported = way.ProcessGone = false;
        way.Slow = tookMs < SlowMs ? null : (way.Slow?.SinceMs ?? pingSentMs, Math.Min(way.Slow?.QuickestMs ?? tookMs, tookMs));
        bool takeBack = peer.Reported && !peer.Ways.Any(static w => w.Reported);
        peer.Reported &= !takeBack;
        return takeBack;
    }

    /// <summary>Lists the peers whose every answer over a network has taken long, for a minute or more.</summary>
    public IEnumerable<(OsdId Osd, PeerNetwork Network, long AnswerMs)> Slow()
    {
        foreach ((OsdId osd, Peer peer) in _peers)
        {
            foreach ((int network, Way way) in peer.Ways.Index())
            {
                if (way.Slow is { } slow && way.LastAliveMs - slow.SinceMs >= SlowForMs)
                {
                    yield return (osd, (PeerNetwork)network, slow.QuickestMs);
                }
            }
        }
    }

    /// <summary>Notes that the peer's host has refused a connection: the process is gone.</summary>
    /// <param name="osd">The peer.</param>
    /// <param name="upFrom">The incarnation whose address was tried. A newer one may listen elsewhere by now.</param>
    /// <returns>True if that was not known, and has to be reported at once.</returns>
    public bool Refused(OsdId osd, Epoch upFrom, PeerNetwork network = PeerNetwork.Public)
    {
        if (!_peers.TryGetValue(osd, out Peer? peer) || peer.UpFrom != upFrom || peer.Over(network) is not { ProcessGone: false } way)
        {
            return false;
        }

        way.ProcessGone = true;
        return true;
    }

    /// <summary>The time until the next peer counts as failed, if none answers any more.</summary>
    public long UntilNextFailure(long nowMs) =>
        Math.Max(
            0, _peers.Values.Where(static p => !p.Reported).Min(static p => (long?)p.LastAliveMs) + graceMs + 1 - nowMs ?? long.MaxValue);

    /// <summary>
    /// Lists the peers that have failed, to be reported now. A peer is listed each time until it answers, or until the map shows it down.
    /// </summary>
    public IReadOnlyList<PeerFailure> Failures(long nowMs)
    {
        ForgetPause(nowMs);
        var failures = new List<PeerFailure>();
        foreach ((OsdId osd, Peer peer) in _peers)
        {
            foreach (Way way in peer.Ways)
            {
                way.Reported = way.ProcessGone || nowMs - way.LastAliveMs > graceMs;
            }

            if (peer.Ways.Any(static w => w.Reported))
            {
                // The other network counts as well only if it has answered since: both may have failed at nearly the same moment.
                int other = Array.FindIndex(peer.Ways, w => !w.Reported && w.LastAliveMs > peer.LastAliveMs + intervalMs);
                PeerNetwork? onlyOn = other < 0 ? null : (PeerNetwork)(1 - other);
                bool isGone = peer.Ways.Any(static w => w.ProcessGone);
                failures.Add(new PeerFailure(osd, peer.UpFrom, isGone, nowMs - peer.LastAliveMs, IsNew: !peer.Reported, onlyOn));
                peer.Reported = true;
            }
        }

        return failures;
    }

    /// <summary>
    /// Forgives all peers the time in which this OSD itself stood still, because it was stopped or got no processor. That shows by pings
    /// that are long overdue. Nobody was asked in that time, so nobody was silent. Without this, an OSD would report all others when it
    /// wakes up, and hosts that were paused together would have each other marked down.
    /// </summary>
    private void ForgetPause(long nowMs)
    {
        long lateMs = nowMs - (_pingedMs ?? nowMs) - intervalMs;
        if (lateMs <= intervalMs)
        {
            return;
        }

        _pingedMs += lateMs;
        foreach (Way way in _peers.Values.SelectMany(static p => p.Ways))
        {
            way.LastAliveMs = Math.Min(nowMs, way.LastAliveMs + lateMs);
            way.Slow = null;
        }
    }

    /// <param name="ways">One for each of its networks, in the order of <see cref="PeerNetwork"/>.</param>
    private sealed class Peer(Epoch upFrom, Way[] ways)
    {
        public Epoch UpFrom { get; } = upFrom;

        public Way[] Ways { get; } = ways;

        /// <summary>Until when it is known to have been reached over all of its networks.</summary>
        public long LastAliveMs => Ways.Min(static w => w.LastAliveMs);

        public bool Reported { get; set; }

        public Way? Over(PeerNetwork network) => Ways.ElementAtOrDefault((int)network);
    }

    /// <summary>What is known of a peer over one network.</summary>
    private sealed class Way(long nowMs)
    {
        public long LastAliveMs { get; set; } = nowMs;

        public bool ProcessGone { get; set; }

        public bool Reported { get; set; }

        /// <summary>Since when all answers have been slow, and the quickest of them. Null: the last one was not slow.</summary>
        public (long SinceMs, long QuickestMs)? Slow { get; set; }
    }
}

/// <summary>A peer that has failed.</summary>
/// <param name="Osd">The peer.</param>
/// <param name="UpFrom">Its incarnation.</param>
/// <param name="ProcessGone">Its host refused a connection. Else it has been silent.</param>
/// <param name="SilentMs">The time since its last sign of life.</param>
/// <param name="IsNew">It was not reported before.</param>
/// <param name="OnlyOn">The network that has failed, if it still answers over the other one.</param>
internal readonly record struct PeerFailure(
    OsdId Osd, Epoch UpFrom, bool ProcessGone, long SilentMs, bool IsNew, PeerNetwork? OnlyOn = null);
