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
            Define(
                "set",
                "Set an option. Running daemons apply the change within seconds, unless the option requires a restart.",
                Section,
                Text("option", "Option name."),
                Text("value", "Option value."),
                (cli, section, name, value) => cli.ShowAsync(cli.Admin.Config.SetAsync(section, name, value, cli.Token))
            ),
            Define(
                "rm",
                "Remove an option from the central configuration, so that the value from the configuration file or the default applies.",
                Section,
                Text("option", "Option name."),
                (cli, section, name) => cli.ShowAsync(cli.Admin.Config.RemoveAsync(section, name, cli.Token))
            ),
            Define(
                "get",
                "Show the central configuration options that apply to a daemon. If an option is listed more than once, the last entry takes "
                    + "effect.",
                Text("daemon", "Daemon name, for example osd.3."),
                ListAsync
            ),
            Define("dump", "Show all options in the central configuration.", cli => ListAsync(cli, "")),
            Define(
                "show",
                "Show the effective configuration of a running daemon and the source of each value.",
                Text("daemon", "Daemon name, for example osd.3 or mon.a."),
                Text("option", "Option name, or part of one.").Default(""),
                Flag("--all", "Include options that are set to their default value."),
                (cli, daemon, filter, all) =>
                    cli.ShowAsync(cli.Admin.Config.GetEffectiveAsync(daemon, filter, all, cli.Token), static options =>
                        TextTable.Format("OPTION|VALUE|SOURCE|AFTER RESTART", options, o =>
                            [o.Name, o.Value, o.Origin, o.Next]
                        )
                    )
            ),
            Define(
                "help",
                "Describe the available configuration options, with their defaults and allowed values.",
                Text("option", "Option name, or part of one. Default: all options.").Default(""),
                (cli, filter) =>
                    cli.Show(ConfigAdmin.Describe(filter), static options =>
                        options.Select(static o =>
                            $"{o.Name} = {o.Default ?? "(none)"}{(o.Allowed.Length > 0 ? $"   ({o.Allowed})" : "")}\n"
                            + $"    {o.Description}{(o.RequiresRestart ? " Requires a restart." : "")}"
                        )
                    )
            )
        );

    private static Task ListAsync(Invocation cli, string daemon) =>
        cli.ShowAsync(cli.Admin.Config.ListAsync(daemon, cli.Token), static all =>
            TextTable.Format("WHO|OPTION|VALUE", all, o => [o.Who, o.Name, o.Value])
        );
}
