using Cairn.Common;
using Cairn.Messaging.Wire;

namespace Cairn.Monitor.Service;

/// <summary>The problems that gateways report to the leader. They repeat their reports, so a new leader needs no state.</summary>
internal sealed class GatewayProblemRegistry(TimeProvider time)
{
    private const int MaxGateways = 256;
    private const int MaxProblems = 8;
    private const int MaxLength = 500;

    private static readonly TimeSpan Lifetime = TimeSpan.FromMinutes(1);

    private readonly SortedDictionary<string, (long Timestamp, string[] Problems)> _reports = new(StringComparer.Ordinal);

    public IReadOnlyList<string> GetProblems()
    {
        lock (_reports)
        {
            RemoveObsolete();
            return [.. _reports.SelectMany(static report => report.Value.Problems.Select(problem => $"{report.Key}: {problem}"))];
        }
    }

    public Task<ReportProblemsReply> AddAsync(EntityName client, ReportProblemsRequest report)
    {
        string gateway = Sanitize($"{client} on {report.Instance}");
        lock (_reports)
        {
            RemoveObsolete();
            if (_reports.Remove(gateway) || _reports.Count < MaxGateways)
            {
                _reports[gateway] = (time.GetTimestamp(), [.. report.Problems.Take(MaxProblems).Select(Sanitize)]);
            }
        }

        return Task.FromResult(new ReportProblemsReply());
    }

    /// <summary>The text reaches the terminals of administrators.</summary>
    private static string Sanitize(string text) => string.Concat(text.Take(MaxLength).Select(static c => c is < ' ' or > '~' ? '?' : c));

    private void RemoveObsolete() => _reports.Where(r => r.Value.Problems.Length == 0 || time.GetElapsedTime(r.Value.Timestamp) > Lifetime)
        .ToList().ForEach(report => _reports.Remove(report.Key));
}
