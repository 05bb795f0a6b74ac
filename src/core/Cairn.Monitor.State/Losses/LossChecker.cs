using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Losses;

/// <summary>
/// Allows a loss to be accepted only for a PG that reports it, and that waits for no OSD. There is no way to force it.
/// </summary>
internal static class LossChecker
{
    /// <summary>Checks the PGs of a command, and fills in what they have reported.</summary>
    /// <returns>The refusal, or null if the command can be proposed.</returns>
    public static ChangeResult? Check(OsdMap map, LossAccept command, ClusterObservation seen)
    {
        command.Kinds.Clear();
        command.ReportedEpoch = map.Epoch.Value;

        Dictionary<PgId, PgView> views = seen.Pgs.ToDictionary(static view => view.Pg);
        foreach (string name in command.Pgs)
        {
            ChangeResult? refusal = PgOverrideHandler.ParseExistingPg(map, name, out PgId pg);
            refusal ??= CheckPg(map, views[pg]);
            refusal ??= CheckKind(views[pg], command);
            if (refusal is not null)
            {
                return refusal;
            }

            PgStat report = views[pg].Stat!;
            command.Kinds.Add(report.PendingLoss);
            command.ReportedEpoch = Math.Min(command.ReportedEpoch, report.ReportedEpoch);
        }

        return null;
    }

    public static bool CanAccept(PgView view) => view.PendingLoss != LossKind.None && view.Stat!.BlockedBy.Count == 0;

    /// <summary>Refuses a loss other than the one that the sender has seen, because a report can change.</summary>
    private static ChangeResult? CheckKind(PgView view, LossAccept command)
    {
        bool losesAllObjects = view.PendingLoss == LossKind.AllObjects;
        if (losesAllObjects == command.AllObjects)
        {
            return null;
        }

        string message = losesAllObjects
            ? $"pg {view.Pg} would lose all of its objects, and not only its latest writes. Nothing was changed; "
                + "run 'cairn loss ls' to see what is affected, and pass --all-objects to give them up"
            : $"pg {view.Pg} has an outdated copy, and would lose only its latest writes. Nothing was changed; "
                + "omit --all-objects to continue from that copy";
        return ChangeResult.Refused(ErrorCode.PgUnavailable, message);
    }

    private static ChangeResult? CheckPg(OsdMap map, PgView view)
    {
        if (CanAccept(view))
        {
            return null;
        }

        bool isStuck = (view.States & (PgStates.Down | PgStates.Incomplete)) != PgStates.None;
        if (isStuck && view.Stat is { BlockedBy.Count: > 0 })
        {
            string osds = string.Join(", ", view.Stat.BlockedBy.Select(static id => $"osd.{id}"));
            bool areAllUp = view.Stat.BlockedBy.All(id => map.IsUp(new OsdId(id)));
            string advice = areAllUp
                ? "these OSDs have not replied to its primary yet, so try again in a few seconds"
                : "start these OSDs, or mark them lost with 'cairn osd lost' if their disks will never work again";
            return ChangeResult.Refused(
                ErrorCode.PgUnavailable,
                $"pg {view.Pg} may still have data on {osds}. Nothing was changed; {advice}"
            );
        }

        if (view.States.HasFlag(PgStates.Stale))
        {
            return ChangeResult.Refused(
                ErrorCode.PgUnavailable,
                $"pg {view.Pg} is stale, so no OSD can report its loss. Nothing was changed; start one of its OSDs or, if "
                    + "their disks are permanently lost, mark them lost and out, so that another OSD takes over the PG"
            );
        }

        return ChangeResult.Refused(
            ErrorCode.PgUnavailable,
            $"pg {view.Pg} is {view.State}, and reports no loss that could be accepted. Nothing was changed"
        );
    }
}
