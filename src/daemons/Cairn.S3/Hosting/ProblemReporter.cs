using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Control;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>Shows the failures that need an administrator in the cluster's health, for as long as they recur.</summary>
/// <param name="interval">The time after which maintenance would fail again.</param>
internal sealed class ProblemReporter(Func<ServiceClient> connect, TimeSpan interval, TimeProvider time, ILogger logger)
{
    private const int MaxProblems = 6;
    private const int MaxReportIntervalSeconds = 20;
    private const int MinLifetimeSeconds = 5;

    /// <summary>The latest failure of each activity.</summary>
    private readonly ConcurrentDictionary<string, Problem> _problems = new();

    /// <summary>Records that an activity has failed, unless the failure is harmless.</summary>
    public void Add(string what, Exception failure)
    {
        if (IsHarmless(failure))
        {
            return;
        }

        if (_problems.Count < MaxProblems || _problems.ContainsKey(what))
        {
            _problems[what] = new Problem(time.GetTimestamp(), failure.Message);
        }
    }

    /// <summary>
    /// Periodically reports the gateway's problems to the monitors: those that the check finds, and the recent
    /// failures.
    /// </summary>
    /// <param name="check">
    /// Refreshes the gateway's view of the monitors, and returns a problem or null for each thing that it checks.
    /// </param>
    public async Task RunAsync(Func<ServiceClient, Task<string?[]>> check, CancellationToken stopping)
    {
        TimeSpan period = TimeSpan.FromSeconds(Math.Min(interval.TotalSeconds, MaxReportIntervalSeconds));
        using PeriodicTimer timer = new(period, time);
        bool wasHealthy = true;
        while (await timer.WaitForNextTickAsync(stopping))
        {
            RemoveExpired();
            try
            {
                await using ServiceClient monitors = connect();
                string?[] checkResults = await check(monitors);
                string[] problems = ListProblems(checkResults);

                // An empty list is sent once, to withdraw the previous report.
                bool isHealthy = problems.Length == 0;
                bool hasJustRecovered = isHealthy && !wasHealthy;
                if (!isHealthy || hasJustRecovered)
                {
                    await monitors.ReportProblemsAsync(problems, stopping);
                }

                wasHealthy = isHealthy;
            }
            catch (CairnException e) when (!stopping.IsCancellationRequested)
            {
                logger.Deferred("report to the monitors", e.Message);
            }
        }
    }

    /// <summary>
    /// Whether a failure comes from an outage, which the monitors report themselves, or from work on something that
    /// has just been removed.
    /// </summary>
    private static bool IsHarmless(Exception failure) =>
        failure switch
        {
            S3Exception refusal => refusal.HttpStatus == StatusCodes.Status404NotFound,
            NoSpaceException => false,
            CairnException cause => cause.IsTransient || cause.MayBeApplied,
            _ => false,
        };

    /// <summary>Lists the lasting problems that a check has found, followed by the recent failures.</summary>
    private string[] ListProblems(string?[] checkResults)
    {
        IEnumerable<string> lasting = checkResults.OfType<string>();
        IEnumerable<string> recurring = _problems.Select(static p => $"cannot {p.Key}: {p.Value.Reason}");
        return [.. lasting, .. recurring];
    }

    /// <summary>Removes the problems that have not recurred for two intervals.</summary>
    private void RemoveExpired()
    {
        TimeSpan lifetime = TimeSpan.FromSeconds(Math.Max(2 * interval.TotalSeconds, MinLifetimeSeconds));
        KeyValuePair<string, Problem>[] expired =
        [
            .. _problems.Where(p => time.GetElapsedTime(p.Value.Timestamp) > lifetime),
        ];
        foreach (KeyValuePair<string, Problem> entry in expired)
        {
            // This overload also compares the value, so a problem that has just recurred is kept.
            _problems.TryRemove(entry);
        }
    }

    private readonly record struct Problem(long Timestamp, string Reason);
}
