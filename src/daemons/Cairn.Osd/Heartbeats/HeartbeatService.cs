using System.Collections.Concurrent;
using System.Net.Sockets;
using System.Threading.Channels;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Wire;
using Cairn.Osd.Maps;
using Cairn.Osd.Peers;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// Sends heartbeats to the chosen peers, over connections of their own, and reports to the monitors those that fail.
/// <see cref="HeartbeatTable"/> decides who has failed.
/// </summary>
internal sealed class HeartbeatService(
    OsdId whoami, DataConnector connector, MonitorSession monitors, RecentMaps maps,
    OsdClock clock, TimeSpan interval, TimeSpan grace, PeerRoutes routes, ILogger logger)
{
    /// <summary>
    /// A report that takes longer than this is given up. While the monitors have no leader, for example, it becomes outdated. The next one
    /// has the present state.
    /// </summary>
    private static readonly TimeSpan ReportTimeout = TimeSpan.FromSeconds(2);

    private readonly Lock _lock = new();
    private readonly HeartbeatTable _table = new((long)grace.TotalMilliseconds, (long)interval.TotalMilliseconds);
    private readonly ConcurrentDictionary<(OsdId Osd, PeerNetwork Network), HeartbeatLink> _links = new();
    private readonly Channel<bool> _wake = Channel.CreateBounded<bool>(
        new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });
    private ReachInquiry? _inquiry;
    private long _slowestMs;

    /// <summary>The longest time that a peer took to answer since the last call, in milliseconds.</summary>
    public long TakeSlowestMs() => Interlocked.Exchange(ref _slowestMs, 0);

    public IReadOnlyList<OsdId> Peers
    {
        get
        {
            lock (_lock)
            {
                return [.. _table.Peers];
            }
        }
    }

    public void SetPeers(OsdMap map, IEnumerable<OsdId> pgPeers)
    {
        IReadOnlyList<(OsdId Osd, Epoch UpFrom)> peers = HeartbeatPeers.Choose(map, whoami, pgPeers);
        lock (_lock)
        {
            _table.SetPeers(peers, clock.MonotonicMs, osd => routes.SharesClusterNetwork(map.Osd(osd)!));
        }

        var wanted = peers.ToDictionary(static p => p.Osd, static p => p.UpFrom);
        foreach (((OsdId osd, PeerNetwork network), HeartbeatLink link) in _links)
        {
            if (!wanted.TryGetValue(osd, out Epoch upFrom) || upFrom != link.UpFrom)
            {
                _links.TryRemove((osd, network), out _);
                link.Close();
            }
        }

        foreach ((OsdId osd, Epoch upFrom) in peers)
        {
            foreach ((PeerNetwork network, HostPort address) in routes.ForHeartbeats(map.Osd(osd)!))
            {
                if (!_links.ContainsKey((osd, network)))
                {
                    var link = new HeartbeatLink(osd, upFrom, network, address, connector, this);
                    _links[(osd, network)] = link;
                    link.Start();
                }
            }
        }
    }

    /// <inheritdoc cref="HeartbeatTable.Slow"/>
    public IReadOnlyList<SlowPeer> ListSlowPeers()
    {
        lock (_lock)
        {
            return
            [
                .. _table.Slow().Select(static s =>
                    new SlowPeer { Osd = s.Osd.Value, OnClusterNetwork = s.Network == PeerNetwork.Cluster, AnswerMs = (ulong)s.AnswerMs }),
            ];
        }
    }

    public async Task RunAsync(CancellationToken stopping)
    {
        Task pinging = PingLoopAsync(stopping);
        Task reporting = ReportLoopAsync(stopping);
        await Task.WhenAll(pinging, reporting);
    }

    private async Task PingLoopAsync(CancellationToken stopping)
    {
        using var timer = new PeriodicTimer(interval, clock.Time);
        using ITimer failure = clock.Time.CreateTimer(_ => ReportSoon(), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        while (await timer.WaitForNextTickAsync(stopping))
        {
            long untilFailure;
            lock (_lock)
            {
                _table.Pinged(clock.MonotonicMs);
                untilFailure = _table.UntilNextFailure(clock.MonotonicMs);
            }

            if (untilFailure < interval.TotalMilliseconds)
            {
                // Clients wait for this report, so that it does not wait for the next ping.
                failure.Change(TimeSpan.FromMilliseconds(untilFailure), Timeout.InfiniteTimeSpan);
            }

            var ping = new PingFrame(whoami, maps.Newest.Epoch, (ulong)clock.MonotonicMs * 1_000_000);
            foreach (HeartbeatLink link in _links.Values)
            {
                link.Send(ping);
            }

            // This also repeats the reports on OSDs that the monitors have not marked down yet.
            ReportSoon();
        }
    }

    private async Task ReportLoopAsync(CancellationToken stopping)
    {
        while (true)
        {
            await _wake.Reader.ReadAsync(stopping);
            IReadOnlyList<PeerFailure> failures;
            lock (_lock)
            {
                failures = _table.Failures(clock.MonotonicMs);
            }

            foreach (PeerFailure failure in failures.Where(static f => f.IsNew))
            {
                string where = failure.OnlyOn is null ? "" : $" on the {NameOf(failure.OnlyOn)} network";
                logger.PeerFailed(failure.Osd, where, failure.SilentMs, failure.ProcessGone);
            }

            await ReportAsync(failures.Select(static f => new OsdFailureRequest.Types.Failure
            {
                Osd = f.Osd.Value,
                UpFrom = f.UpFrom.Value,
                Kind = f.ProcessGone ? FailureKind.ProcessGone : FailureKind.NoAnswer,
                FailedForMs = (ulong)Math.Max(0, f.SilentMs),
                Network = NameOf(f.OnlyOn),
            }), ReportTimeout, stopping);
        }
    }

    private async Task ReportAsync(IEnumerable<OsdFailureRequest.Types.Failure> failures, TimeSpan timeout, CancellationToken stopping)
    {
        OsdMap map = maps.Newest;
        var request =
            new OsdFailureRequest { Reporter = whoami.Value, ReporterUpFrom = map.Osd(whoami)?.UpFrom.Value ?? 0, Epoch = map.Epoch.Value };
        request.Failures.AddRange(failures);
        if (request.Failures.Count == 0)
        {
            return;
        }

        using TimeoutSource limit = new(timeout, clock.Time, stopping);
        try
        {
            await monitors.CallAsync((client, options) => client.OsdFailureAsync(request, options), limit.Token);
        }
        catch (MonitorException e)
        {
            logger.ReportFailed(e.Message);
        }
        catch (OperationCanceledException) when (!stopping.IsCancellationRequested)
        {
            logger.ReportFailed($"no answer within {timeout.TotalSeconds:0} s");
        }
    }

    /// <summary>Whether peers can connect to this OSD. It is also true if no peer can tell.</summary>
    public Task<bool> IsReachedAsync(CancellationToken cancellationToken)
    {
        var ping = new PingFrame(whoami, maps.Newest.Epoch, (ulong)clock.MonotonicMs * 1_000_000, dialBack: true);
        HeartbeatLink[] links = [.. _links.Values.Where(static l => l.IsConnected)];
        var inquiry = new ReachInquiry(links.Length);
        Volatile.Write(ref _inquiry, inquiry);
        foreach (HeartbeatLink link in links)
        {
            link.Send(ping);
        }

        return inquiry.IsReachedAsync(DialBack.Patience + interval, clock.Time, cancellationToken);
    }

    internal void Told(Reach reach) => Volatile.Read(ref _inquiry)?.Add(reach);

    internal void Answered(OsdId osd, Epoch upFrom, PeerNetwork network, ulong stamp)
    {
        long sentMs = (long)(stamp / 1_000_000);
        long tookMs = clock.MonotonicMs - sentMs;
        if (tookMs > Volatile.Read(ref _slowestMs))
        {
            Volatile.Write(ref _slowestMs, tookMs);
        }

        bool takeBack;
        lock (_lock)
        {
            takeBack = _table.Answered(osd, sentMs, network, tookMs);
        }

        if (takeBack)
        {
            // This is reported only once, so that it has no time limit.
            _ = ReportAsync(
                [new OsdFailureRequest.Types.Failure { Osd = osd.Value, UpFrom = upFrom.Value, Kind = FailureKind.StillAlive }],
                Timeout.InfiniteTimeSpan,
                CancellationToken.None);
        }
    }

    internal void Refused(OsdId osd, Epoch upFrom, PeerNetwork network)
    {
        bool isNews;
        lock (_lock)
        {
            isNews = _table.Refused(osd, upFrom, network);
        }

        if (isNews)
        {
            ReportSoon();
        }
    }

    private static string NameOf(PeerNetwork? network) => network switch
    {
        PeerNetwork.Public => "public",
        PeerNetwork.Cluster => "cluster",
        _ => "",
    };

    private void ReportSoon() => _wake.Writer.TryWrite(true);

    public void CloseAll()
    {
        foreach (HeartbeatLink link in _links.Values)
        {
            link.Close();
        }

        _links.Clear();
    }
}
