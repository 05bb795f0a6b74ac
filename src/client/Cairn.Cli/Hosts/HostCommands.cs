using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Messaging.Wire;
using Commands = Cairn.Maps.Commands;

namespace Cairn.Cli.Hosts;

/// <summary>`cairn host`. A host is a bucket of the CRUSH map that has OSDs.</summary>
internal static class HostCommands
{
    public static Command Create() => new("host", "The hosts of the OSDs: their disks, maintenance, removal.")
    {
        List(),
        HostDisksCommand.Create(),
        new Command("maintenance", "A host that is switched off for a while, and keeps its data.") { Enter(), Exit() },
        Remove(),
    };

    private static Command List() => new Command("ls", "Lists the hosts.").Runs(async (cli, cancellationToken) =>
    {
        IReadOnlyList<HostRow> rows =
            HostRow.Of(await cli.Monitors.MapAsync(cancellationToken), await cli.Monitors.DfAsync(cancellationToken));
        cli.Show(rows, output => HostRow.Write(output, rows));
    });

    private static Command Enter()
    {
        Argument<string> host = Host();
        Option<bool> force = new("--force") { Description = "Also if PGs would stop serving, or the monitors would lose their quorum." };
        Command enter = new("enter", "Asks whether a host may be switched off, and if so keeps its OSDs in meanwhile.") { host, force };
        return enter.Runs(async (cli, cancellationToken) =>
        {
            string name = cli.Get(host);
            Commands.OsdHold hold = new()
            {
                Osds = { await OsdChoice.ResolveAsync(cli, [name], cancellationToken) },
                Maintenance = true,
                Force = cli.Get(force),
                Named = name,
            };
            Commands.CommandResult result = await cli.Monitors.ApplyAsync(new Commands.Command { OsdHold = hold }, cancellationToken);
            cli.Show(ChangeView.Of(result), output => output.WriteLine(
                $"{name} may be switched off now. When it runs again: cairn host maintenance exit {name}"));
        });
    }

    private static Command Exit()
    {
        Argument<string> host = Host();
        Option<bool> force = new("--force") { Description = "Also if some of its OSDs are down: their data is then copied elsewhere." };
        Command exit = new("exit", "Ends the maintenance of a host whose OSDs are up again.") { host, force };
        return exit.Runs(async (cli, cancellationToken) =>
        {
            string name = cli.Get(host);
            IReadOnlyList<int> osds = await OsdChoice.ResolveAsync(cli, [name], cancellationToken);
            OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
            int[] down = [.. osds.Where(id => map.Osd(new OsdId(id)) is { Up: false, In: true })];
            if (down.Length > 0 && !cli.Get(force))
            {
                throw new CliException(
                    ErrorCode.OsdDown,
                    $"still down, and would be marked out: {string.Join(", ", down.Select(static id => $"osd.{id}"))}. "
                    + $"'cairn wait osd {down[0]} up' waits; --force ends the maintenance all the same");
            }

            Commands.OsdHold hold = new() { Osds = { osds }, Maintenance = true, Release = true, Named = name };
            await cli.ApplyAsync(new Commands.Command { OsdHold = hold }, cancellationToken);
        });
    }

    private static Command Remove()
    {
        Argument<string> host = Host();
        Option<TimeSpan> timeout = OsdRetireCommands.Timeout();
        Command remove = new("rm", "Empties a host, stops its OSDs and removes all, when that is safe. Its data moves once.")
        {
            host, timeout,
        };
        return remove.Runs(async (cli, cancellationToken) =>
        {
            string name = cli.Get(host);
            OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
            CrushBucket bucket = map.Crush.Tree.FindBucket(name) is { } found && map.Crush.Tree.TypeNameOf(found.Id) == "host"
                ? found
                : throw new CliException(ErrorCode.HostNotFound, $"there is no host '{name}': see 'cairn host ls'");
            await RequireNoMonitorAsync(cli, name, cancellationToken);
            int[] osds = [.. map.Crush.Tree.DevicesUnder(bucket.Id).Where(id => map.Osd(new OsdId(id)) is not null)];
            if (osds.Length > 0)
            {
                await new Retirement(cli, cli.Get(timeout), cancellationToken).RemoveAsync(osds, name);
            }

            Commands.Command gone = new() { CrushRemove = new Commands.CrushRemove { Item = name } };
            await cli.Monitors.ApplyAsync(gone, cancellationToken);
            OsdRetireCommands.Show(cli, osds, $"{name} is removed, and may be switched off. There, cairn-zap-disk DISK wipes its disks");
        });
    }

    /// <summary>
    /// A removed host will be switched off, so it must not have a monitor. How many monitors should remain is the operator's decision.
    /// </summary>
    private static async Task RequireNoMonitorAsync(Invocation cli, string host, CancellationToken cancellationToken)
    {
        SafetyRequest request = new() { Buckets = { host } };
        SafetyReply reply = await cli.Monitors.CallAsync((m, options) => m.AskSafetyAsync(request, options), cancellationToken);
        if (reply.Daemons.FirstOrDefault(static d => d.StartsWith("mon.", StringComparison.Ordinal)) is { } monitor)
        {
            throw new CliException(
                ErrorCode.InUse,
                $"{monitor} runs on {host}: first add a monitor elsewhere, and 'cairn mon rm {monitor["mon.".Length..]}'. "
                + $"Nothing was changed; 'cairn osd retire {host}' takes only the OSDs away");
        }
    }

    private static Argument<string> Host() => new("host") { Description = "A host, as 'cairn host ls' names it." };
}
