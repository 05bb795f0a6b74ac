using Cairn.Admin;
using Cairn.Admin.Status;
using Cairn.Cli.Shell;
using Cairn.Common;

namespace Cairn.Cli.Commands;

/// <summary>The commands that report on the cluster as a whole.</summary>
internal static class StatusCommands
{
    private const string ClearScreen = "\e[H\e[2J";

    private static readonly TimeSpan RefreshInterval = TimeSpan.FromSeconds(2);

    /// <summary>
    /// The commands whose output goes into a support bundle, each into a file named after the command.
    /// </summary>
    private static readonly string[] BundledCommands =
    [
        "status",
        "health detail",
        "versions",
        "mon stat",
        "df",
        "top --once",
        "osd tree",
        "osd dump",
        "osd df",
        "osd perf",
        "osd getcrushmap",
        "pool ls --long",
        "pool autoscale-status",
        "pg dump",
        "balancer status",
        "config dump",
        "auth ls",
        "log",
        "operation ls",
        "crash ls --format json",
    ];

    public static Command Status =>
        Define("status -s", "Show an overview of the cluster's status.", cli =>
            cli.ShowAsync(cli.Admin.Cluster.GetStatusAsync(cli.Token), Format)
        );

    public static Command Health
    {
        get
        {
            Command health = Define("health", "Show the cluster's health and any failed health checks.", cli =>
                ShowHealthAsync(cli, false)
            );
            health.Add(
                Define("detail", "Show health checks in detail, including every affected OSD and PG.", cli =>
                    ShowHealthAsync(cli, true)
                )
            );
            health.Add(
                Define(
                    "mute",
                    "Mute a health check, so that it does not affect the cluster's health status.",
                    Text("code", "Health check code, such as OSD_DOWN or PG_DEGRADED."),
                    Duration("--ttl", "Duration of the mute, such as 10m or 2h. Default: no time limit."),
                    Flag("--sticky", "Keep the check muted even if the condition worsens, or clears and recurs."),
                    (cli, code, ttl, sticky) => cli.ShowAsync(cli.Admin.Cluster.MuteAsync(code, ttl, sticky, cli.Token))
                )
            );
            health.Add(
                Define("unmute", "Unmute a health check.", Text("code", "Health check code."), (cli, code) =>
                    cli.ShowAsync(cli.Admin.Cluster.UnmuteAsync(code, cli.Token))
                )
            );
            return health;
        }
    }

    public static Command Versions =>
        Define(
            "versions",
            "Show the version of each daemon, and any features that remain disabled until older daemons are upgraded.",
            cli =>
                cli.ShowAsync(cli.Admin.Cluster.GetVersionsAsync(cli.Token), static v =>
                    [
                        .. TextTable.Format(
                            "VERSION|FEATURE LEVEL|DAEMONS",
                            v.Daemons.GroupBy(static d => (d.Version, Level: d.FeatureLevel), static d => d.Name)
                                .OrderByDescending(static g => g.Key.Level)
                                .ThenBy(static g => g.Key.Version, StringComparer.Ordinal),
                            static g =>
                                g.Key.Level == 0
                                    ? ["unreachable", "", string.Join(' ', g)]
                                    : [g.Key.Version, g.Key.Level, string.Join(' ', g)]
                        ),
                        $"the monitors are at feature level {v.FeatureLevel}; all OSDs support feature level {v.OsdFeatureLevel}",
                        .. v.Waiting,
                    ]
                )
        );

    public static Command Df =>
        Define("df", "Show the space usage of the cluster and its pools.", cli =>
            cli.ShowAsync(cli.Admin.Cluster.GetSpaceUsageAsync(cli.Token), static u =>
                [
                    $"{FormatBytes(u.UsedBytes)} used of {FormatBytes(u.CapacityBytes)} ({FormatPercent(u.UsedBytes, u.CapacityBytes)}%), "
                        + $"{FormatBytes(u.AvailableBytes)} available",
                    "",
                    .. TextTable.Format(
                        "POOL|>ID|>PGS|>OBJECTS|>STORED|>(SNAPSHOTS)|>USED|>MAX AVAIL",
                        u.Pools,
                        static p =>
                            [
                                p.Name,
                                p.Id,
                                p.Pgs,
                                FormatCount(p.Objects),
                                FormatBytes(p.Bytes),
                                FormatBytes(p.SnapshotBytes),
                                FormatBytes(p.UsedBytes),
                                FormatBytes(p.AvailableBytes),
                            ]
                    ),
                    .. u
                        .Pools.Where(static p => p.Bytes > 0 && p.Bytes < p.Objects * p.StripeBytes)
                        .Select(static p =>
                            FormattableString.Invariant(
                                $"pool '{p.Name}' uses {(double)p.UsedBytes / p.Bytes:0.0} times what it stores, because its objects are smaller than "
                            ) + $"a stripe ({FormatBytes(p.StripeBytes)}) on average"
                        ),
                ]
            )
        );

    public static Command Top =>
        Define(
            "top",
            "Show the busiest pools, volumes, clients and OSDs, refreshing until interrupted.",
            Integer("--rows", "Number of volumes, clients and OSDs to show.", 10, 1, 1000),
            Flag("--once", "Print once and exit. This is the default if the output is not a terminal."),
            async (cli, rows, once) =>
            {
                bool isLive = !once && !cli.IsJson && !Console.IsOutputRedirected;
                try
                {
                    using PeriodicTimer timer = new(RefreshInterval, cli.Time);
                    do
                    {
                        ClusterLoad load = await cli.Admin.Cluster.GetLoadAsync(rows, cli.Token);
                        cli.Output.Write(isLive ? ClearScreen : "");
                        await cli.Show(load, Format);
                    } while (isLive && await timer.WaitForNextTickAsync(cli.Token));
                }
                catch (Exception) when (isLive && cli.Token.IsCancellationRequested)
                {
                    // An interrupt is the normal way to exit.
                }
            }
        );

    public static Command Wait =>
        Group(
            "wait",
            "Wait until the cluster reaches a given state.",
            Define(
                "clean",
                "Wait until all PGs are active+clean, with no undersized or remapped PGs.",
                Timeout,
                (cli, timeout) => ShowWaitAsync(cli, "clean", cli.Admin.Cluster.WaitUntilCleanAsync(timeout, cli.Token))
            ),
            Define("health-ok", "Wait until the cluster's health is HEALTH_OK.", Timeout, (cli, timeout) =>
                ShowWaitAsync(cli, "HEALTH_OK", cli.Admin.Cluster.WaitUntilHealthyAsync(timeout, cli.Token))
            ),
            Define(
                "feature-level",
                "Wait until the monitors use the highest feature level that all of them support.",
                Timeout,
                (cli, timeout) =>
                    ShowWaitAsync(
                        cli,
                        "feature level enabled",
                        cli.Admin.Cluster.WaitForFeatureLevelAsync(timeout, cli.Token)
                    )
            ),
            Define(
                "osd",
                "Wait until an OSD is up, down, in or out.",
                Osd,
                Text("state", "State to wait for: up, down, in or out.").OneOf("up", "down", "in", "out"),
                Timeout,
                (cli, osd, state, timeout) =>
                    ShowWaitAsync(
                        cli,
                        $"osd.{osd} {state}",
                        cli.Admin.Cluster.WaitForOsdAsync(
                            osd,
                            state is "up" or "down" ? state == "up" : null,
                            state is "in" or "out" ? state == "in" : null,
                            timeout,
                            cli.Token
                        )
                    )
            )
        );

    public static Command SupportBundle =>
        Define(
            "support-bundle",
            "Collect the cluster's state and this host's logs into one archive. Keys and user data are not included.",
            LocalPath("file", "Output file. Default: cairn-support-TIME.tar.gz.").Optional(),
            WriteSupportBundleAsync
        );

    private static Parameter<TimeSpan> Timeout => Duration("--timeout", "Maximum time to wait. Default: 120s.", "120s");

    private static async Task ShowWaitAsync(Invocation cli, string state, Task<TimeSpan> wait) =>
        await cli.Show(new WaitResultView((await wait).TotalSeconds), r =>
            [$"{state} after {FormatDuration(TimeSpan.FromSeconds(r.Seconds))}"]
        );

    private static async Task WriteSupportBundleAsync(Invocation cli, string? file)
    {
        // The monitors may be overloaded, so the commands share one connection.
        await using CairnAdmin shared = cli.CreateAdmin(notify: null);
        await cli.ShowAsync(
            cli.Admin.WriteSupportBundleAsync(
                file ?? $"cairn-support-{cli.Time.GetUtcNow():yyyyMMdd-HHmmss}.tar.gz",
                BundledCommands
                    .Select(static line => line.Split(' '))
                    .ToDictionary(
                        static words =>
                            string.Join('-', words.TakeWhile(static w => w[0] != '-'))
                            + (words[^1] == "json" ? ".json" : ".txt"),
                        words =>
                            (Func<Task<string>>)(
                                () => CaptureAsync(shared, cli.User is null ? words : [.. words, "--as", cli.User])
                            )
                    ),
                cli.Token
            ),
            static bundle =>
                [
                    $"wrote {bundle.Files} files to {bundle.Path}. The bundle contains no keys or user data, but does contain the names of "
                        + "hosts, clients, pools and some objects.",
                    .. bundle.Missing.Select(static line => $"not collected: {line}"),
                ]
        );
    }

    private static async Task<string> CaptureAsync(CairnAdmin admin, string[] args)
    {
        using StringWriter output = new(),
            error = new();
        return
            await CommandLine.RunAsync(args, output, error, admin) == ExitCode.Success
            || output.GetStringBuilder().Length > 0
            ? output.ToString()
            : throw new AdminException(ErrorCode.Failed, error.ToString());
    }

    private static Task ShowHealthAsync(Invocation cli, bool detail) =>
        cli.ShowAsync(cli.Admin.Cluster.GetHealthAsync(detail, cli.Token), health =>
            Format(health, detail).Select(PrintableText.Sanitize)
        );

    private static IEnumerable<string> Format(ClusterHealth health, bool detail)
    {
        string summaries = string.Join("; ", health.Checks.Where(static c => !c.Muted).Select(static c => c.Summary));
        int muted = health.Checks.Count(static c => c.Muted);
        return (detail ? health.Checks : [])
            .SelectMany(static c =>
                c.Detail.Select(static line => $"    {line}")
                    .Prepend(
                        $"[{LogCommands.FormatSeverity(c.Severity)}] {c.Code}: {c.Summary}"
                            + $"{(c.SinceUnixMs == 0 ? "" : $", since {FormatTimestamp(c.SinceUnixMs)}")}{(c.Muted ? " (muted)" : "")}"
                    )
            )
            .Prepend(
                $"{Invocation.GetName(health.Status)} {summaries}".TrimEnd() + (muted > 0 ? $" ({muted} muted)" : "")
            );
    }

    private static IEnumerable<string> Format(ClusterStatus status)
    {
        (OsdCounts osds, DataSummary data, IoRates io) = (status.Osds, status.Data, status.Io);
        string? Ratio(ulong copies, string what) =>
            copies == 0
                ? null
                : $"{copies}/{data.ObjectCopies} objects {what} ({FormatPercent(copies, data.ObjectCopies)}%)";
        int width = data.PgStates.Values.Select(static n => $"{n}".Length).DefaultIfEmpty().Max();
        string?[] pgs =
        [
            Ratio(data.ObjectsDegraded, "degraded"),
            Ratio(data.ObjectsMisplaced, "misplaced"),
            data.ObjectsUnfound > 0 ? $"{data.ObjectsUnfound}/{data.Objects} objects unfound" : null,
            .. data.PgStates.Select(s => $"{$"{s.Value}".PadRight(width)} {s.Key}"),
        ];
        string?[] rates =
        [
            io.ReadOpsPerSecond + io.WriteOpsPerSecond < 0.5
                ? null
                : $"    client:   {FormatBytes(io.ReadBytesPerSecond)}/s rd, {FormatBytes(io.WriteBytesPerSecond)}/s wr, "
                    + $"{FormatCount(io.ReadOpsPerSecond)} op/s rd, {FormatCount(io.WriteOpsPerSecond)} op/s wr",
            io.RecoveredBytesPerSecond + io.RecoveredObjectsPerSecond <= 0
                ? null
                : $"    recovery: {FormatBytes(io.RecoveredBytesPerSecond)}/s, {FormatCount(io.RecoveredObjectsPerSecond)} objects/s",
            status.Recovery is not { } left
                ? null
                : $"    to copy:  {FormatBytes(left.BytesLeft)}, "
                    + (
                        left.SecondsLeft is { } s
                            ? $"about {FormatDuration(TimeSpan.FromSeconds(Math.Ceiling(s)))}"
                            : "time remaining unknown"
                    ),
        ];
        string?[] lines =
        [
            "  cluster:",
            $"    id:     {status.Fsid}",
            $"    health: {Invocation.GetName(status.Health.Status)}",
            .. status.Health.Checks.Where(static c => !c.Muted).Select(static c => $"            {c.Summary}"),
            "\n  services:",
            $"    mon: {MonitorCommands.Summarize(status.Monitors)}",
            $"    osd: {osds.Total} osds: {osds.Up} up, {osds.In} in; epoch e{osds.Epoch}",
            osds.Flags.Count > 0 ? $"         flags {string.Join(',', osds.Flags)}" : null,
            "\n  data:",
            $"    pools:   {data.Pools} pools, {data.Pgs} pgs",
            $"    objects: {FormatCount(data.Objects)} objects, {FormatBytes(data.Bytes)}",
            $"    usage:   {FormatBytes(data.UsedBytes)} used, {FormatBytes(data.AvailableBytes)} / {FormatBytes(data.CapacityBytes)} "
                + $"avail",
            .. pgs.OfType<string>().Select(static (line, i) => (i == 0 ? "    pgs:     " : "             ") + line),
            rates.Any(static line => line is not null) ? "\n  io:" : null,
            .. rates,
        ];
        return lines.OfType<string>();
    }

    private static IEnumerable<string> Format(ClusterLoad load)
    {
        const string Columns = "|>READS/S|>READ|>READ LAT|>WRITES/S|>WRITE|>WRITE LAT";
        static string[] Cells(IoStats io) =>
            io.OpsPerSecond > 0
                ?
                [
                    FormatCount(Math.Ceiling(io.OpsPerSecond)),
                    $"{FormatBytes(io.BytesPerSecond)}/s",
                    $"{io.LatencyMs:0.00}ms",
                ]
                : ["", "", ""];
        return
        [
            .. TextTable.Format("POOL" + Columns, load.Pools, static p =>
                [p.Name, .. Cells(p.Reads), .. Cells(p.Writes)]
            ),
            "",
            .. load.Volumes.Count == 0
                ? []
                : TextTable
                    .Format("VOLUME" + Columns, load.Volumes, v => [v.Name, .. Cells(v.Reads), .. Cells(v.Writes)])
                    .Append(""),
            .. TextTable.Format("CLIENT|HOST|POOL" + Columns, load.Clients, static c =>
                [c.Client.Length > 0 ? c.Client : "(others)", c.Host, c.Pool, .. Cells(c.Reads), .. Cells(c.Writes)]
            ),
            "",
            .. TextTable.Format("OSD" + Columns, load.Osds, static o =>
                [o.Name, .. Cells(o.Reads), .. Cells(o.Writes)]
            ),
        ];
    }
}

internal sealed record WaitResultView(double Seconds);
