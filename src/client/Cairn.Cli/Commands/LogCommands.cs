using Cairn.Admin;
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
            (cli, filter, follow) =>
                follow && filter.Until is not null
                    ? throw Usage("--follow and --until cannot be used together")
                    : RunUntilInterruptedAsync(cli, follow, async () =>
                    {
                        await foreach (LogRecord record in cli.Admin.Cluster.ReadLogAsync(filter, follow, cli.Token))
                        {
                            await cli.Show(record, static r =>
                                [$"{FormatTimestamp(r.UnixMs)} {PrintableText.Sanitize(Format(r))}"]
                            );
                        }
                    })
        );

    public static Command Watch =>
        Define(
            "watch",
            "Show cluster events as they happen, or the notifications of an object, until interrupted.",
            Value<uint>("--last -n", "Number of recent events to show before streaming new ones.").Default(10),
            LeaseCommands.Watch,
            (cli, last, watchObject) =>
                RunUntilInterruptedAsync(
                    cli,
                    true,
                    watchObject
                        ?? (
                            () =>
                                cli.Admin.Cluster.WatchAsync(
                                    e =>
                                        cli.Show(e, static e =>
                                            [$"{FormatTimestamp(e.UnixMs)} {FormatSeverity(e.Severity)} {e.Message}"]
                                        ),
                                    last,
                                    cli.Token
                                )
                        )
                )
        );

    public static Command Crash =>
        Group(
            "crash",
            "Manage daemon crash reports.",
            Define("ls", "List crash reports, oldest first.", cli =>
                cli.ShowAsync(cli.Admin.Cluster.ListCrashesAsync(cli.Token), static all =>
                    TextTable.Format("ID|>COUNT|ARCHIVED|REASON", all, c =>
                        [c.Id, c.Times, c.Archived ? "yes" : "no", c.Reason]
                    )
                )
            ),
            Define(
                "info",
                "Show the details of a crash report.",
                Text("id", "Crash ID from 'cairn crash ls', for example osd.3-20261222-111238."),
                async (cli, id) =>
                    await cli.Show(
                        (await cli.Admin.Cluster.ListCrashesAsync(cli.Token)).FirstOrDefault(c => c.Id == id)
                            ?? throw new AdminException(
                                ErrorCode.NotFound,
                                $"crash report '{id}' does not exist; run 'cairn crash ls' to list the reports"
                            ),
                        static crash => Format(crash).Select(static line => PrintableText.Sanitize(line.TrimEnd('\r')))
                    )
            ),
            Define(
                "archive",
                "Archive crash reports, so that they no longer raise a health warning.",
                Texts("id", "Crash IDs from 'cairn crash ls'.").Optional(),
                Flag("--all", "Archive all crash reports."),
                (cli, ids, all) =>
                    all == ids!.Length > 0
                        ? throw Usage("specify either crash IDs or --all")
                        : cli.ShowAsync(cli.Admin.Cluster.ArchiveCrashesAsync(ids, cli.Token))
            )
        );

    private static Parameter<LogFilter> Filter
    {
        get
        {
            var text = Texts(
                    "text",
                    "Show only entries that contain this exact text, for example: osd.3, noout, OSD_DOWN."
                )
                .Optional();
            var since = Time(
                "--since",
                "Show entries from this time onward, for example \"2 days ago\", yesterday or \"2026-12-21 14:00\"."
            );
            var until = Time("--until", "Show entries before this time.");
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
                string.Join(' ', text.Get(cli)!),
                since.Get(cli),
                until.Get(cli),
                entity.Get(cli) ?? "",
                Enum.Parse<LogRecordType>(type.Get(cli) ?? "any", ignoreCase: true),
                last.Get(cli)
            ));
        }
    }

    public static string FormatSeverity(HealthStatus severity) =>
        severity == HealthStatus.Ok ? "   "
        : severity == HealthStatus.Warning ? "WRN"
        : "ERR";

    private static Parameter<DateTimeOffset?> Time(string name, string description) =>
        Value<DateTimeOffset?>($"{name} TIME", description, static text =>
            PastTimeParser.ParseLenient(text, TimeProvider.System.GetLocalNow())
            ?? throw Invalid("time", text, "a value such as \"2 days ago\", yesterday, 14:00 or \"2026-12-21 14:00\"")
        );

    private static async Task RunUntilInterruptedAsync(Invocation cli, bool isEndless, Func<Task> run)
    {
        try
        {
            await run();
        }
        catch (Exception) when (isEndless && cli.Token.IsCancellationRequested)
        {
            // An interrupt is the normal way to exit.
        }
    }

    private static string Format(LogRecord record) =>
        record switch
        {
            { Command: { } c } => $"    {c.Entity}{(c.Via.Length > 0 ? $" via {c.Via}" : "")}"
                + $"{(c.Address.Length > 0 ? $" ({c.Address})" : "")}: {c.CommandLine}",
            { Osd: { } o } =>
                $"{(o.Change is OsdChangeKind.Down or OsdChangeKind.Out or OsdChangeKind.Unplaced ? "WRN" : "   ")} osd.{o.Id} "
                    + $"{Invocation.GetName(o.Change)}{(o.Host.Length > 0 ? $" on {o.Host}" : "")}: {o.Reason}",
            { Health: { Severity: HealthStatus.Ok, OmittedEpisodes: > 0 } h } => $"OK  {h.Code}: {FormatGap(h)}",
            { Health: { } h } => (
                h.Severity == HealthStatus.Ok
                    ? $"OK  {h.Code} cleared after {FormatDuration(TimeSpan.FromMilliseconds(record.UnixMs - h.SinceUnixMs))}"
                    : $"{FormatSeverity(h.Severity)} {h.Code}"
            )
                + $": {h.Summary}{(h.Flapping ? " (flapping; not every occurrence is logged)" : "")}"
                + (h.Severity != HealthStatus.Ok && h.Flapping ? $", since {FormatTimestamp(h.SinceUnixMs)}" : "")
                + (h.OmittedEpisodes > 0 ? $"; {FormatGap(h)}" : ""),
            _ => "    (record written by a newer release)",
        };

    private static string FormatGap(LoggedHealthChange check) =>
        $"omitted {check.OmittedEpisodes} short episode(s) since {FormatTimestamp(check.OmittedSinceUnixMs)}";

    private static IEnumerable<string> Format(CrashInfo crash) =>
        [
            $"{crash.Daemon} {crash.Version} at "
                + $"{FormatTimestamp(crash.UnixMs)}{(crash.Times > 1 ? $" (latest of {crash.Times} occurrences)" : "")}",
            crash.Reason,
            .. crash.Stack.Length > 0
                ? crash.Stack.Split('\n').Select(static line => $"    {line}").Prepend("exception:")
                : [],
            crash.Log.Count > 0
                ? "recent log lines:"
                : $"for recent log lines, run this on the daemon's host: journalctl -u cairn-{crash.Daemon.Replace('.', '@')}",
            .. crash.Log.Select(static line => $"    {line}"),
        ];
}
