using Cairn.Client;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Catalog;

namespace Cairn.Admin.Connection;

/// <summary>Makes the operations that a command or a worker runs say why they are waiting.</summary>
internal static class OperationClientExtensions
{
    /// <summary>Returns the shared client for the data path, whose operations then send notices.</summary>
    public static async Task<CairnClient> GetOperationClientAsync(
        this MonitorConnection monitors,
        CancellationToken token
    )
    {
        CairnClient client = await monitors.GetClientAsync(token);
        OperationChannel channel = CatalogClient.For(client).Operations;
        channel.NotifyWait = monitors.Notify;
        return client;
    }
}
