using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps.Records;
using Cairn.Messaging.ControlPlane;
using Grpc.Core;

namespace Cairn.Cli.Log;

/// <summary>`cairn log`: who ran which command, and how the cluster's health changed.</summary>
internal static class LogCommand
{
    private const string Commands = "command";
    private const string Health = "health";

    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(1);

    public static Command Create()
    {
        Argument<string[]> text = new("text")
        {
            Description = "Only what has these words in it, as they stand: osd out 3, noout, OSD_DOWN.",
            Arity = ArgumentArity.ZeroOrMore,
        };
        Option<DateTimeOffset?> since = Time("--since", "Begin with this time: \"2 days ago\", yesterday, \"2026-12-21 14:00\".");
        Option<DateTimeOffset?> until = Time("--until", "End before this time.");
        Option<string?> who = new("--who")
        {
            Description = "Only commands of this client (client.admin), or from this address.", HelpName = "NAME",
        };
        Option<string?> what = new("--what")
        {
            Description = "Only commands, or only changes of health.", HelpName = $"{Commands}|{Health}",
        };
        what.AcceptOnlyFromAmong(Commands, Health);
        Option<uint> last = new("--last", "-n") { Description = "No more than so many, the newest." };
        Option<bool> follow = new("--follow") { Description = "Go on with what is yet to come, until interrupted." };
        return new Command("log", "Shows who had what done, and since when the cluster's health is what it is.")
        {
            text, since, until, who, what, last, follow,
        }.Runs((cli, cancellationToken) =>
        {
            if (cli.Get(follow) && cli.Get(until) is not null)
            {
                throw new CliException(ErrorCode.Usage, "say either --follow or --until");
            }

            RecordFilter filter = new()
            {
                SinceUnixMs = cli.Get(since)?.ToUnixTimeMilliseconds() ?? 0,
                UntilUnixMs = cli.Get(until)?.ToUnixTimeMilliseconds() ?? 0,
                Who = cli.Get(who) ?? "",
                Kind = cli.Get(what) switch { Commands => RecordKind.Command, Health => RecordKind.Health, _ => RecordKind.Any },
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
                await Task.Delay(Pause, cli.Time, cancellationToken);
            }
            catch (Exception) when (cancellationToken.IsCancellationRequested)
            {
                return;
            }
            catch (MonitorException e) when (e.Status == StatusCode.Unavailable)
            {
                cli.Error.WriteLine("cairn: lost the monitors, looking for them");
            }
        }
    }

    /// <summary>Shows the matching records, and advances the filter past them.</summary>
    private static async Task ShowAsync(Invocation cli, RecordFilter filter, CancellationToken cancellationToken)
    {
        foreach (ClusterRecord record in await cli.Monitors.ListAsync((m, options) => m.ReadLog(filter, options), cancellationToken))
        {
            RecordView view = RecordView.Of(record);
            cli.Show(view, view.Write);
            filter.After = record.Number;
            filter.Last = 0;
        }

        cli.Output.Flush();
    }

    private static Option<DateTimeOffset?> Time(string name, string description) => new(name)
    {
        Description = description,
        HelpName = "TIME",
        CustomParser = static result =>
        {
            string text = result.Tokens[0].Value;
            if (PastTime.ParseLoosely(text, TimeProvider.System.GetLocalNow()) is { } time)
            {
                return time;
            }

            result.AddError($"'{text}' is no time: expected \"2 days ago\", yesterday, 14:00 or \"2026-12-21 14:00\".");
            return null;
        },
    };
}
