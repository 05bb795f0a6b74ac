using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Messaging;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Cli.Status;

/// <summary>`cairn versions`.</summary>
internal static class VersionsCommand
{
    public static Command Create()
    {
        Command command = new(
            "versions", "Show the version of each daemon, and any features that remain disabled until older daemons are upgraded.");
        return command.WithAction(async (cli, cancellationToken) =>
        {
            VersionsReply reply = await QueryAsync(cli, cancellationToken);
            VersionsView view = new(
                [.. reply.Daemons.Select(static d => new VersionsView.DaemonVersion(d.Name, d.Version, d.FeatureLevel))],
                reply.FeatureLevel,
                reply.OsdFeatureLevel,
                [.. reply.Waiting]);
            cli.Show(view, output => Write(view, output));
        });
    }

    private static void Write(VersionsView view, TextWriter output)
    {
        TextTable table = new("VERSION", "FEATURE LEVEL", "DAEMONS");
        foreach (var group in view.Daemons
            .GroupBy(static d => (d.Version, d.FeatureLevel))
            .OrderByDescending(static g => g.Key.FeatureLevel)
            .ThenBy(static g => g.Key.Version, StringComparer.Ordinal))
        {
            table.AddRow(
                group.Key.FeatureLevel == 0 ? "unreachable" : group.Key.Version.Length == 0 ? "older" : group.Key.Version,
                group.Key.FeatureLevel == 0 ? "" : group.Key.FeatureLevel.ToString(CultureInfo.InvariantCulture),
                string.Join(" ", group.Select(static d => d.Name)));
        }

        table.Write(output);
        output.WriteLine($"the monitors are at feature level {view.FeatureLevel}; all OSDs support feature level {view.OsdFeatureLevel}");
        foreach (string line in view.Waiting)
        {
            output.WriteLine(line);
        }
    }

    /// <summary>Queries the monitors in turn. During an upgrade, some of them may not support the call.</summary>
    private static async Task<VersionsReply> QueryAsync(Invocation cli, CancellationToken cancellationToken)
    {
        RpcException? last = null;
        foreach (MonitorService.MonitorServiceClient monitor in cli.Monitors.Clients)
        {
            try
            {
                return await monitor.VersionsAsync(
                    new VersionsRequest(), deadline: cli.Time.GetDeadline(TimeSpan.FromSeconds(5)), cancellationToken: cancellationToken);
            }
            catch (RpcException e) when (e.StatusCode is StatusCode.Unimplemented or StatusCode.Unavailable or StatusCode.DeadlineExceeded)
            {
                last = e.StatusCode == StatusCode.Unimplemented ? e : last ?? e;
            }
        }

        throw new CliException(
            last?.StatusCode == StatusCode.Unimplemented ? ErrorCode.UpgradeRequired : ErrorCode.MonitorUnreachable,
            last?.StatusCode == StatusCode.Unimplemented
                ? "the monitors are running an older release that does not report versions; upgrade at least one monitor first"
                : $"no monitor responded: {last?.Status.Detail}");
    }
}

internal sealed record VersionsView(
    IReadOnlyList<VersionsView.DaemonVersion> Daemons, uint FeatureLevel, uint OsdFeatureLevel, IReadOnlyList<string> Waiting)
{
    internal sealed record DaemonVersion(string Name, string Version, uint FeatureLevel);
}
