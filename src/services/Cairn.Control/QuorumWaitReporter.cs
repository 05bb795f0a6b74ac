using Cairn.Client;
using Cairn.Hosting;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Grpc.Core;

namespace Cairn.Control;

/// <summary>
/// Reports which monitors are missing when a command has to wait for them, and keeps waiting. A user who starts them in
/// time does not have to repeat the command.
/// </summary>
internal sealed class QuorumWaitReporter(MonitorConnection monitors)
{
    private const int MaxProbeAttempts = 10;

    // Including the probe timeout, the notice appears within three seconds.
    private static readonly TimeSpan NoticeDelay = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(1);

    /// <summary>The CPU time during one probe above which this process counts as busy.</summary>
    private static readonly TimeSpan BusyCpuTime = ProbeTimeout / 8;

    /// <summary>The reason in the latest notice, or null if the monitors have responded since then.</summary>
    private string? _reportedReason;

    /// <summary>The remedies for <see cref="_reportedReason"/>.</summary>
    private Remedy[] _remedies = [];

    /// <summary>Probes each monitor directly, for when no leader can report on all of them.</summary>
    public Task<QuorumProbeResult> ProbeAsync(CancellationToken cancellationToken) =>
        QuorumProbe.ProbeAsync(
            MonitorAddressCache.For(monitors.Config).GetAddresses(),
            monitors.Identity,
            ProbeTimeout,
            cancellationToken
        );

    /// <summary>
    /// Awaits the monitors' response, while a concurrent task notifies the user if they have no quorum. If the call
    /// then fails because they are unreachable, the reason from that notice becomes the error message.
    /// </summary>
    public async Task<T> AwaitWithQuorumWarningAsync<T>(Task<T> response)
    {
        using CancellationTokenSource responded = new();

        // If this task prints a notice, it stores the reason in _reportedReason, which the catch filter reads.
        Task notice = WarnIfNoQuorumAsync(responded.Token);
        try
        {
            T result = await response;

            // The notice is printed again if the quorum is lost again.
            _reportedReason = null;
            return result;
        }
        catch (Exception e) when (IsUnreachable(e) && _reportedReason is not null)
        {
            throw new AdminException(ErrorCode.MonitorUnreachable, _reportedReason, e) { Remedies = _remedies };
        }
        finally
        {
            await responded.CancelAsync();
            await notice;
        }
    }

    private static bool IsUnreachable(Exception error) =>
        error
            is MonitorException { Status: StatusCode.Unavailable }
                or CairnException { Status: CairnStatus.Unreachable };

    /// <summary>
    /// Repeats the probe if this process was busy. While starting on a loaded host, the process can miss its own
    /// deadline even though the monitors are healthy.
    /// </summary>
    private async Task<QuorumProbeResult> ProbeWithRetryAsync(CancellationToken responded)
    {
        for (int attempt = 1; ; attempt++)
        {
            TimeSpan cpuTimeBefore = Environment.CpuUsage.TotalTime;
            QuorumProbeResult probeResult = await ProbeAsync(responded);
            responded.ThrowIfCancellationRequested();

            bool wasBusy = Environment.CpuUsage.TotalTime - cpuTimeBefore > BusyCpuTime;
            bool isConclusive = probeResult.Monitors.All(static m => m.IsReachable || m.Problem.Length > 0);
            if (!wasBusy || isConclusive || attempt == MaxProbeAttempts)
            {
                return probeResult;
            }
        }
    }

    /// <summary>
    /// Probes the monitors until the response arrives, and notifies the user if they have no quorum. It stops early
    /// once a notice has given the names of the missing monitors.
    /// </summary>
    /// <param name="responded">Canceled when the response has arrived.</param>
    private async Task WarnIfNoQuorumAsync(CancellationToken responded)
    {
        try
        {
            if (_reportedReason is not null)
            {
                // The user has already been notified during an earlier call.
                return;
            }

            // One probe is not enough: a leader reports a quorum until it notices that the others have failed.
            int unansweredProbes = 0;
            while (true)
            {
                // The delay grows while no monitor responds, because each probe costs a busy monitor a TLS handshake.
                await Task.Delay(NoticeDelay * (1 + unansweredProbes), monitors.Time, responded);
                QuorumProbeResult probeResult = await ProbeWithRetryAsync(responded);

                // Any monitor's response includes the names of all, so this flag also shows that the probe was
                // answered.
                bool areNamesKnown = probeResult.Monitors.All(static m => m.Name.Length > 0);
                unansweredProbes = areNamesKnown ? 0 : unansweredProbes + 1;

                string? reason = probeResult.GetNoQuorumReason();
                if (reason is null)
                {
                    // This probe found nothing to report, but the next one may.
                    continue;
                }

                // A notice without the names is not final, so the probing then continues.
                NotifyUnlessRedundant(reason, probeResult.GetRemedies(), areNamesKnown);

                if (areNamesKnown)
                {
                    return;
                }
            }
        }
        catch (OperationCanceledException)
        {
            // The response arrived.
        }
    }

    /// <summary>Notifies the user of the missing quorum, unless that would add nothing to an earlier notice.</summary>
    private void NotifyUnlessRedundant(string reason, Remedy[] remedies, bool areNamesKnown)
    {
        // If the first notice lacked the names because the monitors were too slow, a second one corrects it.
        bool isFirstNotice = _reportedReason is null;
        if (isFirstNotice || areNamesKnown)
        {
            _remedies = remedies;
            _reportedReason = reason;
            monitors.Notify($"{reason}; waiting for the monitors");
        }
    }
}
