using System.CommandLine;
using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Hosting;

namespace Cairn.Cli.Status;

/// <summary>`cairn mon`.</summary>
internal static class MonCommand
{
    public static Command Create() => new("mon", "The monitors.")
    {
        new Command("stat", "Shows the quorum and its leader.").Runs(async (cli, cancellationToken) =>
        {
            MonView view = MonView.Of(await cli.Monitors.MonStatAsync(cancellationToken));
            QuorumPresence? presence = view.Leader.Length > 0 ? null : await cli.Quorum.AskAsync(cancellationToken);
            view = presence is null ? view : view.With(presence);
            cli.Show(
                view,
                output =>
                {
                    output.WriteLine(presence?.WhyNone() ?? view.Sentence);
                    TextTable table = new("NAME", "ADDRESS", "RAFT", "QUORUM");
                    foreach (MonView.Monitor monitor in view.Monitors)
                    {
                        table.Add(
                            monitor.Name,
                            monitor.Address,
                            monitor.RaftAddress,
                            StateOf(monitor, view.Leader));
                    }

                    table.Write(output);
                });
        }),
        MonMemberCommands.Add(),
        MonMemberCommands.Replace(),
        MonMemberCommands.Remove(),
        SafetyCommands.MonOkToStop(),
        MonBackupCommand.Create(),
    };

    private static string StateOf(MonView.Monitor monitor, string leader) => monitor switch
    {
        { Joining: true } => "joining",
        { Answers: { } answers } => answers ? "alive" : "no answer",
        { InQuorum: false } => "out",
        _ => monitor.Name == leader ? "leader" : "in",
    };
}
