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
        Command command = new("versions", "Shows which program each daemon runs, and what waits for those that are behind.");
        return command.Runs(async (cli, cancellationToken) =>
        {
            VersionsReply reply = await AskAsync(cli, cancellationToken);
            VersionsView view = new(
                [.. reply.Daemons.Select(static d => new VersionsView.Program(d.Name, d.Version, d.Rules))],
                reply.Rules,
                reply.OsdRules,
                [.. reply.Waiting]);
            cli.Show(view, output => Write(view, output));
        });
    }

    private static void Write(VersionsView view, TextWriter output)
    {
        TextTable table = new("VERSION", "RULES", "DAEMONS");
        foreach (var group in view.Daemons
            .GroupBy(static d => (d.Version, d.Rules))
            .OrderByDescending(static g => g.Key.Rules)
            .ThenBy(static g => g.Key.Version, StringComparer.Ordinal))
        {
            table.Add(
                group.Key.Rules == 0 ? "no answer" : group.Key.Version.Length == 0 ? "older" : group.Key.Version,
                group.Key.Rules == 0 ? "" : group.Key.Rules.ToString(CultureInfo.InvariantCulture),
                string.Join(" ", group.Select(static d => d.Name)));
        }

        table.Write(output);
        output.WriteLine($"the monitors' log goes by rules {view.Rules}, all OSDs understand {view.OsdRules}");
        foreach (string line in view.Waiting)
        {
            output.WriteLine(line);
        }
    }

    /// <summary>While a cluster is upgraded, not every monitor can tell.</summary>
    private static async Task<VersionsReply> AskAsync(Invocation cli, CancellationToken cancellationToken)
    {
        RpcException? last = null;
        foreach (MonitorService.MonitorServiceClient monitor in cli.Monitors.Each)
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
                ? "the monitors run an older program, which can't tell: upgrade one of them first"
                : $"no monitor answers: {last?.Status.Detail}");
    }
}

internal sealed record VersionsView(IReadOnlyList<VersionsView.Program> Daemons, uint Rules, uint OsdRules, IReadOnlyList<string> Waiting)
{
    internal sealed record Program(string Name, string Version, uint Rules);
}
