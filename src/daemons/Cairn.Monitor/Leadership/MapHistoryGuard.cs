using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.History;
using Cairn.Messaging.ControlPlane;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Wire;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Verifies that the leader's map history matches the cluster's, because its disk may have been restored from an older
/// backup. OSDs include their newest map in their reports. The leader also queries some of them before its first change
/// after startup.
/// </summary>
internal sealed class MapHistoryGuard(
    RaftNode node,
    StateFeed feed,
    EntityIdentity identity,
    MonitorSettingsProvider settings,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>The number of OSDs to query, enough that one of them has the newest map.</summary>
    private const int MaxQueriedOsds = 7;

    /// <summary>
    /// How long to wait for OSDs that started together with this monitor and may not be listening yet. The wait is
    /// bounded because they may be dead.
    /// </summary>
    private static readonly TimeSpan QueryTimeout = TimeSpan.FromSeconds(3);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(50);

    private readonly Lock _gate = new();
    private readonly HistoryLossDetector _detector = new();
    private readonly LogThrottle _logThrottle = new();
    private Task? _initialQuery;

    private long NowMs => (long)time.GetElapsedTime(0).TotalMilliseconds;

    /// <summary>The history that OSDs have and the monitors have lost, or null if there is none.</summary>
    public LostHistory? LostHistory
    {
        get
        {
            lock (_gate)
            {
                OsdMap? map = feed.State.Map;
                if (map is null)
                {
                    return null;
                }

                return _detector.Evaluate(map, settings.Current.Liveness.ReporterSubtreeType, NowMs);
            }
        }
    }

    /// <inheritdoc cref="HistoryLossDetector.LatestConfirmedMap"/>
    public MapVersion? LatestConfirmedMap
    {
        get
        {
            lock (_gate)
            {
                return _detector.LatestConfirmedMap;
            }
        }
    }

    /// <inheritdoc cref="HistoryLossDetector.IsConfirmedByMajority"/>
    public bool IsConfirmedByMajority
    {
        get
        {
            lock (_gate)
            {
                OsdMap? map = feed.State.Map;
                return map is not null && _detector.IsConfirmedByMajority(map);
            }
        }
    }

    /// <summary>Records which map an OSD has.</summary>
    /// <exception cref="NotRaftLeaderException">
    /// This monitor cannot confirm its leadership, so it cannot determine whether the map is unknown.
    /// </exception>
    public async ValueTask RecordOsdMapAsync(OsdId osd, MapVersion? newest, CancellationToken cancellationToken)
    {
        if (newest is null)
        {
            return; // The request does not identify the OSD's map.
        }

        MapVersion reported = newest.Value;
        if (HistoryLossDetector.IsUnknownMap(feed.State, reported))
        {
            // The map may be committed but not yet applied here, or another monitor may have become the leader.
            await node.ConfirmLeadershipAsync(cancellationToken);
        }

        lock (_gate)
        {
            _detector.RecordReport(feed.State, osd, reported, NowMs);
        }
    }

    /// <summary>
    /// Returns the reason why the leader must not make changes, or null if it can. Changes are refused if the OSDs
    /// confirm that they have maps which the monitors have lost.
    /// </summary>
    public async ValueTask<string?> GetRefusalReasonAsync(CancellationToken cancellationToken)
    {
        // The first call after startup queries the OSDs for their maps. Every call waits for that one query.
        Task initialQuery;
        lock (_gate)
        {
            _initialQuery ??= QueryOsdsAsync();
            initialQuery = _initialQuery;
        }

        await initialQuery.WaitAsync(cancellationToken);

        LostHistory? lost = LostHistory;
        if (lost is null || !lost.IsConfirmed)
        {
            return null;
        }

        if (_logThrottle.ShouldLog(time))
        {
            MonitorLog.MapHistoryLost(logger, lost.RefusalReason);
        }

        return lost.RefusalReason;
    }

    /// <inheritdoc cref="LostHistory.IsDiscardedBy"/>
    public bool IsHistoryLossAcceptedBy(Change change) => LostHistory?.IsDiscardedBy(change) == true;

    /// <summary>
    /// Queries OSDs for their newest map. Completes when at least half of them have replied or reported, or on timeout.
    /// </summary>
    private async Task QueryOsdsAsync()
    {
        OsdId[] queried = ChooseOsdsToQuery();
        using CancellationTokenSource deadline = new(QueryTimeout, time);
        List<Task> queries = [];
        foreach (OsdId osd in queried)
        {
            HostPort address = HostPort.Parse(feed.State.Map!.GetOsd(osd)!.AdminAddress);
            queries.Add(QueryNewestMapAsync(osd, address, deadline.Token));
        }

        while (CountReportingOsds(queried) * 2 < queried.Length && !deadline.IsCancellationRequested)
        {
            await WaitBeforeRetryAsync(deadline.Token);
        }

        // The remaining queries are canceled, because they would otherwise retry until the deadline.
        await deadline.CancelAsync();
        await Task.WhenAll(queries);
    }

    /// <summary>Chooses at most <see cref="MaxQueriedOsds"/> of the OSDs that are up, evenly spaced by ID.</summary>
    private OsdId[] ChooseOsdsToQuery()
    {
        OsdMap? map = feed.State.Map;
        if (map is null)
        {
            return [];
        }

        OsdId[] up = [.. Enumerable.Range(0, map.Osds.Length).Select(static i => new OsdId(i)).Where(map.IsUp)];
        int stride = (up.Length + MaxQueriedOsds - 1) / MaxQueriedOsds;
        return [.. up.Where((_, i) => i % stride == 0)];
    }

    /// <summary>Waits for the retry delay. At the deadline, the wait ends early without an exception.</summary>
    private Task WaitBeforeRetryAsync(CancellationToken deadline) =>
        Task.WhenAny(Task.Delay(RetryDelay, time, deadline));

    private int CountReportingOsds(OsdId[] osds)
    {
        lock (_gate)
        {
            return osds.Count(_detector.HasReportFrom);
        }
    }

    /// <summary>Queries one OSD and records its newest map, retrying until the deadline.</summary>
    private async Task QueryNewestMapAsync(OsdId osd, HostPort address, CancellationToken deadline)
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(address, identity, EntityType.Osd);
        var client = new OsdAdmin.OsdAdminClient(channel);
        while (!deadline.IsCancellationRequested)
        {
            try
            {
                GetNewestMapReply reply = await client.GetNewestMapAsync(
                    new GetNewestMapRequest { IdOnly = true },
                    cancellationToken: deadline
                );
                MapVersion newest = new(new Epoch(reply.Epoch), reply.Digest);
                await RecordOsdMapAsync(osd, newest, deadline);
                return;
            }
            catch (Exception e) when (e is RpcException or NotRaftLeaderException or OperationCanceledException)
            {
                // The OSD is not running, or is not listening yet.
                await WaitBeforeRetryAsync(deadline);
            }
        }
    }
}
