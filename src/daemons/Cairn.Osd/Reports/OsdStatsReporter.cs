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

/// <summary>
/// Reports the statistics of the OSD and of its PGs to the monitors, at regular intervals and soon after the state of a PG has changed.
/// </summary>
internal sealed class OsdStatsReporter(
    OsdId whoami,
    StatsBoard board,
    ShardSet shards,
    MonitorSession monitors,
    RecentMaps maps,
    OsdClock clock,
    Func<OsdStat> describeOsd,
    Func<TimeSpan> interval,
    Func<ulong, CancellationToken, Task> onOptions,
    ILogger logger)
{
    /// <summary>A report names at most this many clients, because the leading monitor keeps them for each of thousands of OSDs.</summary>
    private const int ClientsNamedMax = 32;

    /// <summary>The states of many PGs change together. So a report waits this long for the others.</summary>
    private static readonly TimeSpan GatherFor = TimeSpan.FromMilliseconds(50);

    private readonly Channel<bool> _wake = Channel.CreateBounded<bool>(
        new BoundedChannelOptions(1) { FullMode = BoundedChannelFullMode.DropWrite });
    private ulong _leaderTerm;
    private bool _resendAll = true;

    /// <summary>How far this OSD's clock was ahead of the monitor's at the last report.</summary>
    private long _clockAheadMs;

    public void ReportSoon() => _wake.Writer.TryWrite(true);

    /// <summary>Tells the monitors which map this OSD has, before it follows theirs.</summary>
    /// <returns>Why it must not follow them: these monitors have lost maps that OSDs know of. Empty: it may.</returns>
    /// <exception cref="MonitorException">The monitors have no leader.</exception>
    public async Task<string> ReportMapAsync(OsdMap? newest, CancellationToken stopping)
    {
        var request = new ReportStatsRequest { Osd = new OsdStat { Osd = whoami.Value }, Newest = newest.ToWire(), Starts = true };
        return (await monitors.CallAsync((client, options) => client.ReportStatsAsync(request, options), stopping)).PastLost;
    }

    public async Task RunAsync(CancellationToken stopping)
    {
        while (!stopping.IsCancellationRequested)
        {
            using (var timeout = new TimeoutSource(interval(), clock.Time, stopping))
            {
                try
                {
                    await _wake.Reader.ReadAsync(timeout.Token);
                    await Task.Delay(GatherFor, clock.Time, stopping);
                }
                catch (OperationCanceledException) when (!stopping.IsCancellationRequested)
                {
                    // The interval is over.
                }
            }

            await ReportAsync(stopping);
        }
    }

    private async Task ReportAsync(CancellationToken stopping)
    {
        OsdMap map = maps.Newest;
        IReadOnlyList<PgStats> stats = board.Take(_resendAll);
        var request = new ReportStatsRequest { Osd = describeOsd(), LeaderTerm = _leaderTerm, Newest = map.ToWire() };
        request.Osd.ClockAheadMs = _clockAheadMs;
        request.Load.AddRange(LoadSums.Busiest(shards.All.SelectMany(static s => s.Answers.Clients.Rates), ClientsNamedMax));
        request.Pgs.AddRange(stats
            .Where(s => map.Pools.ContainsKey(s.Pg.Pool))
            .Select(s => s.ToWire(map.Pools[s.Pg.Pool].Size)));
        try
        {
            long askedMs = clock.Now.UnixMs;
            ReportStatsReply reply = await monitors.CallAsync((client, options) => client.ReportStatsAsync(request, options), stopping);
            _clockAheadMs = reply.UnixMs == 0 ? 0 : -ClockOffset.AheadMs(askedMs, reply.UnixMs, clock.Now.UnixMs);
            _leaderTerm = reply.LeaderTerm;
            await onOptions(reply.Config, stopping);
            _resendAll = reply.ResendAll;
            if (reply.ResendAll)
            {
                ReportSoon();
            }
        }
        catch (MonitorException e)
        {
            board.PutBack(stats);
            logger.ReportFailed(e.Message);
        }
    }
}
