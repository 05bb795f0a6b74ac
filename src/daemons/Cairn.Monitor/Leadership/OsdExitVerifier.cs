using System.Collections.Concurrent;
using System.Net.Sockets;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Monitor.State.Liveness;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Verifies an OSD's report that another OSD's process has exited. A host refuses a connection within one round trip,
/// so this confirmation barely delays failover. If the leader cannot reach the host, reports from two hosts are
/// required instead.
/// </summary>
internal sealed class OsdExitVerifier(LeaderState leaderState, Action wakeLeaderTasks, TimeProvider time)
{
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(1);

    /// <summary>
    /// The OSDs that are being probed. Each gets one connection at a time, no matter how many reports arrive.
    /// </summary>
    private readonly ConcurrentDictionary<OsdId, bool> _inProgress = new();

    /// <summary>Connects to the reported OSD, and records its exit as confirmed if the connection is refused.</summary>
    public async Task VerifyAsync(OsdMap map, FailureReport report)
    {
        if (!map.IsUp(report.Reporter))
        {
            return;
        }

        // The report is outdated if the OSD has since been marked down or has restarted.
        OsdState? osd = map.GetOsd(report.Osd);
        if (osd is null || !osd.Up || osd.UpFrom != report.UpFrom)
        {
            return;
        }

        if (!HostPort.TryParse(osd.HeartbeatAddress, out HostPort address))
        {
            return;
        }

        // Several peers report the same exit, but one connection attempt at a time is enough.
        if (!_inProgress.TryAdd(report.Osd, true))
        {
            return;
        }

        try
        {
            bool hasExited = await IsConnectionRefusedAsync(address);
            if (hasExited)
            {
                leaderState.AddFailureReport(map, report with { Kind = FailureKind.ExitConfirmed });
                wakeLeaderTasks();
            }
        }
        finally
        {
            _inProgress.TryRemove(report.Osd, out _);
        }
    }

    /// <summary>Whether the host refuses a connection, which proves that no process listens at the address.</summary>
    private async Task<bool> IsConnectionRefusedAsync(HostPort address)
    {
        try
        {
            using CancellationTokenSource limit = new(ConnectTimeout, time);
            using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
            await socket.ConnectAsync(address.Host, address.Port, limit.Token);
            return false;
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.ConnectionRefused)
        {
            return true;
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            // A timeout or any other socket error does not show whether the process is running.
            return false;
        }
    }
}
