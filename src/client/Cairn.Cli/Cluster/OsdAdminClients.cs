using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Grpc.Net.Client;

namespace Cairn.Cli.Cluster;

/// <summary>Admin connections to individual OSDs, for information that the monitors do not have.</summary>
internal sealed class OsdAdminClients(CairnConfig config, TimeProvider time) : IDisposable
{
    private readonly EntityIdentity _identity = EntityIdentity.Load(config.TlsDirectory, config.Entity, time: time);
    private readonly Dictionary<string, GrpcChannel> _channels = [];

    public static TimeSpan CallTimeout { get; } = TimeSpan.FromSeconds(10);

    public DateTime Deadline => time.GetDeadline(CallTimeout);

    /// <exception cref="CliException">The PG currently has no primary.</exception>
    public OsdAdmin.OsdAdminClient GetPrimaryClient(OsdMap map, PgId pg)
    {
        OsdId primary = map.MapPg(pg).ActingPrimary;
        return map.GetOsd(primary) is { Up: true, AdminAddress.Length: > 0 } osd
            ? new OsdAdmin.OsdAdminClient(GetChannel(osd.AdminAddress))
            : throw new CliException(ErrorCode.PgUnavailable, $"pg {pg} has no running primary OSD");
    }

    /// <exception cref="CliException">The OSD does not exist or is down.</exception>
    public OsdAdmin.OsdAdminClient GetClient(OsdMap map, OsdId osd) => map.GetOsd(osd) switch
    {
        null => throw new CliException(ErrorCode.OsdNotFound, $"osd.{osd.Value} does not exist"),
        { Up: true, AdminAddress.Length: > 0 } state => new OsdAdmin.OsdAdminClient(GetChannel(state.AdminAddress)),
        _ => throw new CliException(ErrorCode.OsdDown, $"osd.{osd.Value} is down"),
    };

    public void Dispose()
    {
        foreach (GrpcChannel channel in _channels.Values)
        {
            channel.Dispose();
        }

        _identity.Dispose();
    }

    private GrpcChannel GetChannel(string address)
    {
        if (!_channels.TryGetValue(address, out GrpcChannel? channel))
        {
            channel = GrpcChannelFactory.Create(HostPort.Parse(address), _identity, EntityType.Osd);
            _channels.Add(address, channel);
        }

        return channel;
    }
}
