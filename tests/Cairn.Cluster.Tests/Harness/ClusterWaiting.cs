using Cairn.Client;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;

namespace Cairn.Cluster.Tests.Harness;

internal static class ClusterWaiting
{
    /// <summary>Waits until the cluster's status is as wanted; fails the test after a while, with what it was last.</summary>
    public static Task WaitForAsync(this CairnClient client, string what, Func<StatusReply, bool> isSo) =>
        Hang.UntilAsync(() => TryGetStatusAsync(client), status => status is not null && isSo(status), what);

    /// <summary>Returns when a log has so many lines with this text; fails the test if it has not within the time.</summary>
    public static Task WaitForLogAsync(string path, string text, int lines = 1) => Hang.UntilAsync(
        () => File.ReadAllTextAsync(path), log => log.AsSpan().Count(text) >= lines, $"{lines} times '{text}' in {path}");

    private static async Task<StatusReply?> TryGetStatusAsync(CairnClient client)
    {
        try
        {
            return await client.Monitors.CallAsync(
                (monitor, options) => monitor.StatusAsync(new StatusRequest(), options), CancellationToken.None);
        }
        catch (MonitorException e) when (e.Status == Grpc.Core.StatusCode.Unavailable)
        {
            // No quorum now.
            return null;
        }
    }
}
