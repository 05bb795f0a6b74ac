using Cairn.Hosting.Wire;
using Cairn.Maps;
using Grpc.Core;

namespace Cairn.Admin.Connection;

/// <summary>Calls the admin service of a single OSD.</summary>
internal static class OsdCallExtensions
{
    /// <summary>Makes one call to an OSD.</summary>
    /// <exception cref="AdminException">The OSD does not exist, is down, or failed the call.</exception>
    public static async Task<T> CallOsdAsync<T>(
        this MonitorConnection connection,
        OsdMap map,
        OsdId osd,
        Func<OsdAdmin.OsdAdminClient, CallOptions, AsyncUnaryCall<T>> call,
        CancellationToken cancellationToken
    )
    {
        using OsdAdminClients osds = new(connection);
        try
        {
            OsdAdmin.OsdAdminClient client = osds.GetClient(map, osd);
            CallOptions callOptions = new(deadline: osds.Deadline, cancellationToken: cancellationToken);
            return await call(client, callOptions);
        }
        catch (RpcException e)
        {
            cancellationToken.ThrowIfCancellationRequested();
            throw AdminException.From(e);
        }
    }
}
