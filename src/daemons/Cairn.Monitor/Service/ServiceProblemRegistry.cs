using Cairn.Common;
using Cairn.Messaging.Wire;
using Cairn.Monitor.State.Health;

namespace Cairn.Monitor.Service;

/// <summary>
/// The problems that services report to the leader. They repeat their reports, so a new leader needs no state.
/// </summary>
internal sealed class ServiceProblemRegistry(TimeProvider time)
{
    /// <summary>The limit is per client, so that one cannot hide the reports of another.</summary>
    private const int MaxInstances = 256;
    private const int MaxProblems = 8;
    private const int MaxLength = 500;

    private readonly Dictionary<(string Client, string Instance), (long Timestamp, string[] Problems)> _reports = [];

    public IReadOnlyList<ServiceReport> GetReports()
    {
        lock (_reports)
        {
            RemoveObsolete();
            return
            [
                .. _reports
                    .OrderBy(static r => r.Key)
                    .Select(r => new ServiceReport(r.Key.Client, r.Key.Instance, r.Value.Problems)),
            ];
        }
    }

    public Task<ReportProblemsReply> AddAsync(EntityName client, ReportProblemsRequest report)
    {
        (string Client, string) key = ($"{client}", Sanitize(report.Instance));
        lock (_reports)
        {
            RemoveObsolete();
            if (_reports.Remove(key) || _reports.Keys.Count(other => other.Client == key.Client) < MaxInstances)
            {
                _reports[key] = (time.GetTimestamp(), [.. report.Problems.Take(MaxProblems).Select(Sanitize)]);
            }
        }

        return Task.FromResult(new ReportProblemsReply());
    }

    /// <summary>The text reaches the terminals of administrators.</summary>
    private static string Sanitize(string text) =>
        string.Concat(text.Take(MaxLength).Select(static c => c is < ' ' or > '~' ? '?' : c));

    private void RemoveObsolete() =>
        _reports
            .Where(r => time.GetElapsedTime(r.Value.Timestamp).TotalMilliseconds > ServiceReport.LifetimeMs)
            .ToList()
            .ForEach(report => _reports.Remove(report.Key));
}
