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

    private readonly Dictionary<Reporter, ReceivedReport> _reports = [];

    /// <summary>Returns the current reports, ordered by client and instance.</summary>
    public IReadOnlyList<ServiceReport> GetReports()
    {
        lock (_reports)
        {
            RemoveObsolete();

            List<ServiceReport> reports = [];
            foreach (Reporter reporter in _reports.Keys.OrderBy(static r => r.Client).ThenBy(static r => r.Instance))
            {
                reports.Add(new ServiceReport(reporter.Client, reporter.Instance, _reports[reporter].Problems));
            }

            return reports;
        }
    }

    /// <summary>Replaces an instance's report. A new instance is ignored if its client already has too many.</summary>
    public Task<ReportProblemsReply> AddAsync(EntityName client, ReportProblemsRequest report)
    {
        Reporter reporter = new($"{client}", Sanitize(report.Instance));
        lock (_reports)
        {
            RemoveObsolete();

            bool isKnownInstance = _reports.Remove(reporter);
            if (isKnownInstance || CountInstances(reporter.Client) < MaxInstances)
            {
                string[] problems = [.. report.Problems.Take(MaxProblems).Select(Sanitize)];
                _reports[reporter] = new ReceivedReport(time.GetTimestamp(), problems);
            }
        }

        return Task.FromResult(new ReportProblemsReply());
    }

    /// <summary>
    /// Truncates a text and keeps only printable ASCII, because it reaches the terminals of administrators.
    /// </summary>
    private static string Sanitize(string text) =>
        string.Concat(text.Take(MaxLength).Select(static c => c is < ' ' or > '~' ? '?' : c));

    private int CountInstances(string client) => _reports.Keys.Count(reporter => reporter.Client == client);

    private void RemoveObsolete()
    {
        Reporter[] obsolete = [.. _reports.Keys.Where(IsObsolete)];
        foreach (Reporter reporter in obsolete)
        {
            _reports.Remove(reporter);
        }
    }

    private bool IsObsolete(Reporter reporter) =>
        time.GetElapsedTime(_reports[reporter].Timestamp).TotalMilliseconds > ServiceReport.LifetimeMs;

    private readonly record struct Reporter(string Client, string Instance);

    private readonly record struct ReceivedReport(long Timestamp, string[] Problems);
}
