using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Grpc.Net.Client;

namespace Cairn.Admin.Connection;

/// <summary>Admin connections to individual OSDs, for information that the monitors do not have.</summary>
internal sealed class OsdAdminClients(MonitorConnection connection) : IDisposable
{
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(10);

    private readonly Dictionary<string, GrpcChannel> _channels = [];

    /// <summary>The deadline for a call that starts now.</summary>
    public DateTime Deadline => connection.Time.GetDeadline(CallTimeout);

    /// <exception cref="AdminException">The OSD does not exist or is down.</exception>
    public OsdAdmin.OsdAdminClient GetClient(OsdMap map, OsdId osd)
    {
        OsdState? state = map.GetOsd(osd);
        if (state is null)
        {
            throw new AdminException(ErrorCode.OsdNotFound, $"osd.{osd.Value} does not exist");
        }

        if (!state.Up || string.IsNullOrEmpty(state.AdminAddress))
        {
            throw new AdminException(ErrorCode.OsdDown, $"osd.{osd.Value} is down");
        }

        GrpcChannel channel = GetChannel(state.AdminAddress);
        return new OsdAdmin.OsdAdminClient(channel.ForUser(connection.User));
    }

    public void Dispose()
    {
        foreach (GrpcChannel channel in _channels.Values)
        {
            channel.Dispose();
        }
    }

    private GrpcChannel GetChannel(string address)
    {
        if (!_channels.TryGetValue(address, out GrpcChannel? channel))
        {
            channel = GrpcChannelFactory.Create(HostPort.Parse(address), connection.Identity, EntityType.Osd);
            _channels.Add(address, channel);
        }

        return channel;
    }
}
