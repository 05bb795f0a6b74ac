using System.Runtime.CompilerServices;
using Cairn.Admin.Pgs;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Admin.Status;

/// <summary>Reports the state and the history of the cluster as a whole.</summary>
public sealed class ClusterAdmin
{
    private const uint EventsReplayedAfterReconnect = 100;
    private const double MinQuerySeconds = 5;
    private const double MaxQuerySeconds = TimeSpan.SecondsPerDay;

    private static readonly TimeSpan WaitInterval = TimeSpan.FromMilliseconds(200);
    private static readonly TimeSpan LogPollInterval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan ReconnectDelay = TimeSpan.FromMilliseconds(500);

    private readonly MonitorConnection _monitors;

    internal ClusterAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Gets an overview of the cluster.</summary>
    public async Task<ClusterStatus> GetStatusAsync(CancellationToken cancellationToken = default)
    {
        StatusReply reply = await _monitors.GetStatusAsync(cancellationToken);
        return ClusterStatus.From(reply);
    }

    /// <summary>Gets the failed health checks.</summary>
    /// <param name="detail">Whether to include a line for every affected OSD and PG.</param>
    public async Task<ClusterHealth> GetHealthAsync(bool detail = false, CancellationToken cancellationToken = default)
    {
        HealthRequest request = new() { Detail = detail, CertificateExpiryUnixMs = _monitors.Identity.ExpiresUnixMs };
        HealthReport report = await _monitors.CallAsync((m, call) => m.HealthAsync(request, call), cancellationToken);
        return ClusterHealth.From(report);
    }

    /// <summary>
    /// Adds an s3, backup or scrub command to the cluster log. The client must be allowed to make the change.
    /// </summary>
    /// <param name="commandLine">The equivalent command, such as "s3 user rm bob".</param>
    public Task AuditAsync(string commandLine, CancellationToken cancellationToken = default) =>
        _monitors.ApplyAsync(new() { AuditRecord = new() { CommandLine = commandLine } }, cancellationToken);

    /// <summary>Mutes a health check, so that it does not affect the cluster's health status.</summary>
    /// <param name="duration">Zero means no time limit.</param>
    /// <param name="sticky">Whether the check stays muted even if it gets worse, or clears and recurs.</param>
    public Task<CommandOutcome> MuteAsync(
        string code,
        TimeSpan duration = default,
        bool sticky = false,
        CancellationToken cancellationToken = default
    )
    {
        HealthMute change = new()
        {
            Code = code,
            DurationMs = (ulong)duration.TotalMilliseconds,
            Sticky = sticky,
        };
        return _monitors.ApplyAsync(new() { HealthMute = change }, cancellationToken);
    }

    /// <summary>Unmutes a health check.</summary>
    public Task<CommandOutcome> UnmuteAsync(string code, CancellationToken cancellationToken = default) =>
        _monitors.ApplyAsync(new() { HealthUnmute = new() { Code = code } }, cancellationToken);

    /// <summary>Gets the space usage of the cluster and its pools.</summary>
    public async Task<SpaceUsage> GetSpaceUsageAsync(CancellationToken cancellationToken = default)
    {
        DfReply reply = await _monitors.GetDfAsync(cancellationToken);
        IEnumerable<PoolUsage> pools = reply.Pools.Select(static p => new PoolUsage(
            p.Id,
            p.Name,
            p.Pgs,
            p.Objects,
            p.Bytes,
            p.SnapshotBytes,
            p.MetadataBytes,
            p.UsedBytes,
            p.AvailableBytes
        )
        {
            StripeBytes = p.StripeBytes,
        });
        return new SpaceUsage(reply.CapacityBytes, reply.UsedBytes, reply.AvailableBytes, [.. pools]);
    }

    /// <summary>Gets the busiest pools, clients and OSDs.</summary>
    /// <param name="rows">The maximum number of clients and of OSDs, from 1 to 1000.</param>
    public async Task<ClusterLoad> GetLoadAsync(int rows = 10, CancellationToken cancellationToken = default)
    {
        LoadRequest request = new() { Rows = (uint)rows };
        LoadReply reply = await _monitors.CallAsync((m, call) => m.LoadAsync(request, call), cancellationToken);
        return ClusterLoad.From(reply);
    }

    /// <summary>Gets the release of each daemon.</summary>
    public async Task<ClusterVersions> GetVersionsAsync(CancellationToken cancellationToken = default)
    {
        VersionsReply reply = await _monitors.CallAsync(
            static (m, call) => m.VersionsAsync(new(), call),
            cancellationToken
        );
        return new ClusterVersions(
            [.. reply.Daemons.Select(static d => new DaemonVersion(d.Name, d.Version, d.FeatureLevel))],
            reply.FeatureLevel,
            reply.OsdFeatureLevel,
            [.. reply.Waiting]
        )
        {
            Services =
            [
                .. reply.Services.Select(static s => new ServiceVersion(s.Id, s.Kind.GetName(), s.Host, s.Version)),
            ],
        };
    }

    /// <summary>Lists the registered services, by kind and host.</summary>
    public async Task<IReadOnlyList<ServiceInfo>> ListServicesAsync(CancellationToken cancellationToken = default)
    {
        ListServicesReply reply = await _monitors.CallAsync(
            static (m, call) => m.ListServicesAsync(new(), call),
            cancellationToken
        );
        return [.. reply.Services.Select(ServiceInfo.From)];
    }

    /// <summary>Removes the registrations of services. A service that is still running registers again.</summary>
    /// <param name="ids">The instances, or none for all that are down.</param>
    public Task<CommandOutcome> RemoveServicesAsync(
        IEnumerable<string> ids,
        CancellationToken cancellationToken = default
    ) => _monitors.ApplyAsync(new() { ServiceRemove = new() { Ids = { ids } } }, cancellationToken);

    /// <summary>Reads the cluster log, oldest record first.</summary>
    /// <param name="follow">
    /// Whether to return new records as they arrive, until canceled, even if the monitors restart.
    /// </param>
    public async IAsyncEnumerable<LogRecord> ReadLogAsync(
        LogFilter filter,
        bool follow = false,
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        RecordFilter request = ToRequest(filter);
        TimeSpan pollInterval = follow ? LogPollInterval : TimeSpan.Zero;
        do
        {
            List<ClusterRecord> records = await ReadRecordsAsync(request, toleratesOutage: follow, cancellationToken);
            foreach (ClusterRecord record in records)
            {
                // The next request continues after this record, without a limit on the number of records.
                request.After = record.Number;
                request.Last = 0;
                yield return LogRecord.From(record);
            }

            await Task.Delay(pollInterval, _monitors.Time, cancellationToken);
        } while (follow);
    }

    /// <param name="toleratesOutage">Whether unreachable monitors yield no records instead of an exception.</param>
    private async Task<List<ClusterRecord>> ReadRecordsAsync(
        RecordFilter request,
        bool toleratesOutage,
        CancellationToken cancellationToken
    )
    {
        try
        {
            return await _monitors.ReadStreamAsync((m, call) => m.ReadLog(request, call), cancellationToken);
        }
        catch (AdminException e) when (toleratesOutage && e.Reason == ErrorCode.MonitorUnreachable)
        {
            _monitors.Notify("lost the connection to the monitors; reconnecting");
            return [];
        }
    }

    private static RecordFilter ToRequest(LogFilter filter) =>
        new()
        {
            SinceUnixMs = filter.Since?.ToUnixTimeMilliseconds() ?? 0,
            UntilUnixMs = filter.Until?.ToUnixTimeMilliseconds() ?? 0,
            Sender = filter.Entity,
            Kind = (RecordKind)filter.Type,
            Text = filter.Text,
            Last = filter.Last,
        };

    /// <summary>
    /// Reports each cluster event once, until canceled. Fails over to another monitor if the connection is lost.
    /// </summary>
    /// <param name="recent">The number of past events to report first.</param>
    public async Task WatchAsync(
        Action<EventInfo> onEvent,
        uint recent = 10,
        CancellationToken cancellationToken = default
    )
    {
        EventDeduplicator shown = new();
        uint replayCount = recent;
        while (true)
        {
            shown.StartNewStream();
            try
            {
                await WatchOneMonitorAsync(onEvent, replayCount, shown, cancellationToken);
            }
            catch (Exception e) when (IsConnectionLost(e))
            {
                cancellationToken.ThrowIfCancellationRequested();
                _monitors.Notify("lost the connection to the monitor; trying another monitor");
            }
            catch (RpcException e)
            {
                throw AdminException.From(e);
            }

            await Task.Delay(ReconnectDelay, _monitors.Time, cancellationToken);

            // Any events that were missed while there was no connection are among those that are replayed.
            replayCount = EventsReplayedAfterReconnect;
        }
    }

    /// <summary>Lists the crash reports, oldest first.</summary>
    public async Task<IReadOnlyList<CrashInfo>> ListCrashesAsync(CancellationToken cancellationToken = default)
    {
        List<CrashReport> reports = await _monitors.ReadStreamAsync(
            static (m, call) => m.ReadCrashes(new(), call),
            cancellationToken
        );
        return [.. reports.Select(ToCrashInfo)];
    }

    /// <summary>Archives crash reports, so that they no longer raise a health warning.</summary>
    /// <param name="ids">The reports, or none for all of them.</param>
    public Task<CommandOutcome> ArchiveCrashesAsync(
        IEnumerable<string> ids,
        CancellationToken cancellationToken = default
    ) => _monitors.ApplyAsync(new() { CrashArchive = new() { Ids = { ids } } }, cancellationToken);

    /// <summary>Waits until all PGs are active+clean, with no undersized or remapped PGs.</summary>
    /// <returns>The time waited.</returns>
    /// <exception cref="AdminException">The wait timed out. The message gives the reason.</exception>
    public Task<TimeSpan> WaitUntilCleanAsync(TimeSpan timeout, CancellationToken cancellationToken = default) =>
        WaitAsync(GetUncleanReasonAsync, timeout, cancellationToken);

    /// <summary>
    /// Waits until the cluster's health is <see cref="HealthStatus.Ok"/> and all PGs have reported their state.
    /// </summary>
    /// <inheritdoc cref="WaitUntilCleanAsync"/>
    public Task<TimeSpan> WaitUntilHealthyAsync(TimeSpan timeout, CancellationToken cancellationToken = default) =>
        WaitAsync(GetUnhealthyReasonAsync, timeout, cancellationToken);

    /// <summary>
    /// Waits until the monitors use the highest feature level that all of them support. The leader enables it a moment
    /// after the last monitor has been upgraded. There is nothing to wait for while a monitor is unreachable.
    /// </summary>
    /// <inheritdoc cref="WaitUntilCleanAsync"/>
    public Task<TimeSpan> WaitForFeatureLevelAsync(TimeSpan timeout, CancellationToken cancellationToken = default) =>
        WaitAsync(GetFeatureLevelLagAsync, timeout, cancellationToken);

    /// <summary>Waits until an OSD is in the given states. A null state is ignored.</summary>
    /// <inheritdoc cref="WaitUntilCleanAsync"/>
    public Task<TimeSpan> WaitForOsdAsync(
        int osd,
        bool? isUp,
        bool? isIn,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    ) => WaitAsync(token => GetOsdStateMismatchAsync(osd, isUp, isIn, token), timeout, cancellationToken);

    private static bool IsConnectionLost(Exception exception) =>
        exception switch
        {
            AdminException admin => admin.Reason == ErrorCode.MonitorUnreachable,
            RpcException rpc => rpc.StatusCode is StatusCode.Unavailable or StatusCode.Internal or StatusCode.Cancelled,
            _ => false,
        };

    private static EventInfo ToEventInfo(ClusterEvent clusterEvent) =>
        new(
            clusterEvent.UnixMs,
            $"{clusterEvent.Kind}",
            ClusterHealth.ToStatus(clusterEvent.Severity),
            clusterEvent.Message,
            clusterEvent.Epoch,
            clusterEvent.Osd < 0 ? null : clusterEvent.Osd,
            clusterEvent.Code
        );

    private static CrashInfo ToCrashInfo(CrashReport report) =>
        new(
            report.Id,
            report.Daemon,
            report.UnixMs,
            report.Version,
            report.CrashCount,
            report.Archived,
            report.Reason,
            report.Stack,
            [.. report.Log]
        )
        {
            Program = report.Program,
            Host = report.Host,
        };

    /// <summary>
    /// Reports the events of one monitor's stream that have not been shown yet, until the stream ends.
    /// </summary>
    private async Task WatchOneMonitorAsync(
        Action<EventInfo> onEvent,
        uint replayCount,
        EventDeduplicator shown,
        CancellationToken cancellationToken
    )
    {
        (_, AsyncServerStreamingCall<ClusterEvent> opened) = await _monitors.OpenStreamAsync(
            (m, call) => m.Watch(new() { ReplayCount = replayCount }, call),
            cancellationToken
        );
        using AsyncServerStreamingCall<ClusterEvent> stream = opened;
        await foreach (ClusterEvent clusterEvent in stream.ResponseStream.ReadAllAsync(cancellationToken))
        {
            if (shown.TryAdd(clusterEvent))
            {
                onEvent(ToEventInfo(clusterEvent));
            }
        }
    }

    /// <returns>Null if all PGs are clean.</returns>
    private async Task<string?> GetUncleanReasonAsync(CancellationToken cancellationToken)
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        List<PgStat> stats = await _monitors.GetPgStatsAsync(new(), cancellationToken);
        return CleanStateChecker.GetUncleanReason(map, stats);
    }

    /// <summary>Describes what keeps the cluster from being healthy.</summary>
    /// <returns>Null if the cluster is healthy, and all PGs have reported their state.</returns>
    private async Task<string?> GetUnhealthyReasonAsync(CancellationToken cancellationToken)
    {
        StatusReply status = await _monitors.CallAsync(
            static (m, call) => m.StatusAsync(new(), call),
            cancellationToken
        );

        // A newly elected leader does not warn about unknown PGs for a while, so they are counted here.
        long unreported = CountUnknownPgs(status);
        if (status.Health.Status != HealthSeverity.HealthOk)
        {
            IEnumerable<string> problems = status
                .Health.Checks.Where(static c => !c.Muted)
                .Select(static c => c.Summary);
            return string.Join("; ", problems);
        }

        if (unreported > 0)
        {
            return $"{unreported} PG(s) have not reported their state yet";
        }

        return null;
    }

    private static long CountUnknownPgs(StatusReply status) =>
        status.PgStates.Where(static s => PgStateNames.Parse(s.State).HasFlag(PgStates.Unknown)).Sum(static s => s.Pgs);

    /// <returns>Null unless all monitors support a higher feature level than they use.</returns>
    private async Task<string?> GetFeatureLevelLagAsync(CancellationToken cancellationToken)
    {
        ClusterVersions versions = await GetVersionsAsync(cancellationToken);
        uint supported = versions
            .Daemons.Where(static d => EntityName.Parse(d.Name).Type == EntityType.Monitor)
            .Min(static d => d.FeatureLevel);
        if (versions.FeatureLevel >= supported)
        {
            return null;
        }

        return $"the monitors use feature level {versions.FeatureLevel} of {supported}";
    }

    /// <summary>Compares an OSD with the requested states. A state that is null matches anything.</summary>
    /// <returns>A description of the OSD's states, or null if they are the requested ones.</returns>
    private async Task<string?> GetOsdStateMismatchAsync(
        int osd,
        bool? isUp,
        bool? isIn,
        CancellationToken cancellationToken
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        OsdState? state = map.GetOsd(new OsdId(osd));
        if (state is null)
        {
            throw new AdminException(ErrorCode.OsdNotFound, $"osd.{osd} does not exist");
        }

        bool upMatches = isUp is null || isUp == state.Up;
        bool inMatches = isIn is null || isIn == state.In;
        if (upMatches && inMatches)
        {
            return null;
        }

        string upOrDown = state.Up ? "up" : "down";
        string inOrOut = state.In ? "in" : "out";
        return $"osd.{osd} is {upOrDown} and {inOrOut}";
    }

    /// <summary>Polls until a state is reached, and returns the time waited.</summary>
    /// <param name="getBlocker">Returns the reason to keep waiting, or null when the state is reached.</param>
    private async Task<TimeSpan> WaitAsync(
        Func<CancellationToken, Task<string?>> getBlocker,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        long started = _monitors.Time.GetTimestamp();
        while (true)
        {
            TimeSpan remaining = timeout - _monitors.Time.GetElapsedTime(started);
            string? blocker = await QueryBlockerAsync(getBlocker, remaining, cancellationToken);
            if (blocker is null)
            {
                return _monitors.Time.GetElapsedTime(started);
            }

            if (_monitors.Time.GetElapsedTime(started) > timeout)
            {
                throw new AdminException(
                    ErrorCode.TimedOut,
                    $"timed out after {UnitFormatter.FormatDuration(timeout)}: {blocker}"
                );
            }

            await Task.Delay(WaitInterval, _monitors.Time, cancellationToken);
        }
    }

    /// <summary>
    /// Runs one query of a wait with a time limit, because a query to unreachable monitors would outlast a short
    /// timeout. Monitors that do not respond are a reason to keep waiting.
    /// </summary>
    /// <returns>The reason to keep waiting, or null if the state has been reached.</returns>
    private async Task<string?> QueryBlockerAsync(
        Func<CancellationToken, Task<string?>> getBlocker,
        TimeSpan remaining,
        CancellationToken cancellationToken
    )
    {
        // The last query of a wait still gets enough time to be answered.
        double seconds = Math.Clamp(remaining.TotalSeconds, MinQuerySeconds, MaxQuerySeconds);
        using CancellationTokenSource timeLimit = new(TimeSpan.FromSeconds(seconds), _monitors.Time);
        using var timeLimitOrCaller = CancellationTokenSource.CreateLinkedTokenSource(
            timeLimit.Token,
            cancellationToken
        );
        try
        {
            return await getBlocker(timeLimitOrCaller.Token);
        }
        catch (Exception e) when (!cancellationToken.IsCancellationRequested && IsUnanswered(e, timeLimit))
        {
            return "the monitors are not responding";
        }
    }

    private static bool IsUnanswered(Exception error, CancellationTokenSource timeLimit) =>
        timeLimit.IsCancellationRequested || error is AdminException { Reason: ErrorCode.MonitorUnreachable };
}
