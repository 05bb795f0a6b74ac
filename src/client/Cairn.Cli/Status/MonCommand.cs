using System.CommandLine;
using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Hosting;

namespace Cairn.Cli.Status;

/// <summary>`cairn mon`.</summary>
internal static class MonCommand
{
    public static Command Create() => new("mon", "Manage monitors.")
    {
        new Command("stat", "Show the monitor quorum and its leader.").WithAction(async (cli, cancellationToken) =>
        {
            MonStatView view = MonStatView.From(await cli.Monitors.GetMonStatAsync(cancellationToken));
            QuorumProbeResult? probeResult = view.Leader.Length > 0 ? null : await cli.Quorum.ProbeAsync(cancellationToken);
            view = probeResult is null ? view : view.WithProbeResult(probeResult);
            cli.Show(
                view,
                output =>
                {
                    output.WriteLine(probeResult?.GetNoQuorumReason() ?? view.Summary);
                    TextTable table = new("NAME", "ADDRESS", "RAFT", "QUORUM");
                    foreach (MonStatView.Monitor monitor in view.Monitors)
                    {
                        table.AddRow(
                            monitor.Name,
                            monitor.Address,
                            monitor.RaftAddress,
                            FormatQuorumState(monitor, view.Leader));
                    }

                    table.Write(output);
                });
        }),
        MonMemberCommands.CreateAddCommand(),
        MonMemberCommands.CreateReplaceCommand(),
        MonMemberCommands.CreateRemoveCommand(),
        SafetyCommands.CreateMonOkToStopCommand(),
        MonBackupCommand.Create(),
    };

    private static string FormatQuorumState(MonStatView.Monitor monitor, string leader) => monitor switch
    {
        { Joining: true } => "joining",
        { Reachable: { } reachable } => reachable ? "alive" : "unreachable",
        { InQuorum: false } => "out",
        _ => monitor.Name == leader ? "leader" : "in",
    };
}
