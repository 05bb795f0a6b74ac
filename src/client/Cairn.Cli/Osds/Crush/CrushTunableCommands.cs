using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using static Cairn.Cli.Osds.Crush.CrushArguments;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds.Crush;

/// <summary>Commands that manage the CRUSH tunables. Changing a tunable can move most of the data.</summary>
internal static class CrushTunableCommands
{
    public static Command CreateSetProfileCommand()
    {
        Argument<string> profile = CreateArgument(
            "profile", "Tunables profile: legacy, argonaut, bobtail, firefly, hammer, jewel, optimal or default.");
        return new Command("tunables", "Set all CRUSH tunables to the values of a predefined profile.") { profile, Force }.WithAction(
            (cli, ct) =>
            cli.ExecuteCommandAsync(
                new Change { CrushSetTunables = new CrushSetTunables { Profile = cli.Get(profile), Force = cli.Get(Force) } }, ct));
    }

    public static Command CreateSetCommand()
    {
        Argument<string> name = CreateArgument("tunable", "Tunable name, such as choose_total_tries or chooseleaf_stable.");
        Argument<int> value = new("value") { Description = "New value of the tunable." };
        return new Command("set-tunable", "Set a single CRUSH tunable.") { name, value, Force }.WithAction(
            (cli, ct) => cli.ExecuteCommandAsync(
            new Change
            {
                CrushSetTunables = new CrushSetTunables
                {
                    Tunables = { new CrushSetTunables.Types.Tunable { Name = cli.Get(name), Value = cli.Get(value) } },
                    Force = cli.Get(Force),
                },
            },
            ct));
    }

    public static Command CreateShowCommand() =>
        new Command("show-tunables", "Show the current CRUSH tunables.").WithAction(async (cli, ct) =>
    {
        OsdMap map = await cli.Monitors.GetMapAsync(ct);
        IReadOnlyDictionary<string, string> values = CrushTunableNames.List(map.Crush.Tunables).ToDictionary(
            t => t.Name, t => FormatNumber(t.Value));
        cli.Show(values, output => CrushShowCommands.WriteLines(output, values.Select(v => $"{v.Key} {v.Value}")));
    });
}
