using Cairn.Admin;
using Cairn.Admin.Status;
using Cairn.Admin.Support;
using Cairn.Cli.Shell;
using Cairn.Dev;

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
        "service ls",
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
            cli.ShowAsync(cli.Admin.Cluster.GetStatusAsync(cli.Token), ClusterStatusFormatter.FormatStatus)
        );

    public static Command Health
    {
        get
        {
            Command health = Define("health", "Show the cluster's health and any failed health checks.", cli =>
                ShowHealthAsync(cli, detail: false)
            );
            health.Add(DefineHealthDetail());
            health.Add(DefineHealthMute());
            health.Add(DefineHealthUnmute());
            return health;
        }
    }

    public static Command Versions =>
        Define(
            "versions",
            "Show the version of each daemon, and any features that remain disabled until older daemons are upgraded.",
            cli => cli.ShowAsync(cli.Admin.Cluster.GetVersionsAsync(cli.Token), ClusterStatusFormatter.FormatVersions)
        );

    public static Command Df =>
        Define("df", "Show the space usage of the cluster and its pools.", cli =>
            cli.ShowAsync(cli.Admin.Cluster.GetSpaceUsageAsync(cli.Token), ClusterStatusFormatter.FormatSpaceUsage)
        );

    public static Command Top =>
        Define(
            "top",
            "Show the busiest pools, volumes, clients and OSDs, refreshing until interrupted.",
            Integer("--rows", "Number of volumes, clients and OSDs to show.", defaultValue: 10, min: 1, max: 1000),
            Flag("--once", "Print once and exit. This is the default if the output is not a terminal."),
            ShowTopAsync
        );

    public static Command Wait =>
        Group(
            "wait",
            "Wait until the cluster reaches a given state.",
            DefineWaitClean(),
            DefineWaitHealthOk(),
            DefineWaitFeatureLevel(),
            DefineWaitOsd()
        );

    public static Command SupportBundle =>
        Define(
            "support-bundle",
            "Collect the cluster's state and this host's logs into one archive. Keys and user data are not included.",
            LocalPath("file", "Output file. Default: cairn-support-TIME.tar.gz.").Optional(),
            WriteSupportBundleAsync
        );

    private static Parameter<TimeSpan> Timeout => Duration("--timeout", "Maximum time to wait. Default: 120s.", "120s");

    private static Command DefineHealthDetail() =>
        Define("detail", "Show health checks in detail, including every affected OSD and PG.", cli =>
            ShowHealthAsync(cli, detail: true)
        );

    private static Command DefineHealthMute() =>
        Define(
            "mute",
            "Mute a health check, so that it does not affect the cluster's health status.",
            Text("code", "Health check code, such as OSD_DOWN or PG_DEGRADED."),
            Duration("--ttl", "Duration of the mute, such as 10m or 2h. Default: no time limit."),
            Flag("--sticky", "Keep the check muted even if the condition worsens, or clears and recurs."),
            (cli, code, ttl, sticky) => cli.ShowAsync(cli.Admin.Cluster.MuteAsync(code, ttl, sticky, cli.Token))
        );

    private static Command DefineHealthUnmute() =>
        Define("unmute", "Unmute a health check.", Text("code", "Health check code."), (cli, code) =>
            cli.ShowAsync(cli.Admin.Cluster.UnmuteAsync(code, cli.Token))
        );

    private static async Task ShowHealthAsync(Invocation cli, bool detail)
    {
        ClusterHealth health = await cli.Admin.Cluster.GetHealthAsync(detail, cli.Token);
        await cli.Show(
            health,
            detail ? ClusterStatusFormatter.FormatHealthDetail : ClusterStatusFormatter.FormatHealth
        );
    }

    /// <summary>
    /// Shows the load of the cluster. On a terminal, the screen is redrawn until the user interrupts the command.
    /// </summary>
    private static async Task ShowTopAsync(Invocation cli, int rows, bool once)
    {
        bool isLive = !once && !cli.IsJson && !Console.IsOutputRedirected;
        if (!isLive)
        {
            await cli.ShowAsync(cli.Admin.Cluster.GetLoadAsync(rows, cli.Token), ClusterStatusFormatter.FormatLoad);
            return;
        }

        try
        {
            using PeriodicTimer timer = new(RefreshInterval, cli.Time);
            do
            {
                ClusterLoad load = await cli.Admin.Cluster.GetLoadAsync(rows, cli.Token);
                cli.Output.Write(ClearScreen);
                await cli.Show(load, ClusterStatusFormatter.FormatLoad);
            } while (await timer.WaitForNextTickAsync(cli.Token));
        }
        catch (Exception) when (cli.Token.IsCancellationRequested)
        {
            // An interrupt is the normal way to exit.
        }
    }

    private static Command DefineWaitClean() =>
        Define(
            "clean",
            "Wait until all PGs are active+clean, with no undersized or remapped PGs.",
            Timeout,
            (cli, timeout) => ShowWaitAsync(cli, "clean", cli.Admin.Cluster.WaitUntilCleanAsync(timeout, cli.Token))
        );

    private static Command DefineWaitHealthOk() =>
        Define("health-ok", "Wait until the cluster's health is HEALTH_OK.", Timeout, (cli, timeout) =>
            ShowWaitAsync(cli, "HEALTH_OK", cli.Admin.Cluster.WaitUntilHealthyAsync(timeout, cli.Token))
        );

    private static Command DefineWaitFeatureLevel() =>
        Define(
            "feature-level",
            "Wait until the monitors use the highest feature level that all of them support.",
            Timeout,
            WaitForFeatureLevelAsync
        );

    private static Task WaitForFeatureLevelAsync(Invocation cli, TimeSpan timeout) =>
        ShowWaitAsync(cli, "feature level enabled", cli.Admin.Cluster.WaitForFeatureLevelAsync(timeout, cli.Token));

    private static Command DefineWaitOsd() =>
        Define(
            "osd",
            "Wait until an OSD is up, down, in or out.",
            Osd,
            Text("state", "State to wait for: up, down, in or out.").OneOf("up", "down", "in", "out"),
            Timeout,
            WaitForOsdAsync
        );

    private static Task WaitForOsdAsync(Invocation cli, int osd, string state, TimeSpan timeout)
    {
        // The user names only one of the two states. Null means that the other one does not matter.
        bool? isUp = state switch
        {
            "up" => true,
            "down" => false,
            _ => null,
        };
        bool? isIn = state switch
        {
            "in" => true,
            "out" => false,
            _ => null,
        };

        Task<TimeSpan> wait = cli.Admin.Cluster.WaitForOsdAsync(osd, isUp, isIn, timeout, cli.Token);
        return ShowWaitAsync(cli, $"osd.{osd} {state}", wait);
    }

    /// <summary>Prints how long it took until the cluster reached a state.</summary>
    private static async Task ShowWaitAsync(Invocation cli, string state, Task<TimeSpan> wait)
    {
        TimeSpan elapsed = await wait;
        WaitResultView result = new(elapsed.TotalSeconds);
        string duration = FormatDuration(TimeSpan.FromSeconds(result.Seconds));
        await cli.Show(result, _ => [$"{state} after {duration}"]);
    }

    private static async Task WriteSupportBundleAsync(Invocation cli, string? file)
    {
        // The monitors may be overloaded, so the commands share one connection.
        await using CairnAdmin shared = cli.CreateAdmin(notify: null);

        Dictionary<string, Func<Task<string>>> reports = [];
        foreach (string commandLine in BundledCommands)
        {
            string[] words = commandLine.Split(' ');
            string[] args = cli.User is null ? words : [.. words, "--as", cli.User];
            reports.Add(GetReportFileName(words), () => CaptureAsync(shared, args));
        }

        file ??= $"cairn-support-{cli.Time.GetUtcNow():yyyyMMdd-HHmmss}.tar.gz";
        IReadOnlyDictionary<string, string>? logFiles = DevClusterDiscovery.FindLogFiles(cli.Admin);
        await cli.ShowAsync(cli.Admin.WriteSupportBundleAsync(file, reports, logFiles, cli.Token), FormatSupportBundle);
    }

    /// <summary>Names a file after a command without its options, such as pool-ls.txt for "pool ls --long".</summary>
    private static string GetReportFileName(string[] words)
    {
        IEnumerable<string> command = words.TakeWhile(static word => word[0] != '-');
        string extension = words[^1] == "json" ? ".json" : ".txt";
        return string.Join('-', command) + extension;
    }

    /// <summary>
    /// Runs a command and returns its output. It throws only if the command fails without any output.
    /// </summary>
    private static async Task<string> CaptureAsync(CairnAdmin admin, string[] args)
    {
        using StringWriter output = new();
        using StringWriter error = new();
        int exitCode = await CommandLine.RunAsync(args, output, error, admin);

        string text = output.ToString();
        if (exitCode != ExitCode.Success && text.Length == 0)
        {
            throw new AdminException(ErrorCode.Failed, error.ToString());
        }

        return text;
    }

    private static IEnumerable<string> FormatSupportBundle(SupportBundle bundle)
    {
        yield return $"wrote {bundle.Files} files to {bundle.Path}. The bundle contains no keys or user data, "
            + "but does contain the names of hosts, clients, pools and some objects.";

        foreach (string missing in bundle.Missing)
        {
            yield return $"not collected: {missing}";
        }
    }
}

internal sealed record WaitResultView(double Seconds);
