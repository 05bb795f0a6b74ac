using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Crashes;

/// <summary>Records the crashes that daemons report, and that an administrator has dealt with them.</summary>
internal static class CrashHandler
{
    private static ChangeResult Older => ChangeResult.Refused(
        ErrorCode.UpgradeRequired, "a monitor runs an older program, which knows no reports of crashes");

    public static ChangeResult Note(Draft draft, CrashReport report)
    {
        if (draft.Rules < Rules.ClusterLog)
        {
            return Older;
        }

        draft.Crashes = draft.Crashes.With(report);
        return ChangeResult.Ok();
    }

    public static ChangeResult Archive(Draft draft, CrashArchive command)
    {
        if (draft.Rules < Rules.ClusterLog)
        {
            return Older;
        }

        if (command.Ids.FirstOrDefault(id => !draft.Crashes.Reports.Exists(r => r.Id == id)) is { } unknown)
        {
            return ChangeResult.NotFound(ErrorCode.NotFound, $"there is no crash '{unknown}': 'cairn crash ls' lists them");
        }

        int before = draft.Crashes.Reports.Count(static r => !r.Archived);
        draft.Crashes = draft.Crashes.WithArchived(r => command.Ids.Count == 0 || command.Ids.Contains(r.Id));
        return ChangeResult.Ok($"{before - draft.Crashes.Reports.Count(static r => !r.Archived)} crash(es) archived");
    }
}
