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

    public static ChangeResult Archive(Draft draft, CrashArchive command)
    {
        if (command.Ids.FirstOrDefault(id => !draft.Crashes.Reports.Exists(r => r.Id == id)) is { } unknown)
        {
            return ChangeResult.NotFound(
                ErrorCode.NotFound,
                $"crash report '{unknown}' does not exist; run 'cairn crash ls' to list the reports"
            );
        }

        int before = draft.Crashes.Reports.Count(static r => !r.Archived);
        draft.Crashes = draft.Crashes.WithArchived(r => command.Ids.Count == 0 || command.Ids.Contains(r.Id));
        return ChangeResult.Ok(
            $"archived {before - draft.Crashes.Reports.Count(static r => !r.Archived)} crash report(s)"
        );
    }
}
