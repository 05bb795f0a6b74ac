using Cairn.Common;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Monitor.Rescue;

/// <summary>Checks before a recovery that another monitor is not running.</summary>
/// <remarks>
/// A monitor that cannot be reached or does not respond in time counts as stopped, because a recovery must be possible
/// when its host is lost or hung. Any other failure, such as a rejected certificate, comes from a running process.
/// </remarks>
internal sealed class StoppedMonitorCheck(EntityIdentity identity, TimeProvider time, TimeSpan timeout)
{
    /// <exception cref="MonitorStartupException">The monitor is running, and has a map or may have one.</exception>
    public async Task RequireStoppedAsync(MonitorPeer monitor, CancellationToken cancellationToken)
    {
        ProbeReply? reply = await TryProbeAsync(monitor, cancellationToken);
        if (reply is null || reply.Epoch == 0)
        {
            return;
        }

        string advice = reply.HasLeader
            ? "the cluster still has a working quorum"
            : "stop that monitor first, or promote it instead";
        throw new MonitorStartupException(
            ErrorCode.MonitorRunning,
            $"mon.{monitor.Name} is running at {monitor.Address} with map e{reply.Epoch}; {advice}"
        );
    }

    /// <summary>Whether a call failed because no connection was established, or because it timed out.</summary>
    private static bool IsUnanswered(RpcException failure)
    {
        Exception? cause = failure.Status.DebugException;
        if (failure.StatusCode == StatusCode.DeadlineExceeded || cause is TimeoutException)
        {
            return true;
        }

        // The status does not suffice, because a failed TLS handshake is also reported as Unavailable.
        HttpRequestError? error = (cause as HttpRequestException)?.HttpRequestError;
        return error is HttpRequestError.ConnectionError or HttpRequestError.NameResolutionError;
    }

    /// <summary>
    /// Probes a monitor. It throws if a process is listening but cannot be queried, because that may be a monitor.
    /// </summary>
    /// <returns>The reply, or null if the monitor did not respond.</returns>
    private async Task<ProbeReply?> TryProbeAsync(MonitorPeer monitor, CancellationToken cancellationToken)
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(monitor.Address, identity, EntityType.Monitor, timeout);
        try
        {
            MonitorService.MonitorServiceClient client = new(channel);
            return await client.ProbeAsync(
                new ProbeRequest(),
                deadline: time.GetDeadline(timeout),
                cancellationToken: cancellationToken
            );
        }
        catch (RpcException e) when (!cancellationToken.IsCancellationRequested)
        {
            if (IsUnanswered(e))
            {
                return null;
            }

            string reason = e.Status.DebugException?.GetBaseException().Message ?? e.Status.Detail;
            throw new MonitorStartupException(
                ErrorCode.MonitorRunning,
                $"mon.{monitor.Name} may be running: a process at {monitor.Address} accepts connections, "
                    + $"but cannot be queried ({reason}); stop that process first"
            );
        }
    }
}
