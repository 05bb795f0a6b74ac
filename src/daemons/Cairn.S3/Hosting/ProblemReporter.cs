using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Control;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>Collects the failures that need an administrator, for as long as they recur.</summary>
/// <param name="interval">The time after which maintenance would fail again.</param>
internal sealed class ProblemReporter(Func<ServiceClient> connect, TimeSpan interval, TimeProvider time, ILogger logger)
{
    private const int MaxProblems = 6;
    private const int MaxCheckIntervalSeconds = 20;
    private const int MinLifetimeSeconds = 5;

    /// <summary>The latest failure of each activity.</summary>
    private readonly ConcurrentDictionary<string, Problem> _problems = new();

    /// <summary>The lasting problems that the latest check has found.</summary>
    private volatile string[] _lastingProblems = [];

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

    /// <summary>Lists the lasting problems that a check has found, followed by the recent failures.</summary>
    public IEnumerable<string> ListProblems()
    {
        RemoveExpired();
        IEnumerable<string> recurring = _problems.Select(static p => $"cannot {p.Key}: {p.Value.Reason}");
        return [.. _lastingProblems, .. recurring];
    }

    /// <summary>Periodically runs a check for lasting problems.</summary>
    /// <param name="check">
    /// Refreshes the gateway's view of the monitors, and returns a problem or null for each thing that it checks.
    /// </param>
    public async Task RunAsync(Func<ServiceClient, Task<string?[]>> check, CancellationToken stopping)
    {
        TimeSpan period = TimeSpan.FromSeconds(Math.Min(interval.TotalSeconds, MaxCheckIntervalSeconds));
        using PeriodicTimer timer = new(period, time);
        while (await timer.WaitForNextTickAsync(stopping))
        {
            try
            {
                await using ServiceClient monitors = connect();
                string?[] checkResults = await check(monitors);
                _lastingProblems = [.. checkResults.OfType<string>()];
            }
            catch (CairnException e) when (!stopping.IsCancellationRequested)
            {
                logger.Deferred("query the monitors", e.Message);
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
