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
/// Sends heartbeats to the selected peers over dedicated connections, and reports failed peers to the monitors.
/// <see cref="HeartbeatTable"/> decides which peers have failed.
/// </summary>
internal sealed class HeartbeatService(
    OsdId whoami,
    DataConnector connector,
    MonitorSession monitors,
    SharedMapCache maps,
    OsdClock clock,
    TimeSpan interval,
    TimeSpan grace,
    PeerAddressSelector addressSelector,
    ILogger logger
)
{
    private const ulong NanosecondsPerMs = 1_000_000;

    /// <summary>
    /// The timeout of a failure report. A report becomes stale if it is delayed, for example while the monitors have no
    /// leader; the next one carries the current state.
    /// </summary>
    private static readonly TimeSpan ReportTimeout = TimeSpan.FromSeconds(2);

    private readonly Lock _lock = new();
    private readonly HeartbeatTable _table = new((long)grace.TotalMilliseconds, (long)interval.TotalMilliseconds);
    private readonly ConcurrentDictionary<(OsdId Osd, PeerNetwork Network), HeartbeatConnection> _links = new();
    private readonly Channel<bool> _wake = Channel.CreateBounded<bool>(
        new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite }
    );
    private long _maxResponseMs;

    /// <summary>Returns and resets the highest peer response time since the last call, in milliseconds.</summary>
    public long GetAndResetMaxResponseMs() => Interlocked.Exchange(ref _maxResponseMs, 0);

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

    /// <summary>The value for a ping's stamp, which the peer returns in its reply.</summary>
    private ulong CurrentStamp => (ulong)clock.MonotonicMs * NanosecondsPerMs;

    /// <summary>Selects the heartbeat peers for a new map, and opens and closes connections accordingly.</summary>
    public void SetPeers(OsdMap map, IEnumerable<OsdId> pgPeers)
    {
        IReadOnlyList<(OsdId Osd, Epoch UpFrom)> peers = HeartbeatPeerSelector.Select(map, whoami, pgPeers);
        lock (_lock)
        {
            _table.SetPeers(peers, clock.MonotonicMs, osd => addressSelector.SharesClusterNetwork(map.GetOsd(osd)!));
        }

        CloseObsoleteLinks(peers);
        foreach ((OsdId osd, Epoch upFrom) in peers)
        {
            OpenMissingLinks(osd, upFrom, map.GetOsd(osd)!);
        }
    }

    /// <summary>Closes the connections to OSDs that are no longer peers or have restarted.</summary>
    private void CloseObsoleteLinks(IReadOnlyList<(OsdId Osd, Epoch UpFrom)> peers)
    {
        var wanted = peers.ToDictionary(static peer => peer.Osd, static peer => peer.UpFrom);
        foreach (((OsdId osd, PeerNetwork network), HeartbeatConnection link) in _links)
        {
            if (!wanted.TryGetValue(osd, out Epoch upFrom) || upFrom != link.UpFrom)
            {
                _links.TryRemove((osd, network), out _);
                link.Close();
            }
        }
    }

    private void OpenMissingLinks(OsdId osd, Epoch upFrom, OsdState state)
    {
        foreach ((PeerNetwork network, HostPort address) in addressSelector.GetHeartbeatAddresses(state))
        {
            if (!_links.ContainsKey((osd, network)))
            {
                var link = new HeartbeatConnection(osd, upFrom, network, address, connector, this);
                _links[(osd, network)] = link;
                link.Start();
            }
        }
    }

    /// <inheritdoc cref="HeartbeatTable.ListSlowPeers"/>
    public IReadOnlyList<SlowPeer> ListSlowPeers()
    {
        lock (_lock)
        {
            return [.. _table.ListSlowPeers().Select(ToWire)];
        }
    }

    public async Task RunAsync(CancellationToken stopping)
    {
        Task pinging = PingLoopAsync(stopping);
        Task reporting = ReportLoopAsync(stopping);
        await Task.WhenAll(pinging, reporting);
    }

    /// <summary>Pings all peers at every heartbeat interval, and triggers the checks for failed peers.</summary>
    private async Task PingLoopAsync(CancellationToken stopping)
    {
        using var timer = new PeriodicTimer(interval, clock.Time);

        // This timer starts disabled. It is set when a peer's grace period will expire between two pings.
        using ITimer failureTimer = clock.Time.CreateTimer(
            _ => ScheduleFailureReport(),
            state: null,
            dueTime: Timeout.InfiniteTimeSpan,
            period: Timeout.InfiniteTimeSpan
        );

        while (await timer.WaitForNextTickAsync(stopping))
        {
            RecordPingAndSetFailureTimer(failureTimer);
            PingAllPeers();

            // A report after every ping also repeats the failures of OSDs that the monitors have not marked down yet.
            ScheduleFailureReport();
        }
    }

    /// <summary>
    /// Records the time of a ping, and sets the timer if a peer's grace period ends before the next one.
    /// </summary>
    private void RecordPingAndSetFailureTimer(ITimer failureTimer)
    {
        long msUntilFailure;
        lock (_lock)
        {
            _table.RecordPing(clock.MonotonicMs);
            msUntilFailure = _table.GetMsUntilNextFailure(clock.MonotonicMs);
        }

        if (msUntilFailure < interval.TotalMilliseconds)
        {
            // Clients are blocked until the failure is reported, so do not wait for the next ping.
            failureTimer.Change(TimeSpan.FromMilliseconds(msUntilFailure), Timeout.InfiniteTimeSpan);
        }
    }

    private void PingAllPeers()
    {
        var ping = new PingFrame(whoami, maps.Newest.Epoch, CurrentStamp);
        foreach (HeartbeatConnection link in _links.Values)
        {
            link.Send(ping);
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
                failures = _table.GetFailures(clock.MonotonicMs);
            }

            foreach (PeerFailure failure in failures.Where(static failure => failure.IsNew))
            {
                LogFailure(failure);
            }

            await ReportFailuresAsync(failures.Select(ToWire), ReportTimeout, stopping);
        }
    }

    private void LogFailure(PeerFailure failure)
    {
        string where = failure.FailedNetwork is null ? "" : $" on the {GetNetworkName(failure.FailedNetwork)} network";
        string cause = failure.ConnectionRefused ? " (connection refused)" : "";
        logger.PeerFailed(failure.Osd, where, failure.FailedForMs, cause);
    }

    /// <summary>
    /// Sends failure reports or retractions to the monitors, if there are any. A call that fails or times out is logged
    /// and not retried.
    /// </summary>
    private async Task ReportFailuresAsync(
        IEnumerable<OsdFailureRequest.Types.Failure> failures,
        TimeSpan timeout,
        CancellationToken stopping
    )
    {
        OsdMap map = maps.Newest;
        var request = new OsdFailureRequest
        {
            Reporter = whoami.Value,
            ReporterUpFrom = map.GetOsd(whoami)?.UpFrom.Value ?? 0,
            Epoch = map.Epoch.Value,
        };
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
            logger.ReportFailed($"no response within {timeout.TotalSeconds:0} s");
        }
    }

    /// <summary>
    /// Records a peer's reply to a ping. If the peer was reported as failed and has now recovered, the report is
    /// retracted.
    /// </summary>
    internal void OnPingReply(OsdId osd, Epoch upFrom, PeerNetwork network, ulong stamp)
    {
        // The peer echoes the stamp, which is this OSD's clock at the time of the ping.
        long sentMs = (long)(stamp / NanosecondsPerMs);
        long latencyMs = clock.MonotonicMs - sentMs;
        if (latencyMs > Volatile.Read(ref _maxResponseMs))
        {
            Volatile.Write(ref _maxResponseMs, latencyMs);
        }

        bool shouldRetract;
        lock (_lock)
        {
            shouldRetract = _table.RecordReply(osd, sentMs, network, latencyMs);
        }

        if (shouldRetract)
        {
            RetractFailureReport(osd, upFrom);
        }
    }

    /// <summary>Notifies the monitors, in the background, that a peer is alive after all.</summary>
    private void RetractFailureReport(OsdId osd, Epoch upFrom)
    {
        var retraction = new OsdFailureRequest.Types.Failure
        {
            Osd = osd.Value,
            UpFrom = upFrom.Value,
            Kind = FailureKind.StillAlive,
        };

        // The retraction is sent only once, so it has no timeout.
        _ = ReportFailuresAsync([retraction], Timeout.InfiniteTimeSpan, CancellationToken.None);
    }

    internal void OnConnectionRefused(OsdId osd, Epoch upFrom, PeerNetwork network)
    {
        bool isNewFailure;
        lock (_lock)
        {
            isNewFailure = _table.RecordConnectionRefused(osd, upFrom, network);
        }

        if (isNewFailure)
        {
            ScheduleFailureReport();
        }
    }

    private static SlowPeer ToWire(SlowPeerPath path) =>
        new()
        {
            Osd = path.Osd.Value,
            OnClusterNetwork = path.Network == PeerNetwork.Cluster,
            RoundTripMs = (ulong)path.RoundTripMs,
        };

    private static OsdFailureRequest.Types.Failure ToWire(PeerFailure failure) =>
        new()
        {
            Osd = failure.Osd.Value,
            UpFrom = failure.UpFrom.Value,
            Kind = failure.ConnectionRefused ? FailureKind.ProcessGone : FailureKind.NoAnswer,
            FailedForMs = (ulong)Math.Max(0, failure.FailedForMs),
            Network = GetNetworkName(failure.FailedNetwork),
        };

    private static string GetNetworkName(PeerNetwork? network) =>
        network switch
        {
            PeerNetwork.Public => "public",
            PeerNetwork.Cluster => "cluster",
            _ => "",
        };

    private void ScheduleFailureReport() => _wake.Writer.TryWrite(true);

    public void CloseAll()
    {
        foreach (HeartbeatConnection link in _links.Values)
        {
            link.Close();
        }

        _links.Clear();
    }
}
