using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps.Records;
using Cairn.Messaging.ControlPlane;
using Grpc.Core;

namespace Cairn.Cli.Log;

/// <summary>`cairn log`: shows who ran which command, and how the cluster's health changed.</summary>
internal static class LogCommand
{
    private const string Commands = "command";
    private const string Health = "health";

    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    public static Command Create()
    {
        Argument<string[]> text = new("text")
        {
            Description = "Show only entries that contain this exact text, for example: osd out 3, noout, OSD_DOWN.",
            Arity = ArgumentArity.ZeroOrMore,
        };
        Option<DateTimeOffset?> since = CreateTimeOption(
            "--since", "Show entries from this time onward, for example \"2 days ago\", yesterday or \"2026-12-21 14:00\".");
        Option<DateTimeOffset?> until = CreateTimeOption("--until", "Show entries before this time.");
        Option<string?> entity = new("--entity")
        {
            Description = "Show only commands from this client (such as client.admin) or address.", HelpName = "NAME",
        };
        Option<string?> type = new("--type")
        {
            Description = "Show only entries of this type: commands or health changes.", HelpName = $"{Commands}|{Health}",
        };
        type.AcceptOnlyFromAmong(Commands, Health);
        Option<uint> last = new("--last", "-n") { Description = "Maximum number of entries to show. The most recent entries are shown." };
        Option<bool> follow = new("--follow") { Description = "Show new entries as they arrive, until interrupted." };
        return new Command("log", "Show the cluster log of administrative commands and health changes.")
        {
            text, since, until, entity, type, last, follow,
        }.WithAction((cli, cancellationToken) =>
        {
            if (cli.Get(follow) && cli.Get(until) is not null)
            {
                throw new CliException(ErrorCode.Usage, "--follow and --until cannot be used together");
            }

            RecordFilter filter = new()
            {
                SinceUnixMs = cli.Get(since)?.ToUnixTimeMilliseconds() ?? 0,
                UntilUnixMs = cli.Get(until)?.ToUnixTimeMilliseconds() ?? 0,
                Sender = cli.Get(entity) ?? "",
                Kind = cli.Get(type) switch { Commands => RecordKind.Command, Health => RecordKind.Health, _ => RecordKind.Any },
                Text = string.Join(' ', cli.Get(text)),
                Last = cli.Get(last),
            };
            return cli.Get(follow) ? FollowAsync(cli, filter, cancellationToken) : ShowAsync(cli, filter, cancellationToken);
        });
    }

    private static async Task FollowAsync(Invocation cli, RecordFilter filter, CancellationToken cancellationToken)
    {
        while (!cancellationToken.IsCancellationRequested)
        {
            try
            {
                await ShowAsync(cli, filter, cancellationToken);
                await Task.Delay(PollInterval, cli.Time, cancellationToken);
            }
            catch (Exception) when (cancellationToken.IsCancellationRequested)
            {
                return;
            }
            catch (MonitorException e) when (e.Status == StatusCode.Unavailable)
            {
                cli.Error.WriteLine("cairn: lost the connection to the monitors; reconnecting");
            }
        }
    }

    /// <summary>Shows the matching records, and advances the filter past them.</summary>
    private static async Task ShowAsync(Invocation cli, RecordFilter filter, CancellationToken cancellationToken)
    {
        foreach (ClusterRecord record in await cli.Monitors.ReadStreamAsync((m, options) => m.ReadLog(filter, options), cancellationToken))
        {
            LogRecordView view = LogRecordView.From(record);
            cli.Show(view, view.Write);
            filter.After = record.Number;
            filter.Last = 0;
        }

        cli.Output.Flush();
    }

    private static Option<DateTimeOffset?> CreateTimeOption(string name, string description) => new(name)
    {
        Description = description,
        HelpName = "TIME",
        CustomParser = static result =>
        {
            string text = result.Tokens[0].Value;
            if (PastTimeParser.ParseLenient(text, TimeProvider.System.GetLocalNow()) is { } time)
            {
                return time;
            }

            result.AddError($"invalid time '{text}': expected a value such as \"2 days ago\", yesterday, 14:00 or \"2026-12-21 14:00\"");
            return null;
        },
    };
}
