using Cairn.Admin.Monitors;
using Cairn.Admin.Status;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn mon`.</summary>
internal static class MonitorCommands
{
    public static Command Create() =>
        Group(
            "mon",
            "Manage monitors.",
            DefineStat(),
            DefineAdd(),
            DefineReplace(),
            DefineRemove(),
            DefineOkToStop(),
            DefineBackup(),
            ProvisioningCommands.DefineMonitorCreate(),
            ProvisioningCommands.DefineMonitorJoin(),
            ProvisioningCommands.DefineMonitorStart(),
            ProvisioningCommands.DefineMonitorPrepare()
        );

    /// <summary>Returns a line such as "3 daemons, quorum a,b,c (leader a, term 4)".</summary>
    public static string Summarize(QuorumStatus quorum)
    {
        MonitorStatus[] members = [.. quorum.Monitors.Where(static monitor => !monitor.Joining)];
        string inQuorum = JoinNames(members.Where(static monitor => monitor.InQuorum));
        string outOfQuorum = JoinNames(members.Where(static monitor => !monitor.InQuorum));
        string leader = quorum.Leader.Length > 0 ? $"leader {quorum.Leader}, term {quorum.Term}" : "no leader";

        string summary = $"{members.Length} daemons, quorum {inQuorum} ({leader})";
        if (outOfQuorum.Length > 0)
        {
            summary += $", out of quorum: {outOfQuorum}";
        }

        foreach (MonitorStatus joining in quorum.Monitors.Where(static monitor => monitor.Joining))
        {
            summary += $", joining: {joining.Name}";
        }

        return summary;
    }

    private static Command DefineStat() =>
        Define("stat", "Show the monitor quorum and its leader.", cli =>
            cli.ShowAsync(cli.Admin.Monitors.GetQuorumAsync(cli.Token), FormatQuorum)
        );

    private static Command DefineAdd() =>
        DefineMembership(
            "add",
            "Add a monitor to the cluster. It joins the quorum once it is running and has caught up. "
                + "To add and start a monitor in one step, use 'cairn host add --monitor'.",
            isMove: false
        );

    private static Command DefineReplace() =>
        DefineMembership(
            "replace",
            "Move a monitor to a new address or host. "
                + "The new instance replaces the old one after starting and catching up with the quorum.",
            isMove: true
        );

    private static Command DefineMembership(string verb, string description, bool isMove) =>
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
                "Address for Raft traffic between monitors. "
                    + "Default: the monitor's address, with the port number plus 1."
            ),
            (cli, name, address, raft) =>
                cli.ShowAsync(cli.Admin.Monitors.AddAsync(name, address, raft, isMove, cli.Token))
        );

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Remove a monitor from the cluster. The removed monitor's daemon exits automatically.",
            Text("mon", "Monitor name, for example c."),
            (cli, name) => cli.ShowAsync(cli.Admin.Monitors.RemoveAsync(name, cli.Token))
        );

    private static Command DefineOkToStop() =>
        Define(
            "ok-to-stop",
            "Check whether monitors can be stopped at the same time without losing quorum.",
            Texts("mon", "Monitors (a or mon.a), or the hosts that they run on."),
            (cli, names) =>
                OsdCommands.ShowCheckAsync(cli, "stop", cli.Admin.Monitors.CheckOkToStopAsync(names, cli.Token))
        );

    private static Command DefineBackup() =>
        Define(
            "backup",
            "Back up the monitor state to a file. Use 'cairn-mon restore' to restore a monitor from it.",
            LocalPath(
                "file",
                "Destination file, or - for standard output. "
                    + "An existing file is replaced only after the new backup is complete."
            ),
            BackUpAsync
        );

    private static async Task BackUpAsync(Invocation cli, string file)
    {
        if (StandardOutput.IsStandardOutputPath(file))
        {
            await BackUpToStandardOutputAsync(cli);
            return;
        }

        MonitorBackup backup = await cli.Admin.Monitors.BackUpAsync(file, cli.Token);
        cli.HasFailed = !backup.IsComplete;
        string size = FormatBytes(backup.Content.Length);
        await cli.Output.WriteLineAsync($"backed up the monitor state at epoch {backup.Epoch} to {file} ({size})");
    }

    private static async Task BackUpToStandardOutputAsync(Invocation cli)
    {
        await using Stream output = new StandardOutput();
        MonitorBackup backup = await cli.Admin.Monitors.BackUpAsync(path: null, cli.Token);
        cli.HasFailed = !backup.IsComplete;
        await output.WriteAsync(backup.Content, cli.Token);
    }

    private static IEnumerable<string> FormatQuorum(QuorumStatus quorum)
    {
        string headline = quorum.Problem ?? Summarize(quorum);
        IEnumerable<string> table = TextTable.Format("NAME|ADDRESS|RAFT|QUORUM", quorum.Monitors, monitor =>
            [monitor.Name, monitor.Address, monitor.RaftAddress, FormatState(monitor, quorum.Leader)]
        );
        return [headline, .. table, .. HealthRemedy.Format(quorum.Remedies)];
    }

    private static string FormatState(MonitorStatus monitor, string leader)
    {
        if (monitor.Joining)
        {
            return "joining";
        }

        // Reachable is set only if the monitor was probed directly, for lack of a report from the leader.
        if (monitor.Reachable is not null)
        {
            return monitor.Reachable.Value ? "alive" : "unreachable";
        }

        if (!monitor.InQuorum)
        {
            return "out";
        }

        return monitor.Name == leader ? "leader" : "in";
    }

    private static string JoinNames(IEnumerable<MonitorStatus> monitors) =>
        string.Join(',', monitors.Select(static monitor => monitor.Name));
}
