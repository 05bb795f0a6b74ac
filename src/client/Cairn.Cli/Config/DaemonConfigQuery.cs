using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Net.Client;

namespace Cairn.Cli.Config;

/// <summary>Queries a daemon for its effective options.</summary>
internal static class DaemonConfigQuery
{
    public static async Task<ShowConfigReply> QueryAsync(Invocation cli, string daemon, bool all, CancellationToken cancellationToken)
    {
        ShowConfigRequest request = new() { All = all };
        if (ArgumentFactory.TryParseOsd(daemon, out OsdId osd))
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            using OsdAdminClients admins = new(cli.Config, cli.Time);
            return await admins.GetClient(map, osd).ShowConfigAsync(
                request, deadline: admins.Deadline, cancellationToken: cancellationToken);
        }

        string name = daemon.StartsWith("mon.", StringComparison.Ordinal) ? daemon[4..] : daemon;
        MonStatReply monitors = await cli.Monitors.CallAsync(
            (m, options) => m.MonStatAsync(new MonStatRequest(), options), cancellationToken);
        MonitorInfo monitor = monitors.Monitors.FirstOrDefault(m => m.Name == name)
            ?? throw new CliException(ErrorCode.InvalidArgument,
                $"unknown daemon '{daemon}': expected the name of an OSD or monitor in this cluster, such as osd.3 or mon.a");
        using EntityIdentity identity = EntityIdentity.Load(cli.Config.TlsDirectory, cli.Config.Entity, time: cli.Time);
        using GrpcChannel channel = GrpcChannelFactory.Create(HostPort.Parse(monitor.Address), identity, EntityType.Monitor);
        return await new MonitorService.MonitorServiceClient(channel).ShowConfigAsync(
            request, deadline: cli.Time.GetDeadline(OsdAdminClients.CallTimeout), cancellationToken: cancellationToken);
    }
}
