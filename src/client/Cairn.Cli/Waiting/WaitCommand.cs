using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Waiting;

/// <summary>`cairn wait`: returns when the cluster reaches the state that a script needs, or fails after a timeout.</summary>
internal static class WaitCommand
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(200);
    private static readonly Option<TimeSpan> Timeout = ArgumentFactory.CreateDurationOption(
        "--timeout", "Maximum time to wait. Default: 120s.", "120s");

    public static Command Create() => new("wait", "Wait until the cluster reaches a given state.")
    {
        new Command("clean", "Wait until all PGs are active+clean, with no undersized or remapped PGs.") { Timeout }
            .WithAction((cli, ct) => WaitUntilAsync(cli, "clean", () => GetUncleanReasonAsync(cli, ct), ct)),
        new Command("health-ok", "Wait until the cluster's health is HEALTH_OK.") { Timeout }
            .WithAction((cli, ct) => WaitUntilAsync(cli, "HEALTH_OK", () => GetUnhealthyReasonAsync(cli, ct), ct)),
        CreateOsdCommand(),
    };

    private static Command CreateOsdCommand()
    {
        Argument<OsdId> osd = ArgumentFactory.CreateOsdArgument();
        Argument<string> state =
            new Argument<string>("state") { Description = "State to wait for: up, down, in or out." }.AcceptOnlyFromAmong(
            "up", "down", "in", "out");
        return new Command("osd", "Wait until an OSD is up, down, in or out.") { osd, state, Timeout }.WithAction((cli, ct) =>
            WaitUntilAsync(
                cli, $"{cli.Get(osd)} {cli.Get(state)}", () => GetOsdStateBlockerAsync(cli, cli.Get(osd), cli.Get(state), ct), ct));
    }

    /// <param name="state">The name of the awaited state.</param>
    /// <param name="getBlocker">Returns the reason to keep waiting, or null when the state is reached.</param>
    private static async Task WaitUntilAsync(
        Invocation cli, string state, Func<Task<string?>> getBlocker, CancellationToken cancellationToken)
    {
        TimeSpan timeout = cli.Get(Timeout);
        long started = cli.Time.GetTimestamp();
        while (true)
        {
            if (await getBlocker() is not { } blocker)
            {
                TimeSpan elapsed = cli.Time.GetElapsedTime(started);
                cli.Show(new WaitResultView(elapsed.TotalSeconds),
                    output => output.WriteLine($"{state} after {UnitFormatter.FormatDuration(elapsed)}"));
                return;
            }

            if (cli.Time.GetElapsedTime(started) > timeout)
            {
                throw new CliException(ErrorCode.TimedOut, $"timed out after {UnitFormatter.FormatDuration(timeout)}: {blocker}");
            }

            await Task.Delay(PollInterval, cli.Time, cancellationToken);
        }
    }

    private static async Task<string?> GetOsdStateBlockerAsync(Invocation cli, OsdId id, string state, CancellationToken cancellationToken)
    {
        OsdState? osd = (await cli.Monitors.GetMapAsync(cancellationToken)).GetOsd(id);
        if (osd is null)
        {
            throw new CliException(ErrorCode.OsdNotFound, $"{id} does not exist");
        }

        bool isReached = state switch
        {
            "up" => osd.Up,
            "down" => !osd.Up,
            "in" => osd.In,
            _ => !osd.In,
        };
        return isReached ? null : $"{id} is {(osd.Up ? "up" : "down")} and {(osd.In ? "in" : "out")}";
    }

    private static async Task<string?> GetUnhealthyReasonAsync(Invocation cli, CancellationToken cancellationToken)
    {
        StatusReply status = await cli.Monitors.GetStatusAsync(cancellationToken);
        if (status.Health.Status != HealthSeverity.HealthOk)
        {
            return string.Join("; ", status.Health.Checks.Where(c => !c.Muted).Select(c => c.Summary));
        }

        // A newly elected leader does not warn about unknown PGs for a while.
        long unreported = status.PgStates.Where(static s => s.State.Split('+').Contains("unknown")).Sum(static s => s.Pgs);
        return unreported == 0 ? null : $"{unreported} PG(s) have not reported their state yet";
    }

    private static async Task<string?> GetUncleanReasonAsync(Invocation cli, CancellationToken cancellationToken)
    {
        OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
        List<PgStat> stats = await cli.Monitors.ReadStreamAsync((m, options) => m.PgDump(new PgDumpRequest(), options), cancellationToken);
        return CleanStateChecker.GetUncleanReason(map, stats);
    }
}

internal sealed record WaitResultView(double Seconds);
