using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds;

/// <summary>`cairn osd blocklist`: manages the clients whose operations the OSDs temporarily reject.</summary>
internal static class OsdBlocklistCommands
{
    private static readonly Argument<string> ClientArgument =
        new("client") { Description = "Client name (client.backup), or a single instance of it (client.backup:1234567)." };

    public static Command Create() => new("blocklist", "Manage the blocklist. OSDs reject all requests from blocklisted clients.")
        { CreateAddCommand(), CreateRemoveCommand(), CreateListCommand() };

    private static Command CreateAddCommand()
    {
        Option<TimeSpan> duration = ArgumentFactory.CreateDurationOption("--ttl", "Duration of the blocklist entry.", "1h");
        return new Command(
            "add", "Add a client to the blocklist. When the command succeeds, all running OSDs reject further operations from the client, "
                + "including queued ones. An OSD that can reach other OSDs but no monitor may continue to serve the client until it is "
                + "marked down; in that case, the command fails and reports that OSD.") { ClientArgument, duration }.WithAction(
                    async (cli, ct) =>
        {
            BlocklistAdd entry = new() { Entity = cli.Get(ClientArgument), DurationMs = (ulong)cli.Get(duration).TotalMilliseconds };
            CommandResult result = await cli.Monitors.ExecuteCommandAsync(new Change { BlocklistAdd = entry }, ct);
            using OsdAdminClients osds = new(cli.Config, cli.Time);
            IReadOnlyList<OsdId> unconfirmed = await new EpochWaiter(cli.Monitors, osds).WaitAsync(new Epoch(result.Epoch), ct);
            if (unconfirmed.Count > 0)
            {
                string names = string.Join(", ", unconfirmed.Select(static o => $"osd.{o.Value}"));
                throw new CliException(
                    ErrorCode.OutcomeUnknown,
                    $"{result.Message}, but {names} did not acknowledge the change and may still accept the client's operations; "
                    + "run this command again, or mark those OSDs down");
            }

            cli.Show(CommandResultView.From(result), output => output.WriteLine(result.Message));
        });
    }

    private static Command CreateRemoveCommand() =>
        new Command("rm", "Remove a client from the blocklist.") { ClientArgument }.WithAction((cli, ct) =>
        cli.ExecuteCommandAsync(new Change { BlocklistRemove = new BlocklistRemove { Entity = cli.Get(ClientArgument) } }, ct));

    private static Command CreateListCommand() =>
        new Command("ls", "List blocklisted clients and when their entries expire.").WithAction(async (cli, ct) =>
    {
        OsdMap map = await cli.Monitors.GetMapAsync(ct);
        // Blocklist entries expire according to the monitors' own clock. A monitor of an older release does not report that clock, and uses
        // Unix time.
        long clockMs = (await cli.Monitors.GetMonStatAsync(ct)).ClockMs;
        DateTimeOffset zero = clockMs == 0 ? DateTimeOffset.UnixEpoch : cli.Time.GetUtcNow() - TimeSpan.FromMilliseconds(clockMs);
        IReadOnlyDictionary<string, string> all = map.Blocklist.ToDictionary(
            b => b.Key, b => zero.AddMilliseconds(b.Value).ToString("yyyy-MM-ddTHH:mm:ssZ", null));
        cli.Show(all, output =>
        {
            foreach ((string who, string until) in all)
            {
                output.WriteLine($"{who} until {until}");
            }
        });
    });
}
