using System.CommandLine;
using System.Globalization;
using Cairn.Cli.Cluster;
using Cairn.Cli.Osds;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Commands = Cairn.Maps.Commands;

namespace Cairn.Cli.Pools;

/// <summary>`cairn pool`.</summary>
internal static class PoolCommands
{
    public static Command Create() => new("pool", "Manage pools.")
    {
        CreateNewPoolCommand(), CreateListCommand(), CreateRemoveCommand(), CreateRenameCommand(), CreateSetCommand(), CreateGetCommand(),
        AutoscaleStatusCommand.Create(),
    };

    private static Command CreateNewPoolCommand()
    {
        Argument<string> name = CreateNameArgument();
        Option<uint> pgNum = new("--pg-num")
            { Description = "Fixed number of placement groups. If omitted, the autoscaler adds PGs as the pool grows." };
        Option<int> size = new("--size") { Description = "Number of replicas of each object. Default: osd_pool_default_size." };
        Option<int> minSize = new("--min-size")
            { Description = "Minimum number of replicas that a PG needs to serve I/O. Default: half the pool size, rounded up." };
        Option<string> rule = new("--rule") { Description = "CRUSH rule name.", DefaultValueFactory = _ => "" };
        Option<bool> force = new("--force") { Description = "Create the pool even if there are too few OSDs to place all replicas." };
        return new Command("create", "Create a pool.") { name, pgNum, size, minSize, rule, force }.WithAction((cli, ct) =>
            cli.ExecuteCommandAsync(
                new Commands.Command
                {
                    PoolCreate = new Commands.PoolCreate
                    {
                        Name = cli.Get(name),
                        PgNum = cli.Get(pgNum),
                        Size = cli.Get(size),
                        MinSize = cli.Get(minSize),
                        CrushRule = cli.Get(rule),
                        Force = cli.Get(force),
                    },
                },
                ct));
    }

    private static Command CreateListCommand()
    {
        Option<bool> detail = new("--long", "-l") { Description = "Show each pool's size, PG count and CRUSH rule." };
        return new Command("ls", "List pools.") { detail }.WithAction(async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            IReadOnlyList<PoolView> pools = [.. map.Pools.Values.Select(p => PoolView.From(p, map))];
            cli.Show(
                pools,
                output =>
                {
                    foreach (PoolView pool in pools)
                    {
                        output.WriteLine(cli.Get(detail) ? pool.Line : pool.Name);
                    }
                });
        });
    }

    private static Command CreateRemoveCommand()
    {
        Argument<string> name = CreateNameArgument();
        Argument<string> confirmName = new("confirm-pool")
            { Description = "Pool name, repeated to confirm that all its objects will be deleted." };
        Option<bool> confirm = OsdMarkCommands.CreateConfirmOption("Remove the pool even if it contains objects or volumes.");
        Option<bool> force = new("--force")
            { Description = "Remove the pool even if it has open volumes. I/O to those volumes fails. Implies --yes-i-really-mean-it." };
        return new Command("rm", "Remove a pool and all its objects.") { name, confirmName, confirm, force }.WithAction((cli, ct) =>
        {
            Commands.PoolRemove remove = new()
            {
                Name = cli.Get(name), ConfirmName = cli.Get(confirmName), Confirm = cli.Get(confirm), Force = cli.Get(force),
            };
            return cli.ExecuteCommandAsync(new Commands.Command { PoolRemove = remove }, ct);
        });
    }

    private static Command CreateRenameCommand()
    {
        Argument<string> name = CreateNameArgument();
        Argument<string> newName = new("new-name") { Description = "New name of the pool." };
        return new Command("rename", "Rename a pool.") { name, newName }.WithAction((cli, ct) =>
            cli.ExecuteCommandAsync(
                new Commands.Command { PoolRename = new Commands.PoolRename { Name = cli.Get(name), NewName = cli.Get(newName) } }, ct));
    }

    private static Command CreateSetCommand()
    {
        Argument<string> name = CreateNameArgument();
        Argument<string> variable = new("variable")
        {
            Description = $"Pool setting: one of {string.Join(", ", PoolOptions.All.Select(static o => o.Name))}.",
        };
        Argument<string> value = new("value") { Description = "New value. Sizes and durations can have units, such as 10GiB or 12h." };
        Option<bool> force = new("--force")
            { Description = "Allow a pool size of 1, or a size that requires more replicas than CRUSH can place." };
        return new Command("set", "Change a pool setting.") { name, variable, value, force }.WithAction((cli, ct) =>
        {
            Commands.PoolSet set =
                new() { Pool = cli.Get(name), Variable = cli.Get(variable), Value = cli.Get(value), Force = cli.Get(force) };
            long? number = PoolOptions.Find(set.Variable)?.Unit switch
            {
                PoolOptionUnit.Bytes => QuantityParser.ParseBytes(set.Value),
                PoolOptionUnit.Seconds => (long?)QuantityParser.ParseDuration(set.Value)?.TotalSeconds,
                _ => null,
            };
            set.Value = number?.ToString(CultureInfo.InvariantCulture) ?? set.Value;
            return cli.ExecuteCommandAsync(new Commands.Command { PoolSet = set }, ct);
        });
    }

    private static Command CreateGetCommand()
    {
        Argument<string> name = CreateNameArgument();
        Argument<string> variable = new("variable") { Description = "Pool setting to show, or 'all'.", DefaultValueFactory = _ => "all" };
        return new Command("get", "Show pool settings.") { name, variable }.WithAction(async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            KeyValuePair<string, string>[] all = [.. PoolOptions.GetAll(map.RequirePool(cli.Get(name)), map)];
            string requested = cli.Get(variable);
            KeyValuePair<string, string>[] shown = [.. all.Where(v => requested == "all" || v.Key == requested)];
            if (shown.Length == 0)
            {
                throw new CliException(
                    ErrorCode.OptionUnknown,
                    $"unknown pool setting '{requested}': expected one of {string.Join(", ", all.Select(v => v.Key))}");
            }

            cli.Show<IReadOnlyDictionary<string, string>>(
                shown.ToDictionary(),
                output =>
                {
                    foreach ((string key, string value) in shown)
                    {
                        output.WriteLine($"{key}: {value}");
                    }
                });
        });
    }

    private static Argument<string> CreateNameArgument() => new("pool") { Description = "Pool name." };
}
