using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Command = System.CommandLine.Command;
using Change = Cairn.Maps.Commands.Command;

namespace Cairn.Cli.Osds;

/// <summary>`cairn osd blocklist`: clients whose operations the OSDs refuse for a while.</summary>
internal static class OsdBlocklistCommands
{
    private static readonly Argument<string> Who =
        new("client") { Description = "client.backup, or one process of it: client.backup:1234567." };

    public static Command Create() => new("blocklist", "Fences clients off: OSDs refuse whatever they ask.") { Add(), Remove(), List() };

    private static Command Add()
    {
        Option<TimeSpan> duration = Arguments.Duration("--for", "How long.", "1h");
        return new Command("add", """
            Fences a client off. When this returns without an error, each OSD that is up knows it: nothing of the client is applied any
            more, not even what had waited there. An OSD that can't hear of it, cut off from all monitors but not from other OSDs, may go on
            until it is marked down: it is named.
            """) { Who, duration }.Runs(async (cli, ct) =>
        {
            BlocklistAdd ban = new() { Who = cli.Get(Who), DurationMs = (ulong)cli.Get(duration).TotalMilliseconds };
            CommandResult result = await cli.Monitors.ApplyAsync(new Change { BlocklistAdd = ban }, ct);
            using OsdAdmins osds = new(cli.Config, cli.Time);
            IReadOnlyList<OsdId> unaware = await new EpochAwareness(cli.Monitors, osds).WaitAsync(new Epoch(result.Epoch), ct);
            if (unaware.Count > 0)
            {
                string names = string.Join(", ", unaware.Select(static o => $"osd.{o.Value}"));
                throw new CliException(
                    ErrorCode.OutcomeUnknown,
                    $"{result.Message}, but {names} did not confirm it and may still carry out its operations: "
                    + "run this again, or mark them down");
            }

            cli.Show(ChangeView.Of(result), output => output.WriteLine(result.Message));
        });
    }

    private static Command Remove() => new Command("rm", "Lets a client in again.") { Who }.Runs((cli, ct) =>
        cli.ApplyAsync(new Change { BlocklistRemove = new BlocklistRemove { Who = cli.Get(Who) } }, ct));

    private static Command List() => new Command("ls", "Lists who is fenced off, and until when.").Runs(async (cli, ct) =>
    {
        OsdMap map = await cli.Monitors.MapAsync(ct);
        // Bans expire by the monitors' own clock. An older monitor reports none, and uses Unix time.
        long clockMs = (await cli.Monitors.MonStatAsync(ct)).ClockMs;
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
