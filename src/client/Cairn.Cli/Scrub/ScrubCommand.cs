using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;

namespace Cairn.Cli.Scrub;

/// <summary>
/// `cairn scrub [--deep] [--repair] [POOL|PG...]`: requests scrubs and waits for their results. Fails if any replica is inconsistent.
/// </summary>
internal static class ScrubCommand
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(300);
    private static readonly TimeSpan RecheckInterval = TimeSpan.FromSeconds(15);

    public static Command Create()
    {
        Argument<string[]> targets = new("target")
        {
            Description = "Pools, PGs or OSDs (osd.3) to scrub. Specifying an OSD selects all PGs stored on that OSD. Default: all PGs.",
            Arity = ArgumentArity.ZeroOrMore,
        };
        Option<bool> deep = new("--deep")
            { Description = "Perform a deep scrub, which reads and verifies all object data in addition to sizes and attributes." };
        Option<bool> repair = new("--repair") { Description = "Repair inconsistent replicas from the authoritative copy. Implies --deep." };
        Option<TimeSpan> timeout = ArgumentFactory.CreateDurationOption(
            "--timeout", "Maximum time to wait for the scrubs to finish. Default: 1h.", "1h");
        return new Command("scrub", "Scrub PGs to check that their replicas are consistent, and wait for the result.")
        {
            targets, deep, repair, timeout,
        }.WithAction(async (cli, cancellationToken) =>
        {
            long started = cli.Time.GetTimestamp();
            bool isDeep = cli.Get(deep) || cli.Get(repair);
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            ScrubTracker tracker = new(cli, isDeep, cli.Get(repair), [.. SelectPgs(map, cli.Get(targets))]);
            ScrubDelayReporter delayReporter = new(cli.Error);
            using OsdAdminClients admins = new(cli.Config, cli.Time);
            while (tracker.Waiting.Count > 0)
            {
                if (cli.Time.GetElapsedTime(started) > cli.Get(timeout))
                {
                    throw new CliException(
                        ErrorCode.TimedOut,
                        $"{tracker.Waiting.Count} PG(s) were not scrubbed within {UnitFormatter.FormatDuration(cli.Get(timeout))}: "
                        + $"{string.Join(", ", tracker.Waiting.Take(8))}");
                }

                await tracker.RequestScrubAsync(admins, RecheckInterval, cancellationToken);
                await Task.Delay(PollInterval, cli.Time, cancellationToken);
                await tracker.CollectResultsAsync(cancellationToken);
                await delayReporter.ReportAsync(tracker.WaitingStats, () => cli.Monitors.GetMapAsync(cancellationToken));
            }

            ScrubView view = new(
                isDeep, tracker.CompletedCount, tracker.Inconsistent, tracker.Errors, cli.Time.GetElapsedTime(started).TotalSeconds);
            cli.Show(view, view.Write);
            return view.Errors == 0 ? ExitCode.Success : ExitCode.Failed;
        });
    }

    private static IEnumerable<PgId> SelectPgs(OsdMap map, string[] targets)
    {
        if (targets.Length == 0)
        {
            return map.Pools.Values.SelectMany(GetPoolPgs);
        }

        return targets.SelectMany(t => map.FindPool(t) is { } pool ? GetPoolPgs(pool)
            : ArgumentFactory.TryParseOsd(t, out _) ? GetOsdPgs(map, map.RequireOsd(t))
            : PgId.TryParse(t, out _) ? [map.RequirePg(t)]
            : GetPoolPgs(map.RequirePool(t))).Distinct();
    }

    private static IEnumerable<PgId> GetOsdPgs(OsdMap map, OsdId osd) =>
        map.Pools.Values.SelectMany(GetPoolPgs).Where(pg => map.MapPg(pg).Acting.Contains(osd));

    private static IEnumerable<PgId> GetPoolPgs(Pool pool)
    {
        for (uint seed = 0; seed < pool.PgNum; seed++)
        {
            yield return new PgId(pool.Id, seed);
        }
    }
}
