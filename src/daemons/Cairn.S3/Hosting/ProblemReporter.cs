using System.Collections.Concurrent;
using System.Net;
using Cairn.Admin.S3;
using Cairn.Client;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>Shows the failures that need an administrator in the cluster's health, for as long as they recur.</summary>
/// <param name="interval">The time after which maintenance would fail again.</param>
internal sealed class ProblemReporter(S3Admin admin, TimeSpan interval, TimeProvider time, ILogger logger)
{
    private const int MaxProblems = 7;

    private readonly ConcurrentDictionary<string, (long Timestamp, string Reason)> _problems = new();

    /// <summary>Ignores outages and a lack of space, which the monitors report themselves.</summary>
    public void Add(string what, Exception failure)
    {
        bool isKnown = failure is NoSpaceException or CairnException { IsTransient: true } or CairnException { MayBeApplied: true };
        if (!isKnown && (_problems.Count < MaxProblems || _problems.ContainsKey(what)))
        {
            _problems[what] = (time.GetTimestamp(), failure.Message);
        }
    }

    public async Task RunAsync(ServerCertificate? certificate, CancellationToken stopping)
    {
        using PeriodicTimer timer = new(TimeSpan.FromSeconds(Math.Min(interval.TotalSeconds, 20)), time);
        TimeSpan lifetime = TimeSpan.FromSeconds(Math.Max(2 * interval.TotalSeconds, 5));
        for (bool wasHealthy = true; await timer.WaitForNextTickAsync(stopping);)
        {
            _problems.Where(p => time.GetElapsedTime(p.Value.Timestamp) > lifetime).ToList().ForEach(p => _problems.TryRemove(p));
            string[] problems =
            [
                .. _problems.Select(static p => $"cannot {p.Key}: {p.Value.Reason}").Prepend(certificate?.FindProblem(time.GetUtcNow()))
                    .OfType<string>(),
            ];
            try
            {
                await (wasHealthy && problems.Length == 0 ? Task.CompletedTask
                    : admin.ReportProblemsAsync($"{Dns.GetHostName()} (process {Environment.ProcessId})", problems, stopping));
                wasHealthy = problems.Length == 0;
            }
            catch (CairnException e) when (!stopping.IsCancellationRequested)
            {
                logger.Deferred("report problems to the monitors", e.Message);
            }
        }
    }
}
