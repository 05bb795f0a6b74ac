using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Crashes;

/// <summary>
/// Records the crashes that daemons report, and archives them when an administrator acknowledges them.
/// </summary>
internal static class CrashHandler
{
    public static ChangeResult Record(Draft draft, CrashReport report)
    {
        draft.Crashes = draft.Crashes.WithReport(report);
        return ChangeResult.Ok();
    }

    /// <summary>Archives the reports that the command names, or all reports if it names none.</summary>
    public static ChangeResult Archive(Draft draft, CrashArchive command)
    {
        foreach (string id in command.Ids)
        {
            if (!draft.Crashes.Reports.Exists(report => report.Id == id))
            {
                return ChangeResult.NotFound(
                    ErrorCode.NotFound,
                    $"crash report '{id}' does not exist; run 'cairn crash ls' to list the reports"
                );
            }
        }

        int unarchivedBefore = CountUnarchived(draft.Crashes);
        bool archivesAll = command.Ids.Count == 0;
        draft.Crashes = draft.Crashes.WithArchived(report => archivesAll || command.Ids.Contains(report.Id));

        int archived = unarchivedBefore - CountUnarchived(draft.Crashes);
        return ChangeResult.Ok($"archived {archived} crash report(s)");
    }

    private static int CountUnarchived(CrashReportStore store) =>
        store.Reports.Count(static report => !report.Archived);
}
