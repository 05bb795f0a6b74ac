using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Command = System.CommandLine.Command;
using Wire = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Config;

/// <summary>`cairn config`: manages the options stored by the monitors, which override those in configuration files.</summary>
internal static class ConfigCommands
{
    private static readonly Argument<string> EntityArgument = new("who")
        { Description = "Configuration section: global, mon, osd, or a single daemon such as osd.3." };
    private static readonly Argument<string> Name = new("name") { Description = "Option name." };

    public static Command Create() => new("config", "Manage the central configuration and show the running configuration of daemons.")
    {
        CreateSetCommand(), CreateRemoveCommand(), CreateGetCommand(), CreateDumpCommand(), CreateShowCommand(), CreateHelpCommand(),
    };

    private static Command CreateSetCommand()
    {
        Argument<string> value = new("value") { Description = "Option value." };
        Command set = new("set", "Set an option. Running daemons apply the change within seconds, unless the option requires a restart.")
            { EntityArgument, Name, value };
        return set.WithAction(async (cli, cancellationToken) =>
        {
            ConfigSet change = new() { Section = cli.Get(EntityArgument), Name = cli.Get(Name), Value = cli.Get(value) };
            await cli.ExecuteCommandAsync(new Wire { ConfigSet = change }, cancellationToken);
            if (KnownOptions.Find(cli.Get(Name)) is { RequiresRestart: true } option)
            {
                await cli.Error.WriteLineAsync($"{option.Name} takes effect when the daemons are restarted");
            }
        });
    }

    private static Command CreateShowCommand()
    {
        Argument<string> daemon = new("daemon") { Description = "Daemon name, for example osd.3 or mon.a." };
        Argument<string> part = new("name") { Description = "Option name, or part of one.", DefaultValueFactory = _ => "" };
        Option<bool> all = new("--all") { Description = "Include options that are set to their default value." };
        Command show = new("show", "Show the effective configuration of a running daemon and the source of each value.")
            { daemon, part, all };
        return show.WithAction(async (cli, cancellationToken) =>
        {
            string filter = OptionCatalog.NormalizeName(cli.Get(part));
            bool includeDefaults = cli.Get(all) || filter.Length > 0;
            ShowConfigReply reply = await DaemonConfigQuery.QueryAsync(cli, cli.Get(daemon), includeDefaults, cancellationToken);
            IReadOnlyList<EffectiveOptionView> view =
            [
                .. reply.Options.Where(o => o.Name.Contains(filter, StringComparison.Ordinal))
                    .Select(static o => new EffectiveOptionView(o.Name, o.Value, o.Origin, o.PendingValue)),
            ];
            if (view.Count == 0 && filter.Length > 0)
            {
                throw new CliException(ErrorCode.OptionUnknown, $"no option matches '{filter}'");
            }

            cli.Show(view, output =>
            {
                TextTable table = new("OPTION", "VALUE", "SOURCE", "AFTER RESTART");
                foreach (EffectiveOptionView option in view)
                {
                    table.AddRow(option.Name, option.Value, option.Origin, option.Next);
                }

                table.Write(output);
            });
        });
    }

    private static Command CreateRemoveCommand() =>
        new Command(
            "rm", "Remove an option from the central configuration, so that the value from the configuration file or the default applies.")
            { EntityArgument, Name }.WithAction(
        (cli, cancellationToken) => cli.ExecuteCommandAsync(
            new Wire { ConfigRemove = new ConfigRemove { Section = cli.Get(EntityArgument), Name = cli.Get(Name) } }, cancellationToken));

    private static Command CreateGetCommand()
    {
        Argument<string> entity = new("entity") { Description = "Daemon name, for example osd.3." };
        return new Command(
            "get", "Show the central configuration options that apply to a daemon. If an option is listed more than once, "
                + "the last entry takes effect.") { entity }.WithAction(
            (cli, cancellationToken) => ShowCentralConfigAsync(cli, cli.Get(entity), cancellationToken));
    }

    private static Command CreateDumpCommand() =>
        new Command("dump", "Show all options in the central configuration.").WithAction((cli, cancellationToken) =>
        ShowCentralConfigAsync(cli, "", cancellationToken));

    private static Command CreateHelpCommand()
    {
        Argument<string> part = new("name")
        {
            Description = "Option name, or part of one. Default: all options.", DefaultValueFactory = _ => "",
        };
        Command help = new("help", "Describe the available configuration options, with their defaults and allowed values.") { part };
        return help.WithAction((cli, _) =>
        {
            string filter = OptionCatalog.NormalizeName(cli.Get(part));
            IReadOnlyList<OptionView> found =
            [
                .. KnownOptions.All.Where(o => o.Name.Contains(filter, StringComparison.Ordinal)).Select(OptionView.From),
            ];
            if (found.Count == 0)
            {
                throw new CliException(ErrorCode.OptionUnknown, $"no option matches '{filter}'");
            }

            cli.Show(found, output =>
            {
                foreach (OptionView option in found)
                {
                    output.WriteLine(
                        $"{option.Name} = {option.Default ?? "(none)"}{(option.Allowed.Length > 0 ? $"   ({option.Allowed})" : "")}");
                    output.WriteLine($"    {option.Description}{(option.RequiresRestart ? " Requires a restart." : "")}");
                }
            });
            return Task.CompletedTask;
        });
    }

    private static async Task ShowCentralConfigAsync(Invocation cli, string entity, CancellationToken cancellationToken)
    {
        GetConfigReply reply = await cli.Monitors.CallAsync(
            (m, options) => m.GetConfigAsync(new GetConfigRequest { Entity = entity }, options), cancellationToken);
        IReadOnlyList<ConfigView> view = [.. reply.Options.Select(static o => new ConfigView(o.Section, o.Name, o.Value))];
        cli.Show(
            view,
            output =>
            {
                TextTable table = new("WHO", "OPTION", "VALUE");
                foreach (ConfigView option in view)
                {
                    table.AddRow(option.Who, option.Name, option.Value);
                }

                table.Write(output);
            });
    }
}

/// <param name="Next">The value after a restart, or empty if it is the same.</param>
internal sealed record EffectiveOptionView(string Name, string Value, string Origin, string Next);

internal sealed record ConfigView(string Who, string Name, string Value);

/// <param name="Default">The default value, or null if the option must be set wherever it is needed.</param>
/// <param name="Allowed">The allowed values, such as "between 1 and 64". Empty if any value of the option's type is allowed.</param>
internal sealed record OptionView(string Name, string Kind, string? Default, string Allowed, string Description, bool RequiresRestart)
{
    public static OptionView From(ConfigOption option) => new(
        option.Name,
        option.Kind.ToString().ToLowerInvariant(),
        option.Default,
        option.Choices.Count > 0 ? string.Join(", ", option.Choices) : OptionValueParser.FormatRange(option),
        option.Doc,
        option.RequiresRestart);
}
