using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Daemons;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands that mark an OSD in, out or down, or set its weight or primary affinity.</summary>
internal static class OsdMarks
{
    public static ChangeResult In(Draft draft, OsdIn command) => ForEach(draft, command.Osds, "in", (osd, state) =>
    {
        bool isKept = draft.Rules >= Rules.KeptWeights;
        if (!isKept || !state.In)
        {
            uint before = isKept ? draft.RecordOf(osd).WeightBeforeOut : 0;
            draft.SetOsd(osd, state with { Weight = before > 0 ? before : OsdState.FullWeight, AutoOut = false });
            if (before > 0)
            {
                draft.SetRecord(osd, draft.RecordOf(osd) with { WeightBeforeOut = 0 });
            }
        }
    }, state => state.Destroyed ? "is destroyed" : null);

    public static ChangeResult Out(Draft draft, OsdOut command) => ForEach(draft, command.Osds, "out", (osd, state) =>
    {
        if (draft.Rules >= Rules.KeptWeights && state.In)
        {
            draft.SetRecord(osd, draft.RecordOf(osd) with { WeightBeforeOut = state.Weight });
        }

        draft.SetOsd(osd, state with { Weight = 0, AutoOut = false });
        draft.Explain(osd, "by an admin");
    });

    public static ChangeResult Down(Draft draft, OsdDown command) => ForEach(draft, command.Osds, "down", (osd, state) =>
    {
        if (state.Up)
        {
            DownHandler.MarkDown(draft, osd, state, DownCause.Stopped, "by an admin");
        }
    });

    public static ChangeResult Reweight(Draft draft, OsdReweight command)
    {
        if (!(command.Weight is >= 0 and <= 1))
        {
            return ChangeResult.Invalid("a reweight is between 0 (out) and 1");
        }

        return ForEach(draft, [command.Osd], $"reweighted to {CrushHandler.Text(command.Weight)}", (osd, state) =>
        {
            draft.SetOsd(osd, state with { Weight = FixedPoint.From(command.Weight), AutoOut = false });
        });
    }

    public static ChangeResult PrimaryAffinity(Draft draft, OsdPrimaryAffinity command)
    {
        if (!(command.Affinity is >= 0 and <= 1))
        {
            return ChangeResult.Invalid("a primary affinity is between 0 (never) and 1");
        }

        return ForEach(draft, [command.Osd], "given its primary affinity", (osd, state) =>
        {
            draft.SetOsd(osd, state with { PrimaryAffinity = FixedPoint.From(command.Affinity) });
        });
    }

    // Changes all of the OSDs or none: one unknown id fails the whole command.
    private static ChangeResult ForEach(
        Draft draft, IReadOnlyList<int> ids, string done, Action<OsdId, OsdState> change, Func<OsdState, string?>? objection = null)
    {
        if (ids.Count == 0)
        {
            return ChangeResult.Invalid("no OSD is named");
        }

        foreach (int id in ids)
        {
            if (draft.Map.Osd(new OsdId(id)) is not { } state)
            {
                return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{id} does not exist");
            }

            if (objection?.Invoke(state) is { } why)
            {
                return ChangeResult.Refused(ErrorCode.Refused, $"osd.{id} {why}");
            }
        }

        foreach (int id in ids)
        {
            change(new OsdId(id), draft.Map.Osd(new OsdId(id))!);
        }

        return ChangeResult.Ok(
            $"{string.Join(", ", ids.Select(i => $"osd.{i}"))} {(done is "in" or "out" or "down" ? "marked " : "")}{done}");
    }
}
