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

/// <summary>Asks a daemon which options it is using.</summary>
internal static class DaemonOptions
{
    public static async Task<ShowConfigReply> AskAsync(Invocation cli, string daemon, bool all, CancellationToken cancellationToken)
    {
        ShowConfigRequest request = new() { All = all };
        if (Arguments.TryParseOsd(daemon, out OsdId osd))
        {
            OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
            using OsdAdmins admins = new(cli.Config, cli.Time);
            return await admins.Of(map, osd).ShowConfigAsync(request, deadline: admins.Deadline, cancellationToken: cancellationToken);
        }

        string name = daemon.StartsWith("mon.", StringComparison.Ordinal) ? daemon[4..] : daemon;
        MonStatReply monitors = await cli.Monitors.CallAsync(
            (m, options) => m.MonStatAsync(new MonStatRequest(), options), cancellationToken);
        MonitorInfo monitor = monitors.Monitors.FirstOrDefault(m => m.Name == name)
            ?? throw new CliException(ErrorCode.InvalidArgument, $"'{daemon}' is no daemon of this cluster: expected osd.3 or mon.a");
        using EntityIdentity identity = EntityIdentity.Load(cli.Config.TlsDirectory, cli.Config.Entity, time: cli.Time);
        using GrpcChannel channel = GrpcChannels.Create(HostPort.Parse(monitor.Address), identity, EntityType.Monitor);
        return await new MonitorService.MonitorServiceClient(channel).ShowConfigAsync(
            request, deadline: cli.Time.GetDeadline(OsdAdmins.CallTimeout), cancellationToken: cancellationToken);
    }
}
