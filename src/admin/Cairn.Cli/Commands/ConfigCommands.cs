using Cairn.Admin.Config;
using Cairn.Cli.Shell;

namespace Cairn.Cli.Commands;

/// <summary>`cairn config`.</summary>
internal static class ConfigCommands
{
    private static Parameter<string> Section =>
        Text("who", "Configuration section: global, mon, osd, or a single daemon such as osd.3.");

    public static Command Create() =>
        Group(
            "config",
            "Manage the central configuration and show the running configuration of daemons.",
            DefineSet(),
            DefineRemove(),
            DefineGet(),
            DefineDump(),
            DefineShow(),
            DefineHelp()
        );

    private static Command DefineSet() =>
        Define(
            "set",
            "Set an option. Running daemons apply the change within seconds, unless the option requires a restart.",
            Section,
            Text("option", "Option name."),
            Text("value", "Option value."),
            (cli, section, name, value) => cli.ShowAsync(cli.Admin.Config.SetAsync(section, name, value, cli.Token))
        );

    private static Command DefineRemove() =>
        Define(
            "rm",
            "Remove an option from the central configuration, "
                + "so that the value from the configuration file or the default applies.",
            Section,
            Text("option", "Option name."),
            (cli, section, name) => cli.ShowAsync(cli.Admin.Config.RemoveAsync(section, name, cli.Token))
        );

    private static Command DefineGet() =>
        Define(
            "get",
            "Show the central configuration options that apply to a daemon. "
                + "If an option is listed more than once, the last entry takes effect.",
            Text("daemon", "Daemon name, for example osd.3."),
            ListAsync
        );

    private static Command DefineDump() =>
        Define("dump", "Show all options in the central configuration.", cli => ListAsync(cli, daemon: ""));

    private static Command DefineShow() =>
        Define(
            "show",
            "Show the effective configuration of a running daemon and the source of each value.",
            Text("daemon", "Daemon name, for example osd.3 or mon.a."),
            Text("option", "Option name, or part of one.").Default(""),
            Flag("--all", "Include options that are set to their default value."),
            ShowEffectiveAsync
        );

    private static Command DefineHelp() =>
        Define(
            "help",
            "Describe the available configuration options, with their defaults and allowed values.",
            Text("option", "Option name, or part of one. Default: all options.").Default(""),
            (cli, filter) => cli.Show(ConfigAdmin.Describe(filter), static options => options.Select(FormatOption))
        );

    /// <summary>Shows the central options that apply to a daemon, or all of them if its name is empty.</summary>
    private static async Task ListAsync(Invocation cli, string daemon)
    {
        IReadOnlyList<CentralOption> options = await cli.Admin.Config.ListAsync(daemon, cli.Token);
        await cli.Show(options, FormatCentralOptions);
    }

    private static async Task ShowEffectiveAsync(Invocation cli, string daemon, string filter, bool all)
    {
        IReadOnlyList<EffectiveOption> options = await cli.Admin.Config.GetEffectiveAsync(
            daemon,
            filter,
            all,
            cli.Token
        );
        await cli.Show(options, FormatEffectiveOptions);
    }

    private static IEnumerable<string> FormatCentralOptions(IReadOnlyList<CentralOption> options) =>
        TextTable.Format("WHO|OPTION|VALUE", options, static option => [option.Who, option.Name, option.Value]);

    private static IEnumerable<string> FormatEffectiveOptions(IReadOnlyList<EffectiveOption> options) =>
        TextTable.Format("OPTION|VALUE|SOURCE|AFTER RESTART", options, static option =>
            [option.Name, option.Value, option.Origin, option.Next]
        );

    private static string FormatOption(OptionDescription option)
    {
        string defaultValue = option.Default ?? "(none)";
        string allowed = option.Allowed.Length > 0 ? $"   ({option.Allowed})" : "";
        string restartNote = option.RequiresRestart ? " Requires a restart." : "";
        return $"{option.Name} = {defaultValue}{allowed}\n    {option.Description}{restartNote}";
    }
}
