using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Commands;
using static Cairn.Cli.Osds.Crush.CrushArguments;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds.Crush;

/// <summary>`cairn osd crush rule`.</summary>
internal static class CrushRuleCommands
{
    private static readonly Argument<string> Name = CreateArgument("name", "Rule name.");

    public static Command Create() => new("rule", "Manage the CRUSH rules that pools use to select OSDs.")
    {
        CreateListCommand(),
        CreateNewRuleCommand(
            "create-replicated", "Create a rule for replicated pools that places each replica in a different failure domain.",
            PoolKind.Replicated),
        CreateNewRuleCommand(
            "create-erasure",
            "Create a rule of the erasure type (indep mode), for compatibility with Ceph. Cairn does not support erasure-coded pools.",
            PoolKind.Erasure),
        CreateRemoveCommand(),
        CreateRenameCommand(),
    };

    private static Command CreateListCommand() => new Command("ls", "List CRUSH rules.").WithAction(async (cli, ct) =>
    {
        OsdMap map = await cli.Monitors.GetMapAsync(ct);
        IReadOnlyList<string> names = [.. map.Crush.Rules.Values.Select(r => r.Name)];
        cli.Show(names, output => CrushShowCommands.WriteLines(output, names));
    });

    private static Command CreateNewRuleCommand(string verb, string description, PoolKind kind)
    {
        Argument<string> root = CreateArgument("root", "Root bucket of the rule, such as default.");
        Argument<string> domain = CreateArgument(
            "failure-domain", "Failure domain: the bucket type across which replicas are spread, such as host, rack or osd.");
        Argument<string> deviceClass = new("class") { Description = "Use only devices of this class.", DefaultValueFactory = _ => "" };
        return new Command(verb, description) { Name, root, domain, deviceClass }.WithAction((cli, ct) => cli.ExecuteCommandAsync(
            new Change
            {
                CrushRuleCreate = new CrushRuleCreate
                {
                    Name = cli.Get(Name),
                    Root = cli.Get(root),
                    FailureDomain = cli.Get(domain),
                    DeviceClass = cli.Get(deviceClass),
                    Kind = kind,
                },
            },
            ct));
    }

    private static Command CreateRemoveCommand() =>
        new Command("rm", "Remove a CRUSH rule that is not used by any pool.") { Name }.WithAction((cli, ct) =>
        cli.ExecuteCommandAsync(new Change { CrushRuleRemove = new CrushRuleRemove { Name = cli.Get(Name) } }, ct));

    private static Command CreateRenameCommand()
    {
        Argument<string> name = CreateArgument("new-name", "New name of the rule.");
        return new Command("rename", "Rename a CRUSH rule.") { Name, name }.WithAction((cli, ct) =>
            cli.ExecuteCommandAsync(
                new Change { CrushRuleRename = new CrushRuleRename { Name = cli.Get(Name), NewName = cli.Get(name) } }, ct));
    }
}
