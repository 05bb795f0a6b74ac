using Cairn.Admin.Monitors;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn mon`.</summary>
internal static class MonitorCommands
{
    public static Command Create() =>
        Group(
            "mon",
            "Manage monitors.",
            Define("stat", "Show the monitor quorum and its leader.", cli =>
                cli.ShowAsync(cli.Admin.Monitors.GetQuorumAsync(cli.Token), static q =>
                    [
                        q.Problem ?? Summarize(q),
                        .. TextTable.Format("NAME|ADDRESS|RAFT|QUORUM", q.Monitors, m =>
                            [m.Name, m.Address, m.RaftAddress, FormatState(m, q.Leader)]
                        ),
                    ]
                )
            ),
            DefineMembership(
                "add",
                "Add a monitor to the cluster. It joins the quorum once it is running and has caught up. To add and start a monitor in one "
                    + "step, use 'cairn host add --monitor'."
            ),
            DefineMembership(
                "replace",
                "Move a monitor to a new address or host. The new instance replaces the old one after starting and catching up with the "
                    + "quorum."
            ),
            Define(
                "rm",
                "Remove a monitor from the cluster. The removed monitor's daemon exits automatically.",
                Text("mon", "Monitor name, for example c."),
                (cli, name) => cli.ShowAsync(cli.Admin.Monitors.RemoveAsync(name, cli.Token))
            ),
            Define(
                "ok-to-stop",
                "Check whether monitors can be stopped at the same time without losing quorum.",
                Texts("mon", "Monitors (a or mon.a), or the hosts that they run on."),
                (cli, names) =>
                    OsdCommands.ShowCheckAsync(cli, "stop", cli.Admin.Monitors.CheckOkToStopAsync(names, cli.Token))
            ),
            Define(
                "backup",
                "Back up the monitor state to a file. Use 'cairn-mon restore' to restore a monitor from it.",
                LocalPath(
                    "file",
                    "Destination file, or - for standard output. An existing file is replaced only after the new backup is complete."
                ),
                async (cli, file) =>
                {
                    await using Stream? output = StandardOutput.IsStandardOutputPath(file)
                        ? new StandardOutput()
                        : null;
                    MonitorBackup backup = await cli.Admin.Monitors.BackUpAsync(
                        output is null ? file : null,
                        cli.Token
                    );
                    await (
                        output?.WriteAsync(backup.Content, cli.Token).AsTask()
                        ?? cli.Output.WriteLineAsync(
                            $"backed up the monitor state at epoch {backup.Epoch} to {file} ({FormatBytes(backup.Content.Length)})"
                        )
                    );
                }
            )
        );

    /// <summary>Returns a line such as "3 daemons, quorum a,b,c (leader a, term 4)".</summary>
    public static string Summarize(QuorumStatus quorum)
    {
        string Names(bool inQuorum) =>
            string.Join(',', quorum.Monitors.Where(m => m.InQuorum == inQuorum && !m.Joining).Select(m => m.Name));
        return $"{quorum.Monitors.Count(static m => !m.Joining)} daemons, quorum {Names(true)} "
            + $"({(quorum.Leader.Length > 0 ? $"leader {quorum.Leader}, term {quorum.Term}" : "no leader")})"
            + (Names(false) is { Length: > 0 } missing ? $", out of quorum: {missing}" : "")
            + string.Concat(quorum.Monitors.Where(static m => m.Joining).Select(static m => $", joining: {m.Name}"));
    }

    private static Command DefineMembership(string verb, string description) =>
        Define(
            verb,
            description,
            Text("name", "Monitor name, for example d."),
            Text(
                "address",
                $"Address that the monitor listens on, as HOST or HOST:PORT. Default port: {MonitorAdmin.DefaultPort}."
            ),
            Text(
                "--raft HOST:PORT",
                "Address for Raft traffic between monitors. Default: the monitor's address, with the port number plus 1."
            ),
            (cli, name, address, raft) =>
                cli.ShowAsync(cli.Admin.Monitors.AddAsync(name, address, raft, verb == "replace", cli.Token))
        );

    private static string FormatState(MonitorStatus monitor, string leader) =>
        monitor switch
        {
            { Joining: true } => "joining",
            { Reachable: { } reachable } => reachable ? "alive" : "unreachable",
            { InQuorum: false } => "out",
            _ => monitor.Name == leader ? "leader" : "in",
        };
}
