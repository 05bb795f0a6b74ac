using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Messaging.Wire;
using Commands = Cairn.Maps.Commands;

namespace Cairn.Cli.Hosts;

/// <summary>`cairn host`. A host is a CRUSH bucket that contains OSDs.</summary>
internal static class HostCommands
{
    public static Command Create() => new("host", "Manage OSD hosts: list their disks, put them into maintenance mode or remove them.")
    {
        CreateListCommand(),
        HostDisksCommand.Create(),
        new Command(
            "maintenance", "Manage maintenance mode, which allows a host to be taken offline without triggering rebalancing.")
                { CreateMaintenanceEnterCommand(), CreateMaintenanceExitCommand() },
        CreateRemoveCommand(),
    };

    private static Command CreateListCommand() => new Command("ls", "List hosts.").WithAction(async (cli, cancellationToken) =>
    {
        IReadOnlyList<HostRow> rows =
            HostRow.From(await cli.Monitors.GetMapAsync(cancellationToken), await cli.Monitors.GetDfAsync(cancellationToken));
        cli.Show(rows, output => HostRow.Write(output, rows));
    });

    private static Command CreateMaintenanceEnterCommand()
    {
        Argument<string> host = CreateHostArgument();
        Option<bool> force = new("--force")
            { Description = "Proceed even if PGs would become inactive or the monitors would lose quorum." };
        Command enter = new(
            "enter", "Put a host into maintenance mode: check that it can be shut down safely, and prevent its OSDs from being marked out.")
                { host, force };
        return enter.WithAction(async (cli, cancellationToken) =>
        {
            string name = cli.Get(host);
            Commands.OsdMaintenance maintenance = new()
            {
                Osds = { await OsdSelector.ResolveAsync(cli, [name], cancellationToken) },
                Maintenance = true,
                Force = cli.Get(force),
                DisplayName = name,
            };
            Commands.CommandResult result = await cli.Monitors.ExecuteCommandAsync(
                new Commands.Command { OsdMaintenance = maintenance }, cancellationToken);
            cli.Show(CommandResultView.From(result), output => output.WriteLine(
                $"{name} is in maintenance mode and can be shut down; when it is back online, run 'cairn host maintenance exit {name}'"));
        });
    }

    private static Command CreateMaintenanceExitCommand()
    {
        Argument<string> host = CreateHostArgument();
        Option<bool> force = new("--force")
            { Description =
                "Proceed even if some of the host's OSDs are down. Those OSDs will be marked out and their data recovered on other OSDs." };
        Command exit = new("exit", "Take a host out of maintenance mode after its OSDs are back up.") { host, force };
        return exit.WithAction(async (cli, cancellationToken) =>
        {
            string name = cli.Get(host);
            IReadOnlyList<int> osds = await OsdSelector.ResolveAsync(cli, [name], cancellationToken);
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            int[] down = [.. osds.Where(id => map.GetOsd(new OsdId(id)) is { Up: false, In: true })];
            if (down.Length > 0 && !cli.Get(force))
            {
                throw new CliException(
                    ErrorCode.OsdDown,
                    $"cannot exit maintenance mode: some OSDs are still down and would be marked out "
                    + $"({string.Join(", ", down.Select(static id => $"osd.{id}"))}); wait for them with 'cairn wait osd {down[0]} up', "
                    + "or use --force");
            }

            Commands.OsdMaintenance maintenance = new() { Osds = { osds }, Maintenance = true, Release = true, DisplayName = name };
            await cli.ExecuteCommandAsync(new Commands.Command { OsdMaintenance = maintenance }, cancellationToken);
        });
    }

    private static Command CreateRemoveCommand()
    {
        Argument<string> host = CreateHostArgument();
        Option<TimeSpan> timeout = OsdRetireCommands.CreateTimeoutOption();
        Command remove = new(
            "rm", "Drain a host's OSDs, stop and remove them when it is safe to do so, and remove the host from the CRUSH map.")
        {
            host, timeout,
        };
        return remove.WithAction(async (cli, cancellationToken) =>
        {
            string name = cli.Get(host);
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            CrushBucket bucket = map.Crush.Tree.FindBucket(name) is { } found && map.Crush.Tree.GetTypeName(found.Id) == "host"
                ? found
                : throw new CliException(ErrorCode.HostNotFound, $"host '{name}' does not exist; see 'cairn host ls'");
            await ThrowIfHostRunsMonitorAsync(cli, name, cancellationToken);
            int[] osds = [.. map.Crush.Tree.GetDevicesUnder(bucket.Id).Where(id => map.GetOsd(new OsdId(id)) is not null)];
            if (osds.Length > 0)
            {
                await new OsdDecommissioner(cli, cli.Get(timeout), cancellationToken).RemoveAsync(osds, name);
            }

            Commands.Command removeBucket = new() { CrushRemove = new Commands.CrushRemove { Item = name } };
            await cli.Monitors.ExecuteCommandAsync(removeBucket, cancellationToken);
            OsdRetireCommands.ShowResult(
                cli, osds, $"removed host {name}; it can now be shut down. To wipe its disks, run 'cairn-zap-disk DISK' on the host");
        });
    }

    /// <summary>
    /// Fails if the host runs a monitor, because a removed host will be shut down. The administrator decides how many monitors should
    /// remain.
    /// </summary>
    private static async Task ThrowIfHostRunsMonitorAsync(Invocation cli, string host, CancellationToken cancellationToken)
    {
        SafetyRequest request = new() { Buckets = { host } };
        SafetyReply reply = await cli.Monitors.CallAsync((m, options) => m.AskSafetyAsync(request, options), cancellationToken);
        if (reply.Daemons.FirstOrDefault(static d => d.StartsWith("mon.", StringComparison.Ordinal)) is { } monitor)
        {
            throw new CliException(
                ErrorCode.InUse,
                $"cannot remove {host}: it hosts {monitor}. Add a monitor on another host and run 'cairn mon rm "
                + $"{monitor["mon.".Length..]}' first, or remove only the OSDs with 'cairn osd retire {host}'. Nothing was changed");
        }
    }

    private static Argument<string> CreateHostArgument() => new("host") { Description = "Host name, as shown by 'cairn host ls'." };
}
