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
/// When a daemon stops by itself, it tells every monitor why. It may stay down until somebody looks, and this way health can show what is
/// otherwise only in its host's journal.
/// </summary>
public static class LastWords
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(1);

    /// <summary>Returns within about a second, whether anybody heard or not.</summary>
    public static Task SayAsync(IEnumerable<HostPort> monitors, EntityIdentity identity, string reason)
    {
        Task all = Task.WhenAll(monitors.Select(monitor => SayAsync(monitor, identity, reason)));
        return all.WaitAsync(2 * Patience, identity.Time).ContinueWith(static _ => { }, TaskScheduler.Default);
    }

    private static async Task SayAsync(HostPort monitor, EntityIdentity identity, string reason)
    {
        using GrpcChannel channel = GrpcChannels.Create(monitor, identity, EntityType.Monitor, Patience);
        try
        {
            await new MonitorService.MonitorServiceClient(channel)
                .LeaveLastWordsAsync(new LastWordsRequest { Reason = reason }, deadline: identity.Time.GetDeadline(Patience))
                .ConfigureAwait(false);
        }
        catch (RpcException)
        {
            // The reason is still in the journal.
        }
    }
}
