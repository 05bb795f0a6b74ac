using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Cli.Waiting;

/// <summary>`cairn wait`: returns when the cluster is in the state that a script needs next, or fails when the time is up.</summary>
internal static class WaitCommand
{
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(200);
    private static readonly Option<TimeSpan> Timeout = Arguments.Duration("--timeout", "Fail after this time. Default 120s.", "120s");

    public static Command Create() => new("wait", "Waits until the cluster is in a state.")
    {
        new Command("clean", "All PGs are active+clean, with all copies, on the OSDs where the map wants them.") { Timeout }
            .Runs((cli, ct) => UntilAsync(cli, "clean", () => CleanAsync(cli, ct), ct)),
        new Command("health-ok", "The cluster's health is HEALTH_OK.") { Timeout }
            .Runs((cli, ct) => UntilAsync(cli, "HEALTH_OK", () => HealthAsync(cli, ct), ct)),
        Osd(),
    };

    private static Command Osd()
    {
        Argument<OsdId> osd = Arguments.Osd();
        Argument<string> state = new Argument<string>("state") { Description = "up, down, in or out." }.AcceptOnlyFromAmong(
            "up", "down", "in", "out");
        return new Command("osd", "An OSD is up, down, in or out.") { osd, state, Timeout }.Runs((cli, ct) =>
            UntilAsync(cli, $"{cli.Get(osd)} {cli.Get(state)}", () => OsdAsync(cli, cli.Get(osd), cli.Get(state), ct), ct));
    }

    /// <param name="state">What is waited for.</param>
    /// <param name="missing">What is still missing; null when nothing is.</param>
    private static async Task UntilAsync(Invocation cli, string state, Func<Task<string?>> missing, CancellationToken cancellationToken)
    {
        TimeSpan timeout = cli.Get(Timeout);
        long started = cli.Time.GetTimestamp();
        while (true)
        {
            if (await missing() is not { } what)
            {
                TimeSpan took = cli.Time.GetElapsedTime(started);
                cli.Show(new WaitView(took.TotalSeconds), output => output.WriteLine($"{state} after {Units.Age(took)}"));
                return;
            }

            if (cli.Time.GetElapsedTime(started) > timeout)
            {
                throw new CliException(ErrorCode.TimedOut, $"waited {Units.Age(timeout)}: {what}");
            }

            await Task.Delay(Poll, cli.Time, cancellationToken);
        }
    }

    private static async Task<string?> OsdAsync(Invocation cli, OsdId id, string state, CancellationToken cancellationToken)
    {
        OsdState? osd = (await cli.Monitors.MapAsync(cancellationToken)).Osd(id);
        if (osd is null)
        {
            throw new CliException(ErrorCode.OsdNotFound, $"there is no {id}");
        }

        bool holds = state switch
        {
            "up" => osd.Up,
            "down" => !osd.Up,
            "in" => osd.In,
            _ => !osd.In,
        };
        return holds ? null : $"{id} is {(osd.Up ? "up" : "down")} and {(osd.In ? "in" : "out")}";
    }

    private static async Task<string?> HealthAsync(Invocation cli, CancellationToken cancellationToken)
    {
        StatusReply status = await cli.Monitors.StatusAsync(cancellationToken);
        if (status.Health.Status != HealthSeverity.HealthOk)
        {
            return string.Join("; ", status.Health.Checks.Where(c => !c.Muted).Select(c => c.Summary));
        }

        // A new leading monitor does not warn about unknown PGs for a while.
        long unheard = status.PgStates.Where(static s => s.State.Split('+').Contains("unknown")).Sum(static s => s.Pgs);
        return unheard == 0 ? null : $"{unheard} PGs have not told yet how they are";
    }

    private static async Task<string?> CleanAsync(Invocation cli, CancellationToken cancellationToken)
    {
        OsdMap map = await cli.Monitors.MapAsync(cancellationToken);
        List<PgStat> stats = await cli.Monitors.ListAsync((m, options) => m.PgDump(new PgDumpRequest(), options), cancellationToken);
        return Cleanness.WhatIsMissing(map, stats);
    }
}

internal sealed record WaitView(double Seconds);
