using System.Threading.Channels;
using Cairn.Hosting;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Osd.Maps;
using Cairn.Osd.Shards;
using Cairn.Pg;
using Cairn.Pg.Info;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Reports;

/// <summary>Reports OSD and PG statistics to the monitors, periodically and shortly after a PG changes state.</summary>
/// <param name="onConfigDigest">Receives the digest of the central configuration from each reply.</param>
internal sealed class OsdStatsReporter(
    OsdId whoami,
    PgStatsTable pgStats,
    ShardSet shards,
    MonitorSession monitors,
    SharedMapCache maps,
    OsdClock clock,
    Func<OsdStat> describeOsd,
    Func<TimeSpan> interval,
    Func<ulong, CancellationToken, Task> onConfigDigest,
    ILogger logger
)
{
    /// <summary>
    /// The maximum number of clients in a report. The leader keeps this list for each of thousands of OSDs.
    /// </summary>
    private const int MaxReportedClients = 32;

    /// <summary>How long a report is delayed for batching, since many PGs change state together.</summary>
    private static readonly TimeSpan BatchDelay = TimeSpan.FromMilliseconds(50);

    private readonly Channel<bool> _wake = Channel.CreateBounded<bool>(
        new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite }
    );
    private ulong _leaderTerm;
    private bool _mustReportAllPgs = true;

    /// <summary>How far this OSD's clock was ahead of the monitor's at the last report.</summary>
    private long _clockAheadMs;

    public void ScheduleReport() => _wake.Writer.TryWrite(true);

    /// <summary>Reports this OSD's map to the monitors before it starts following theirs.</summary>
    /// <returns>
    /// The reason not to follow the monitors (they have lost maps that OSDs have seen), or an empty string if it is
    /// safe.
    /// </returns>
    /// <exception cref="MonitorException">The monitors have no leader.</exception>
    public async Task<string> VerifyMapHistoryAsync(OsdMap? newest, CancellationToken stopping)
    {
        var request = new ReportStatsRequest
        {
            Osd = new OsdStat { Osd = whoami.Value },
            Newest = newest.ToWire(),
            IsStarting = true,
        };
        ReportStatsReply reply = await SendAsync(request, stopping);
        return reply.HistoryLoss;
    }

    public async Task RunAsync(CancellationToken stopping)
    {
        while (!stopping.IsCancellationRequested)
        {
            await WaitForNextReportAsync(stopping);
            await ReportAsync(stopping);
        }
    }

    /// <summary>
    /// Waits until shortly after a report has been scheduled, or until the report interval has elapsed.
    /// </summary>
    private async Task WaitForNextReportAsync(CancellationToken stopping)
    {
        using var timeout = new TimeoutSource(interval(), clock.Time, stopping);
        try
        {
            await _wake.Reader.ReadAsync(timeout.Token);
            await Task.Delay(BatchDelay, clock.Time, stopping);
        }
        catch (OperationCanceledException) when (!stopping.IsCancellationRequested)
        {
            // The report interval has elapsed.
        }
    }

    /// <summary>
    /// Sends one report and applies the reply. It contains the PGs that have changed, or all of them if the monitors
    /// have asked for that.
    /// </summary>
    private async Task ReportAsync(CancellationToken stopping)
    {
        OsdMap map = maps.Newest;
        IReadOnlyList<PgStats> stats = pgStats.CollectForReport(all: _mustReportAllPgs);
        ReportStatsRequest request = CreateReport(map, stats);
        try
        {
            long sentMs = clock.Now.UnixMs;
            ReportStatsReply reply = await SendAsync(request, stopping);
            _clockAheadMs = EstimateClockAheadMs(sentMs, reply.UnixMs);
            _leaderTerm = reply.LeaderTerm;

            await onConfigDigest(reply.ConfigDigest, stopping);

            // If the monitors ask for all PGs, the next report follows without waiting for the interval.
            _mustReportAllPgs = reply.ResendAll;
            if (reply.ResendAll)
            {
                ScheduleReport();
            }
        }
        catch (MonitorException e)
        {
            // The next report must include these PGs again.
            pgStats.MarkUnreported(stats);
            logger.ReportFailed(e.Message);
        }
    }

    /// <summary>
    /// Builds a report of the OSD, its busiest clients, and those of the PGs whose pool still exists.
    /// </summary>
    private ReportStatsRequest CreateReport(OsdMap map, IReadOnlyList<PgStats> stats)
    {
        var request = new ReportStatsRequest
        {
            Osd = describeOsd(),
            LeaderTerm = _leaderTerm,
            Newest = map.ToWire(),
        };
        request.Osd.ClockAheadMs = _clockAheadMs;

        IEnumerable<ClientLoad> loads = shards.All.SelectMany(static shard => shard.OpCounters.Clients.Rates);
        request.Load.AddRange(ClientLoadAggregator.GetTopClients(loads, MaxReportedClients));

        foreach (PgStats pg in stats)
        {
            if (map.Pools.TryGetValue(pg.Pg.Pool, out Pool? pool))
            {
                request.Pgs.Add(pg.ToWire(pool.Size));
            }
        }

        return request;
    }

    /// <summary>
    /// Estimates how far this OSD's clock is ahead, or returns 0 if the reply did not include a time.
    /// </summary>
    private long EstimateClockAheadMs(long sentUnixMs, long monitorUnixMs)
    {
        if (monitorUnixMs == 0)
        {
            return 0;
        }

        return -ClockOffsetEstimator.EstimateMs(sentUnixMs, monitorUnixMs, clock.Now.UnixMs);
    }

    private Task<ReportStatsReply> SendAsync(ReportStatsRequest request, CancellationToken stopping) =>
        monitors.CallAsync((client, options) => client.ReportStatsAsync(request, options), stopping);
}
