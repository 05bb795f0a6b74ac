using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Admin.Connection;

/// <summary>
/// Reports which monitors are missing when a command has to wait for them, and keeps waiting. A user who starts them in
/// time does not have to repeat the command.
/// </summary>
internal sealed class QuorumWaitReporter(MonitorConnection monitors)
{
    private const int MaxRounds = 10;

    // Including the probe timeout, the notice appears within three seconds.
    private static readonly TimeSpan NoticeDelay = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(1);

    private string? _missing;

    /// <summary>Probes each monitor directly. Used when no leader can report on all of them.</summary>
    public Task<QuorumProbeResult> ProbeAsync(CancellationToken cancellationToken) =>
        QuorumProbe.ProbeAsync(
            MonitorAddressCache.For(monitors.Config).GetAddresses(),
            monitors.Identity,
            ProbeTimeout,
            cancellationToken
        );

    /// <summary>Awaits the monitors' response, and prints the notice if it is slow to arrive.</summary>
    public async Task<T> AwaitWithQuorumWarningAsync<T>(Task<T> response)
    {
        using CancellationTokenSource responded = new();
        Task notice = WarnIfNoQuorumAsync(responded.Token);
        try
        {
            T result = await response;
            _missing = null; // Print the notice again if the quorum is lost again.
            return result;
        }
        catch (MonitorException e) when (e.Status == StatusCode.Unavailable && _missing is not null)
        {
            throw new MonitorException(e.Status, _missing, e);
        }
        catch (CairnException e) when (e.Status == CairnStatus.Unreachable && _missing is not null)
        {
            throw new CairnException(e.Status, _missing, e);
        }
        finally
        {
            await responded.CancelAsync();
            await notice;
        }
    }

    /// <summary>
    /// Repeats the probe if this process was busy. While starting on a loaded host, the process can miss its own
    /// deadline even though the monitors are healthy.
    /// </summary>
    private async Task<QuorumProbeResult> ProbeWithRetryAsync(CancellationToken responded)
    {
        for (int round = 1; ; round++)
        {
            TimeSpan before = Environment.CpuUsage.TotalTime;
            QuorumProbeResult probeResult = await ProbeAsync(responded);
            responded.ThrowIfCancellationRequested();
            bool wasBusy = Environment.CpuUsage.TotalTime - before > ProbeTimeout / 8;
            if (
                !wasBusy
                || round == MaxRounds
                || probeResult.Monitors.All(static m => m.IsReachable || m.Problem.Length > 0)
            )
            {
                return probeResult;
            }
        }
    }

    private async Task WarnIfNoQuorumAsync(CancellationToken responded)
    {
        try
        {
            // One probe is not enough: a leader reports a quorum until it notices that the others have failed.
            bool isReported = _missing is not null;
            for (int unanswered = 0; !isReported; )
            {
                // Each probe costs a handshake, which a monitor that is too busy to respond cannot afford every second.
                await Task.Delay(NoticeDelay * (1 + unanswered), monitors.Time, responded);
                QuorumProbeResult probeResult = await ProbeWithRetryAsync(responded);
                // The names are known once any monitor has responded. If it was too slow at first, a second notice
                // corrects the first.
                bool hasNames = probeResult.Monitors.All(static m => m.Name.Length > 0);
                unanswered = hasNames ? 0 : unanswered + 1;
                if (probeResult.GetNoQuorumReason() is { } missing && (_missing is null || hasNames))
                {
                    _missing = missing;
                    isReported = hasNames;
                    monitors.Notify($"{missing}; waiting for the monitors");
                }
            }
        }
        catch (OperationCanceledException)
        {
            // The response arrived.
        }
    }
}
