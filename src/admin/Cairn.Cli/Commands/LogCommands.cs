using Cairn.Admin.Status;
using Cairn.Cli.Shell;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>The commands that show the cluster's history.</summary>
internal static class LogCommands
{
    public static Command Log =>
        Define(
            "log",
            "Show the cluster log of administrative commands, OSD changes and health changes.",
            Filter,
            Flag("--follow", "Show new entries as they arrive, until interrupted."),
            ShowLogAsync
        );

    public static Command Watch =>
        Define(
            "watch",
            "Show cluster events as they happen, or the notifications of an object, until interrupted.",
            Value<uint>("--last -n", "Number of recent events to show before streaming new ones.").Default(10),
            LeaseCommands.Watch,
            WatchAsync
        );

    public static Command Crash =>
        Group("crash", "Manage daemon crash reports.", DefineCrashList(), DefineCrashInfo(), DefineCrashArchive());

    private static Parameter<LogFilter> Filter
    {
        get
        {
            var text = Texts(
                    "text",
                    "Show only entries that contain this exact text, for example: osd.3, noout, OSD_DOWN."
                )
                .Optional();
            var since = PastTime(
                "--since",
                "Show entries from this time onward, for example \"2 days ago\", yesterday or \"2026-12-21 14:00\"."
            );
            var until = PastTime("--until", "Show entries before this time.");
            var entity = Text(
                "--entity NAME",
                "Show only commands from this client (such as client.admin) or address."
            );
            var type = Text(
                    "--type command|health|osd",
                    "Show only entries of this type: commands, health changes or OSD changes."
                )
                .OneOf("command", "health", "osd");
            var last = Value<uint>(
                "--last -n",
                "Maximum number of entries to show. The most recent entries are shown."
            );
            return Combine([text, since, until, entity, type, last], cli => new LogFilter(
                Text: string.Join(' ', text.Get(cli)!),
                Since: since.Get(cli),
                Until: until.Get(cli),
                Entity: entity.Get(cli) ?? "",
                Type: Enum.Parse<LogRecordType>(type.Get(cli) ?? "any", ignoreCase: true),
                Last: last.Get(cli)
            ));
        }
    }

    /// <summary>
    /// Returns a label of three characters, which is blank for OK so that the following text stays aligned.
    /// </summary>
    public static string FormatSeverity(HealthStatus severity) =>
        severity switch
        {
            HealthStatus.Ok => "   ",
            HealthStatus.Warning => "WRN",
            _ => "ERR",
        };

    private static async Task ShowLogAsync(Invocation cli, LogFilter filter, bool follow)
    {
        if (follow && filter.Until is not null)
        {
            throw Usage("--follow and --until cannot be used together");
        }

        try
        {
            await foreach (LogRecord record in cli.Admin.Cluster.ReadLogAsync(filter, follow, cli.Token))
            {
                await cli.Show(record, FormatRecord);
            }
        }
        catch (Exception) when (follow && cli.Token.IsCancellationRequested)
        {
            // An interrupt is the normal way to exit.
        }
    }

    private static async Task WatchAsync(Invocation cli, uint recentEvents, ObjectWatchRequest? objectWatch)
    {
        try
        {
            if (objectWatch is not null)
            {
                await LeaseCommands.WatchAsync(cli, objectWatch);
            }
            else
            {
                await cli.Admin.Cluster.WatchAsync(info => cli.Show(info, FormatEvent), recentEvents, cli.Token);
            }
        }
        catch (Exception) when (cli.Token.IsCancellationRequested)
        {
            // An interrupt is the normal way to exit.
        }
    }

    private static Command DefineCrashList() =>
        Define("ls", "List crash reports, oldest first.", cli =>
            cli.ShowAsync(cli.Admin.Cluster.ListCrashesAsync(cli.Token), FormatCrashes)
        );

    private static Command DefineCrashInfo() =>
        Define(
            "info",
            "Show the details of a crash report.",
            Text("id", "Crash ID from 'cairn crash ls', for example osd.3-20261222-111238."),
            ShowCrashAsync
        );

    private static async Task ShowCrashAsync(Invocation cli, string id)
    {
        IReadOnlyList<CrashInfo> crashes = await cli.Admin.Cluster.ListCrashesAsync(cli.Token);
        CrashInfo? crash = crashes.FirstOrDefault(candidate => candidate.Id == id);
        if (crash is null)
        {
            throw new AdminException(
                ErrorCode.NotFound,
                $"crash report '{id}' does not exist; run 'cairn crash ls' to list the reports"
            );
        }

        await cli.Show(crash, FormatCrash);
    }

    private static Command DefineCrashArchive() =>
        Define(
            "archive",
            "Archive crash reports, so that they no longer raise a health warning.",
            Texts("id", "Crash IDs from 'cairn crash ls'.").Optional(),
            Flag("--all", "Archive all crash reports."),
            ArchiveCrashesAsync
        );

    private static Task ArchiveCrashesAsync(Invocation cli, string[]? ids, bool all)
    {
        bool hasIds = ids!.Length > 0;
        if (hasIds == all)
        {
            throw Usage("specify either crash IDs or --all");
        }

        return cli.ShowAsync(cli.Admin.Cluster.ArchiveCrashesAsync(ids, cli.Token));
    }

    private static IEnumerable<string> FormatEvent(EventInfo info) =>
        [$"{FormatTimestamp(info.UnixMs)} {FormatSeverity(info.Severity)} {info.Message}"];

    private static IEnumerable<string> FormatRecord(LogRecord record)
    {
        string content = PrintableText.Sanitize(FormatContent(record));
        return [$"{FormatTimestamp(record.UnixMs)} {content}"];
    }

    private static string FormatContent(LogRecord record)
    {
        if (record.Command is not null)
        {
            return FormatCommand(record.Command);
        }

        if (record.Osd is not null)
        {
            return FormatOsdChange(record.Osd);
        }

        if (record.Health is not null)
        {
            return FormatHealthChange(record.Health, record.UnixMs);
        }

        return "    (record written by a newer release)";
    }

    private static string FormatCommand(LoggedCommand command)
    {
        string via = command.Via.Length > 0 ? $" via {command.Via}" : "";
        string address = command.Address.Length > 0 ? $" ({command.Address})" : "";
        return $"    {command.Entity}{via}{address}: {command.CommandLine}";
    }

    private static string FormatOsdChange(LoggedOsdChange osd)
    {
        bool isWarning =
            osd.Change is OsdChangeKind.Down or OsdChangeKind.Out or OsdChangeKind.Unplaced or OsdChangeKind.Restricted;
        string severity = FormatSeverity(isWarning ? HealthStatus.Warning : HealthStatus.Ok);
        string host = osd.Host.Length > 0 ? $" on {osd.Host}" : "";
        return $"{severity} osd.{osd.Id} {Invocation.GetName(osd.Change)}{host}: {osd.Reason}";
    }

    private static string FormatHealthChange(LoggedHealthChange check, long loggedUnixMs)
    {
        if (check.Severity == HealthStatus.Ok)
        {
            return FormatClearedCheck(check, loggedUnixMs);
        }

        string line = $"{FormatSeverity(check.Severity)} {check.Code}: {FormatSummary(check)}";
        if (check.Flapping)
        {
            line += $", since {FormatTimestamp(check.SinceUnixMs)}";
        }

        if (check.OmittedEpisodes > 0)
        {
            line += $"; {FormatGap(check)}";
        }

        return line;
    }

    private static string FormatClearedCheck(LoggedHealthChange check, long loggedUnixMs)
    {
        if (check.OmittedEpisodes > 0)
        {
            return $"OK  {check.Code}: {FormatGap(check)}";
        }

        TimeSpan duration = TimeSpan.FromMilliseconds(loggedUnixMs - check.SinceUnixMs);
        return $"OK  {check.Code} cleared after {FormatDuration(duration)}: {FormatSummary(check)}";
    }

    private static string FormatSummary(LoggedHealthChange check) =>
        check.Flapping ? $"{check.Summary} (flapping; not every occurrence is logged)" : check.Summary;

    private static string FormatGap(LoggedHealthChange check) =>
        $"omitted {check.OmittedEpisodes} short episode(s) since {FormatTimestamp(check.OmittedSinceUnixMs)}";

    private static IEnumerable<string> FormatCrashes(IReadOnlyList<CrashInfo> crashes) =>
        TextTable.Format("ID|>COUNT|ARCHIVED|REASON", crashes, static crash =>
            [crash.Id, crash.Times, crash.Archived ? "yes" : "no", crash.Reason]
        );

    /// <summary>
    /// Formats a crash report: its reason, its stack trace, and the daemon's last log lines or where to find them.
    /// </summary>
    private static IEnumerable<string> FormatCrash(CrashInfo crash)
    {
        static string Indent(string line) => $"    {line}";

        string repeats = crash.Times > 1 ? $" (latest of {crash.Times} occurrences)" : "";
        bool isService = crash.Program.Length > 0;
        string process = isService ? $" ({crash.Program} on {crash.Host})" : "";
        List<string> lines =
        [
            $"{crash.Daemon}{process} {crash.Version} at {FormatTimestamp(crash.UnixMs)}{repeats}",
            crash.Reason,
        ];

        if (crash.Stack.Length > 0)
        {
            lines.Add("exception:");
            lines.AddRange(crash.Stack.Split('\n').Select(Indent));
        }

        if (crash.Log.Count > 0)
        {
            lines.Add("recent log lines:");
            lines.AddRange(crash.Log.Select(Indent));
        }
        else
        {
            // The systemd unit of osd.3 is cairn-osd@3.
            string unit = isService ? crash.Program : $"cairn-{crash.Daemon.Replace('.', '@')}";
            lines.Add($"for recent log lines, run this on the daemon's host: journalctl -u {unit}");
        }

        return lines.Select(static line => PrintableText.Sanitize(line.TrimEnd('\r')));
    }
}
