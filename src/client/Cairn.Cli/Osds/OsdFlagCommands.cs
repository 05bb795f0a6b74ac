using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Commands = Cairn.Maps.Commands;

namespace Cairn.Cli.Osds;

/// <summary>Commands that set cluster flags, per-OSD flags and full ratios.</summary>
internal static class OsdFlagCommands
{
    public static Command CreateSetCommand()
    {
        Argument<string[]> flags = CreateFlagsArgument();
        return new Command("set", "Set cluster-wide flags.") { flags }.WithAction((cli, ct) =>
            cli.ExecuteCommandAsync(new Commands.Command { ChangeFlags = new Commands.ChangeFlags { Set = { cli.Get(flags) } } }, ct));
    }

    public static Command CreateUnsetCommand()
    {
        Argument<string[]> flags = CreateFlagsArgument();
        return new Command("unset", "Unset cluster-wide flags.") { flags }.WithAction((cli, ct) =>
            cli.ExecuteCommandAsync(new Commands.Command { ChangeFlags = new Commands.ChangeFlags { Unset = { cli.Get(flags) } } }, ct));
    }

    public static Command CreateSetGroupCommand() =>
        CreateGroupFlagCommand("set-group", "Set noout on specific OSDs, so that they are not marked out while down.", release: false);

    public static Command CreateUnsetGroupCommand() =>
        CreateGroupFlagCommand("unset-group", "Unset noout on specific OSDs.", release: true);

    public static Command CreateSetRatiosCommand()
    {
        Option<double?> nearfull = new("--nearfull")
            { Description = "Fraction of an OSD's capacity above which a health warning is raised." };
        Option<double?> backfillfull = new("--backfillfull")
            { Description = "Fraction of an OSD's capacity above which the OSD no longer accepts backfill." };
        Option<double?> full = new("--full")
            { Description = "Fraction of an OSD's capacity above which client writes to the OSD are refused." };
        return new Command("set-ratios", "Set the nearfull, backfillfull and full ratios.") { nearfull, backfillfull, full }.WithAction(
            (cli, ct) =>
        {
            Commands.SetFullRatios ratios = new();
            if (cli.Get(nearfull) is { } n)
            {
                ratios.Nearfull = n;
            }

            if (cli.Get(backfillfull) is { } b)
            {
                ratios.Backfillfull = b;
            }

            if (cli.Get(full) is { } f)
            {
                ratios.Full = f;
            }

            return cli.ExecuteCommandAsync(new Commands.Command { SetFullRatios = ratios }, ct);
        });
    }

    private static Command CreateGroupFlagCommand(string name, string description, bool release)
    {
        Argument<string> flag = new Argument<string>("flag") { Description = "Flag name. Only noout can be set per OSD." }
            .AcceptOnlyFromAmong("noout");
        Argument<string[]> osds = OsdSelector.CreateArgument();
        return new Command(name, description) { flag, osds }.WithAction(async (cli, ct) =>
        {
            Commands.OsdMaintenance maintenance = new()
            {
                Osds = { await OsdSelector.ResolveAsync(cli, cli.Get(osds), ct) }, Release = release,
                DisplayName = string.Join(' ', cli.Get(osds)),
            };
            await cli.ExecuteCommandAsync(new Commands.Command { OsdMaintenance = maintenance }, ct);
        });
    }

    private static Argument<string[]> CreateFlagsArgument()
    {
        Argument<string[]> argument = new("flag") { Description = OsdMapFlagNames.List, Arity = ArgumentArity.OneOrMore };
        argument.CompletionSources.Add(OsdMapFlagNames.Names);
        return argument;
    }
}
