using System.Threading.Channels;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.InProcess;

/// <summary>
/// Sends the requests of one simulated OSD to the real monitor, in order and without blocking the simulator.
/// </summary>
internal sealed class OsdMonitorSession : IAsyncDisposable
{
    private readonly MonitorSession _session;
    private readonly Channel<Func<Task>> _requests = Channel.CreateUnbounded<Func<Task>>();
    private readonly CancellationTokenSource _stop = new();
    private readonly Dictionary<PgId, PgStat> _pgStats = [];
    private readonly Task _sending;
    private ulong _leaderTerm;

    public OsdMonitorSession(CairnConfig config, EntityIdentity identity)
    {
        _session = new MonitorSession(config, identity, NullLogger.Instance);
        _sending = Task.Run(SendRequestsAsync);
    }

    public void Send<T>(Func<MonitorService.MonitorServiceClient, CallOptions, AsyncUnaryCall<T>> call) =>
        _requests.Writer.TryWrite(() => _session.CallAsync(call, _stop.Token));

    public void Report(ReportStatsRequest report) => _requests.Writer.TryWrite(() => ReportAsync(report));

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await _sending;
        await _session.DisposeAsync();
    }

    private async Task ReportAsync(ReportStatsRequest report)
    {
        foreach (PgStat pg in report.Pgs)
        {
            _pgStats[new PgId(pg.Pool, pg.Seed)] = pg;
        }

        report.LeaderTerm = _leaderTerm;
        ReportStatsReply reply = await _session.CallAsync(
            (monitor, call) => monitor.ReportStatsAsync(report, call),
            _stop.Token
        );
        _leaderTerm = reply.LeaderTerm;
        if (reply.ResendAll)
        {
            await ReportAsync(
                new ReportStatsRequest
                {
                    Osd = report.Osd,
                    Newest = report.Newest,
                    Pgs = { _pgStats.Values },
                }
            );
        }
    }

    private async Task SendRequestsAsync()
    {
        while (true)
        {
            try
            {
                Func<Task> send = await _requests.Reader.ReadAsync(_stop.Token);
                await send();
            }
            catch (Exception) when (_stop.IsCancellationRequested)
            {
                return;
            }
            catch (MonitorException e)
            {
                // The OSD repeats a request that has had no effect, as it does when the simulated network loses one.
                await Console.Error.WriteLineAsync($"a request of a simulated OSD failed: {e.Message}");
            }
        }
    }
}
