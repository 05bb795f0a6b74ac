using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Command = System.CommandLine.Command;
using Wire = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Config;

/// <summary>`cairn config`: options that the monitors keep. They take the place of those in files.</summary>
internal static class ConfigCommands
{
    private static readonly Argument<string> Who = new("who") { Description = "Whose: global, mon, osd, or one daemon's, such as osd.3." };
    private static readonly Argument<string> Name = new("name") { Description = "The option." };

    public static Command Create() => new("config", "Options that the monitors keep for all, and those by which a daemon goes.")
    {
        Set(), Remove(), Get(), Dump(), Show(), Explain(),
    };

    private static Command Set()
    {
        Argument<string> value = new("value") { Description = "Its value." };
        Command set = new("set", "Sets an option. Daemons that run obey within seconds, if they can.") { Who, Name, value };
        return set.Runs(async (cli, cancellationToken) =>
        {
            ConfigSet change = new() { Section = cli.Get(Who), Name = cli.Get(Name), Value = cli.Get(value) };
            await cli.ApplyAsync(new Wire { ConfigSet = change }, cancellationToken);
            if (KnownOptions.Find(cli.Get(Name)) is { TakesRestart: true } option)
            {
                await cli.Error.WriteLineAsync($"daemons go by {option.Name} from their next start on");
            }
        });
    }

    private static Command Show()
    {
        Argument<string> daemon = new("daemon") { Description = "osd.3, or mon.a." };
        Argument<string> part = new("name") { Description = "An option, or a part of its name.", DefaultValueFactory = _ => "" };
        Option<bool> all = new("--all") { Description = "Those at their defaults, too." };
        Command show = new("show", "Shows by which options a daemon goes now, and where each comes from.") { daemon, part, all };
        return show.Runs(async (cli, cancellationToken) =>
        {
            string wanted = OptionCatalog.Normalize(cli.Get(part));
            bool isAll = cli.Get(all) || wanted.Length > 0;
            ShowConfigReply reply = await DaemonOptions.AskAsync(cli, cli.Get(daemon), isAll, cancellationToken);
            IReadOnlyList<OptionInForceView> view =
            [
                .. reply.Options.Where(o => o.Name.Contains(wanted, StringComparison.Ordinal))
                    .Select(static o => new OptionInForceView(o.Name, o.Value, o.Origin, o.Next)),
            ];
            if (view.Count == 0 && wanted.Length > 0)
            {
                throw new CliException(ErrorCode.OptionUnknown, $"there is no option '{wanted}'");
            }

            cli.Show(view, output =>
            {
                TextTable table = new("OPTION", "VALUE", "FROM", "AFTER A RESTART");
                foreach (OptionInForceView option in view)
                {
                    table.Add(option.Name, option.Value, option.Origin, option.Next);
                }

                table.Write(output);
            });
        });
    }

    private static Command Remove() => new Command("rm", "Removes an option: then files and defaults hold again.") { Who, Name }.Runs(
        (cli, cancellationToken) => cli.ApplyAsync(
            new Wire { ConfigRemove = new ConfigRemove { Section = cli.Get(Who), Name = cli.Get(Name) } }, cancellationToken));

    private static Command Get()
    {
        Argument<string> entity = new("entity") { Description = "A daemon: osd.3." };
        return new Command("get", "Shows what the monitors keep for one daemon; the last of several lines holds.") { entity }.Runs(
            (cli, cancellationToken) => ShowAsync(cli, cli.Get(entity), cancellationToken));
    }

    private static Command Dump() => new Command("dump", "Shows all options that the monitors keep.").Runs((cli, cancellationToken) =>
        ShowAsync(cli, "", cancellationToken));

    private static Command Explain()
    {
        Argument<string> part = new("name")
        {
            Description = "An option, or a part of its name. Else all are shown.", DefaultValueFactory = _ => "",
        };
        Command help = new("help", "Shows what options there are, in files and here: their defaults, ranges and meaning.") { part };
        return help.Runs((cli, _) =>
        {
            string wanted = OptionCatalog.Normalize(cli.Get(part));
            IReadOnlyList<OptionView> found =
            [
                .. KnownOptions.All.Where(o => o.Name.Contains(wanted, StringComparison.Ordinal)).Select(OptionView.Of),
            ];
            if (found.Count == 0)
            {
                throw new CliException(ErrorCode.OptionUnknown, $"there is no option '{wanted}'");
            }

            cli.Show(found, output =>
            {
                foreach (OptionView option in found)
                {
                    output.WriteLine(
                        $"{option.Name} = {option.Default ?? "(none)"}{(option.Allowed.Length > 0 ? $"   ({option.Allowed})" : "")}");
                    output.WriteLine($"    {option.Description}{(option.TakesRestart ? " Holds from the next start on." : "")}");
                }
            });
            return Task.CompletedTask;
        });
    }

    private static async Task ShowAsync(Invocation cli, string entity, CancellationToken cancellationToken)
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
                    table.Add(option.Who, option.Name, option.Value);
                }

                table.Write(output);
            });
    }
}

/// <param name="Next">The value after a restart, or empty if it is the same.</param>
internal sealed record OptionInForceView(string Name, string Value, string Origin, string Next);

internal sealed record ConfigView(string Who, string Name, string Value);

/// <param name="Default">Null: it has to be set where it is needed.</param>
/// <param name="Allowed">"between 1 and 64"; empty: any value of its kind.</param>
internal sealed record OptionView(string Name, string Kind, string? Default, string Allowed, string Description, bool TakesRestart)
{
    public static OptionView Of(ConfigOption option) => new(
        option.Name,
        option.Kind.ToString().ToLowerInvariant(),
        option.Default,
        option.Choices.Count > 0 ? string.Join(", ", option.Choices) : OptionValue.RangeOf(option),
        option.Doc,
        option.TakesRestart);
}
