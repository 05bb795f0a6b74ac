using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State.Balancing;
using Change = Cairn.Maps.Commands.Command;
using Command = System.CommandLine.Command;

namespace Cairn.Cli.Balancing;

/// <summary>`cairn balancer`: controls the automatic balancer, which runs on the monitor leader.</summary>
internal static class BalancerCommands
{
    private const string Mode = "balancer_mode";

    public static Command Create() =>
        new("balancer", "Manage the automatic balancer. To balance manually, use 'cairn osd balance'.")
    {
        CreateStatusCommand(), CreateOnOffCommand("on", "upmap", "Enable automatic balancing."),
        CreateOnOffCommand("off", "off", "Disable automatic balancing. Existing upmap entries are kept."), CreateSetModeCommand(),
    };

    private static Command CreateStatusCommand() =>
        new Command("status", "Show the balancer mode and how evenly PGs are distributed.").WithAction(async (cli, ct) =>
    {
        GetConfigReply config = await cli.Monitors.CallAsync(
            (m, options) => m.GetConfigAsync(new GetConfigRequest { Entity = "mon" }, options), ct);
        OsdMap map = await cli.Monitors.GetMapAsync(ct);
        double deviation = double.Parse(GetOptionValue(config, "upmap_max_deviation"), System.Globalization.CultureInfo.InvariantCulture);
        BalancerPlan remaining = UpmapBalancer.ComputePlan(map, map.Pools.Keys, int.MaxValue, deviation);
        BalancerView view = new(
            GetOptionValue(config, Mode), GetOptionValue(config, "target_max_misplaced_ratio"), remaining.DeviationBefore, remaining.Moves,
            map.PgUpmapItems.Count);
        cli.Show(view, output => view.Write(output));
    });

    private static Command CreateOnOffCommand(string verb, string mode, string description) =>
        new Command(verb, description).WithAction((cli, ct) => SetModeAsync(cli, mode, ct));

    private static Command CreateSetModeCommand()
    {
        Argument<string> mode = new Argument<string>("mode") { Description = "Balancer mode: upmap or off." }.AcceptOnlyFromAmong(
            "upmap", "off");
        return new Command("mode", "Set the balancer mode.") { mode }.WithAction((cli, ct) => SetModeAsync(cli, cli.Get(mode), ct));
    }

    private static Task SetModeAsync(Invocation cli, string mode, CancellationToken cancellationToken) =>
        cli.ExecuteCommandAsync(new Change { ConfigSet = new ConfigSet { Section = "mon", Name = Mode, Value = mode } }, cancellationToken);

    // Central options are listed least specific first. A monitor's own configuration file is not visible from here.
    private static string GetOptionValue(GetConfigReply config, string name) =>
        config.Options.LastOrDefault(o => o.Name == name)?.Value ?? KnownOptions.Find(name)!.Default!;
}
