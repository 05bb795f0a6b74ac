using System.Collections.Immutable;
using Cairn.Maps.Records;
using Cairn.Monitor.State.Services;

namespace Cairn.Monitor.State.Crashes;

/// <summary>
/// The crash reports of daemons. When the store is full, the oldest report of the daemon with the most reports is
/// evicted, so that a daemon in a crash loop does not displace the others.
/// </summary>
public sealed record CrashReportStore
{
    private const int MaxReports = 50;
    private const int MaxReasonLength = 500;
    private const int MaxStackLength = 8000;
    private const int MaxLines = 50;
    private const int MaxLineLength = 300;

    public static CrashReportStore Empty { get; } = new();

    /// <summary>The reports, oldest first.</summary>
    public ImmutableList<CrashReport> Reports { get; private init; } = [];

    /// <summary>Returns a copy of the report, truncated to the size limits.</summary>
    public static CrashReport ApplyLimits(CrashReport report)
    {
        // A clone would keep the unknown fields, which have no limit.
        CrashReport limited = new()
        {
            Id = Truncate(report.Id, MaxReasonLength),
            Daemon = Truncate(report.Daemon, MaxReasonLength),
            UnixMs = report.UnixMs,
            Version = Truncate(report.Version, MaxReasonLength),
            Reason = Truncate(report.Reason, MaxReasonLength),
            Stack = Truncate(report.Stack, MaxStackLength),
            CrashCount = report.CrashCount,
            Archived = report.Archived,
            Program = ServicePolicy.SanitizeName(report.Program),
            Host = ServicePolicy.SanitizeName(report.Host),
        };

        foreach (string line in report.Log.TakeLast(MaxLines))
        {
            limited.Log.Add(Truncate(line, MaxLineLength));
        }

        return limited;
    }

    internal static CrashReportStore Create(IEnumerable<CrashReport> reports) => new() { Reports = [.. reports] };

    internal CrashReportStore WithReport(CrashReport report)
    {
        if (Reports.Exists(r => r.Id == report.Id))
        {
            return this; // The daemon missed the acknowledgment and resent the report.
        }

        ImmutableList<CrashReport> reports = Reports.Add(report);
        if (reports.Count > MaxReports)
        {
            reports = reports.Remove(ChooseReportToEvict(reports));
        }

        return new CrashReportStore { Reports = reports };
    }

    /// <summary>Returns a store in which the reports that match the predicate are archived.</summary>
    internal CrashReportStore WithArchived(Func<CrashReport, bool> predicate)
    {
        List<CrashReport> reports = [];
        foreach (CrashReport report in Reports)
        {
            bool mustArchive = !report.Archived && predicate(report);
            reports.Add(mustArchive ? Archive(report) : report);
        }

        return Create(reports);
    }

    /// <summary>Returns the oldest report of the daemon that has the most reports.</summary>
    private static CrashReport ChooseReportToEvict(ImmutableList<CrashReport> reports)
    {
        var reportsByDaemon = reports.GroupBy(static report => report.Daemon, StringComparer.Ordinal);
        IEnumerable<CrashReport> largestGroup = reportsByDaemon.MaxBy(static group => group.Count())!;
        return largestGroup.First();
    }

    private static CrashReport Archive(CrashReport report)
    {
        CrashReport archived = report.Clone();
        archived.Archived = true;
        return archived;
    }

    private static string Truncate(string text, int maxLength)
    {
        if (text.Length <= maxLength)
        {
            return text;
        }

        bool wouldSplitSurrogatePair = char.IsHighSurrogate(text[maxLength - 1]);
        int length = wouldSplitSurrogatePair ? maxLength - 1 : maxLength;
        return text[..length];
    }
}
