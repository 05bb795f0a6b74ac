using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Hosting;

/// <summary>
/// Reports to every monitor why a daemon is exiting on its own. The daemon may stay down until an administrator
/// intervenes, and this lets cluster health show a reason that would otherwise appear only in the host's journal.
/// </summary>
public static class ExitReasonReporter
{
    private static readonly TimeSpan ReportTimeout = TimeSpan.FromSeconds(1);

    /// <summary>
    /// Reports the exit reason. Returns within about a second, whether or not any monitor received it.
    /// </summary>
    public static Task ReportAsync(IEnumerable<HostPort> monitors, EntityIdentity identity, string reason)
    {
        Task allReports = Task.WhenAll(monitors.Select(monitor => ReportAsync(monitor, identity, reason)));
        Task limitedWait = allReports.WaitAsync(2 * ReportTimeout, identity.Time);

        // The empty continuation hides failures and the timeout from the caller.
        return limitedWait.ContinueWith(static _ => { }, TaskScheduler.Default);
    }

    private static async Task ReportAsync(HostPort monitor, EntityIdentity identity, string reason)
    {
        using GrpcChannel channel = GrpcChannelFactory.Create(monitor, identity, EntityType.Monitor, ReportTimeout);
        try
        {
            MonitorService.MonitorServiceClient client = new(channel);
            ExitReportRequest request = new() { Reason = reason };
            DateTime deadline = identity.Time.GetDeadline(ReportTimeout);
            await client.LeaveLastWordsAsync(request, deadline: deadline).ConfigureAwait(false);
        }
        catch (RpcException)
        {
            // This monitor did not get the report, but the exit reason is still in the host's journal.
        }
    }
}
