using System.Collections.Concurrent;
using Cairn.Admin;
using Cairn.Client;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>Shows the failures that need an administrator in the cluster's health, for as long as they recur.</summary>
/// <param name="interval">The time after which maintenance would fail again.</param>
internal sealed class ProblemReporter(Func<CairnAdmin> connect, TimeSpan interval, TimeProvider time, ILogger logger)
{
    private const int MaxProblems = 6;

    private readonly ConcurrentDictionary<string, (long Timestamp, string Reason)> _problems = new();

    /// <summary>
    /// Ignores outages, which the monitors report themselves, and work on what has just been removed.
    /// </summary>
    public void Add(string what, Exception failure)
    {
        bool isHarmless =
            failure is S3Exception { HttpStatus: 404 }
            || (failure is not NoSpaceException and CairnException cause && (cause.IsTransient || cause.MayBeApplied));
        if (!isHarmless && (_problems.Count < MaxProblems || _problems.ContainsKey(what)))
        {
            _problems[what] = (time.GetTimestamp(), failure.Message);
        }
    }

    /// <param name="check">
    /// Refreshes the gateway's view of the monitors, and returns its lasting problems or nulls.
    /// </param>
    public async Task RunAsync(Func<CairnAdmin, Task<string?[]>> check, CancellationToken stopping)
    {
        using PeriodicTimer timer = new(TimeSpan.FromSeconds(Math.Min(interval.TotalSeconds, 20)), time);
        TimeSpan lifetime = TimeSpan.FromSeconds(Math.Max(2 * interval.TotalSeconds, 5));
        for (bool wasHealthy = true; await timer.WaitForNextTickAsync(stopping); )
        {
            _problems
                .Where(p => time.GetElapsedTime(p.Value.Timestamp) > lifetime)
                .ToList()
                .ForEach(p => _problems.TryRemove(p));
            try
            {
                await using CairnAdmin admin = connect();
                string[] problems =
                [
                    .. (await check(admin)).OfType<string>(),
                    .. _problems.Select(static p => $"cannot {p.Key}: {p.Value.Reason}"),
                ];
                await (
                    wasHealthy && problems.Length == 0
                        ? Task.CompletedTask
                        : admin.Cluster.ReportProblemsAsync(problems, stopping)
                );
                wasHealthy = problems.Length == 0;
            }
            catch (CairnException e) when (!stopping.IsCancellationRequested)
            {
                logger.Deferred("report to the monitors", e.Message);
            }
        }
    }
}
