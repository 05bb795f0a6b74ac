using Cairn.Client;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>Waits for a state of a cluster, as its status or the log of a daemon shows it.</summary>
internal static class ClusterWaits
{
    /// <summary>
    /// Waits until the cluster's status satisfies a condition. On timeout, fails the test with the last status.
    /// </summary>
    public static Task WaitForAsync(this CairnClient client, string what, Func<StatusReply, bool> condition) =>
        Hang.UntilAsync(() => TryGetStatusAsync(client), status => status is not null && condition(status), what);

    /// <summary>
    /// Waits until a log has the given number of lines that contain the text. Fails the test on timeout.
    /// </summary>
    public static Task WaitForLogAsync(string path, string text, int lines = 1) =>
        Hang.UntilAsync(
            () => File.ReadAllTextAsync(path),
            log => log.AsSpan().Count(text) >= lines,
            $"{lines} times '{text}' in {path}"
        );

    private static async Task<StatusReply?> TryGetStatusAsync(CairnClient client)
    {
        try
        {
            return await client.Monitors.CallAsync(
                (monitor, options) => monitor.StatusAsync(new StatusRequest(), options),
                CancellationToken.None
            );
        }
        catch (MonitorException e) when (e.Status == Grpc.Core.StatusCode.Unavailable)
        {
            // There is currently no quorum.
            return null;
        }
    }
}
