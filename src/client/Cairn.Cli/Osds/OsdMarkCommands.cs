using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Commands = Cairn.Maps.Commands;

namespace Cairn.Cli.Osds;

/// <summary>Commands with which an administrator overrides an OSD's state and its share of the data.</summary>
internal static class OsdMarkCommands
{
    public static Command CreateMarkOutCommand() => CreateMarkCommand(
        "out", "Mark OSDs out, so that their data moves to other OSDs. The OSDs stay out until they are marked in.", static osds => new()
    {
        OsdOut = new Commands.OsdOut { Osds = { osds } },
    });

    public static Command CreateMarkInCommand() =>
        CreateMarkCommand("in", "Mark OSDs in, so that PGs are mapped to them again.", static osds => new()
    {
        OsdIn = new Commands.OsdIn { Osds = { osds } },
    });

    public static Command CreateMarkDownCommand() =>
        CreateMarkCommand("down", "Mark OSDs down. An OSD that is still running is marked up again automatically.", static osds => new()
    {
        OsdDown = new Commands.OsdDown { Osds = { osds } },
    });

    public static Command CreateReweightCommand()
    {
        Argument<OsdId> osd = ArgumentFactory.CreateOsdArgument();
        Argument<double> weight = ArgumentFactory.CreateDecimalParameter("weight", "Override weight, from 0 (out) to 1.");
        return new Command("reweight", "Set an OSD's override weight. Values below 1 move some of its PGs to other OSDs.") { osd,
            weight }.WithAction((cli, ct) =>
            cli.ExecuteCommandAsync(
                new Commands.Command { OsdReweight = new Commands.OsdReweight { Osd = cli.Get(osd).Value, Weight = cli.Get(weight) } },
                ct));
    }

    public static Command CreateSetPrimaryAffinityCommand()
    {
        Argument<OsdId> osd = ArgumentFactory.CreateOsdArgument();
        Argument<double> affinity = ArgumentFactory.CreateDecimalParameter(
            "affinity", "Primary affinity, from 0 (avoid using the OSD as primary) to 1.");
        return new Command("primary-affinity", "Set how likely an OSD is to be chosen as primary.") { osd, affinity }.WithAction(
            (cli, ct) =>
            cli.ExecuteCommandAsync(
                new Commands.Command
                {
                    OsdPrimaryAffinity = new Commands.OsdPrimaryAffinity { Osd = cli.Get(osd).Value, Affinity = cli.Get(affinity) },
                },
                ct));
    }

    public static Command CreateMarkLostCommand()
    {
        Argument<OsdId> osd = ArgumentFactory.CreateOsdArgument();
        Option<bool> confirm = CreateConfirmOption("Confirm that writes stored only on this OSD may be permanently lost.");
        return new Command(
            "lost", "Mark an OSD as permanently lost, so that PGs stop waiting for data that may exist only on that OSD.") { osd,
            confirm }.WithAction((cli, ct) =>
            cli.ExecuteCommandAsync(
                new Commands.Command { OsdLost = new Commands.OsdLost { Osd = cli.Get(osd).Value, Confirm = cli.Get(confirm) } }, ct));
    }

    internal static Option<bool> CreateConfirmOption(string consequence) => new("--yes-i-really-mean-it") { Description = consequence };

    private static Command CreateMarkCommand(string name, string description, Func<IReadOnlyList<int>, Commands.Command> change)
    {
        Argument<string[]> osds = OsdSelector.CreateArgument();
        return new Command(name, description) { osds }.WithAction(async (cli, ct) =>
            await cli.ExecuteCommandAsync(change(await OsdSelector.ResolveAsync(cli, cli.Get(osds), ct)), ct));
    }
}
