using System.Collections.Immutable;
using Cairn.Maps.Records;

namespace Cairn.Monitor.State.Crashes;

/// <summary>
/// The reports of daemons that crashed. There is room for some: of the daemon that has most the oldest goes first, so that one that crashes
/// at each start does not hide the others.
/// </summary>
public sealed record CrashBook
{
    private const int ReportsMax = 50;
    private const int ReasonCharsMax = 500;
    private const int StackCharsMax = 8000;
    private const int LinesMax = 50;
    private const int LineCharsMax = 300;

    public static CrashBook Empty { get; } = new();

    /// <summary>The reports, oldest first.</summary>
    public ImmutableList<CrashReport> Reports { get; private init; } = [];

    /// <summary>Returns a copy of the report that is cut down to the size limits.</summary>
    public static CrashReport Bound(CrashReport report)
    {
        CrashReport bound = report.Clone();
        bound.Id = Cut(report.Id, ReasonCharsMax);
        bound.Version = Cut(report.Version, ReasonCharsMax);
        bound.Reason = Cut(report.Reason, ReasonCharsMax);
        bound.Stack = Cut(report.Stack, StackCharsMax);
        bound.Log.Clear();
        bound.Log.AddRange(report.Log.TakeLast(LinesMax).Select(static line => Cut(line, LineCharsMax)));
        return bound;
    }

    internal static CrashBook Of(IEnumerable<CrashReport> reports) => new() { Reports = [.. reports] };

    internal CrashBook With(CrashReport report)
    {
        if (Reports.Exists(r => r.Id == report.Id))
        {
            return this; // The daemon missed our acknowledgement and sent it again.
        }

        ImmutableList<CrashReport> reports = Reports.Add(report);
        if (reports.Count > ReportsMax)
        {
            reports = reports.Remove(reports.GroupBy(static r => r.Daemon, StringComparer.Ordinal).MaxBy(static g => g.Count())!.First());
        }

        return new CrashBook { Reports = reports };
    }

    internal CrashBook WithArchived(Func<CrashReport, bool> isMeant) => new()
    {
        Reports = [.. Reports.Select(r => r.Archived || !isMeant(r) ? r : Archive(r))],
    };

    private static CrashReport Archive(CrashReport report)
    {
        CrashReport archived = report.Clone();
        archived.Archived = true;
        return archived;
    }

    private static string Cut(string text, int charsMax) =>
        text.Length <= charsMax ? text : text[..(char.IsHighSurrogate(text[charsMax - 1]) ? charsMax - 1 : charsMax)];
}
