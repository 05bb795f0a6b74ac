using System.Collections.Concurrent;
using System.Net.Sockets;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Monitor.State.Liveness;

namespace Cairn.Monitor.Leading;

/// <summary>
/// Verifies an OSD's report that another OSD's process is gone. A host refuses a connection within one round trip, so this confirmation
/// hardly delays a failover. If the leader can't reach the host, reports from two hosts are enough instead.
/// </summary>
internal sealed class GoneCheck(LeaderMemory memory, Action wake, TimeProvider time)
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(1);

    /// <summary>The OSDs that are being tried: one connection to each at a time, however many reports come.</summary>
    private readonly ConcurrentDictionary<OsdId, bool> _trying = new();

    public async Task ConfirmAsync(OsdMap map, FailureReport report)
    {
        if (!map.IsUp(report.Reporter) || map.Osd(report.Osd) is not { Up: true } osd || osd.UpFrom != report.UpFrom
            || !HostPort.TryParse(osd.HeartbeatAddress, out HostPort address) || !_trying.TryAdd(report.Osd, true))
        {
            return;
        }

        try
        {
            using CancellationTokenSource limit = new(Patience, time);
            using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
            await socket.ConnectAsync(address.Host, address.Port, limit.Token);
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.ConnectionRefused)
        {
            memory.AddFailure(map, report with { Kind = FailureKind.ProcessSeenGone });
            wake();
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException)
        {
            // That says nothing about the process.
        }
        finally
        {
            _trying.TryRemove(report.Osd, out _);
        }
    }
}
