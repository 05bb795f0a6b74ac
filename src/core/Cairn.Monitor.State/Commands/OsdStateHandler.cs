using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Daemons;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands that mark an OSD in, out or down, or set its weight or primary affinity.</summary>
internal static class OsdStateHandler
{
    public static ChangeResult MarkIn(Draft draft, OsdIn command) =>
        ApplyToEach(
            draft,
            command.Osds,
            "in",
            (osd, state) =>
            {
                if (!state.In)
                {
                    uint previousWeight = draft.GetOsdRecord(osd).WeightBeforeOut;
                    draft.SetOsd(
                        osd,
                        state with
                        {
                            Weight = previousWeight > 0 ? previousWeight : OsdState.FullWeight,
                            AutoOut = false,
                        }
                    );
                    if (previousWeight > 0)
                    {
                        draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { WeightBeforeOut = 0 });
                    }
                }
            },
            state => state.Destroyed ? "has been destroyed and cannot be marked in" : null
        );

    public static ChangeResult MarkOut(Draft draft, OsdOut command) =>
        ApplyToEach(draft, command.Osds, "out", (osd, state) =>
        {
            if (state.In)
            {
                draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { WeightBeforeOut = state.Weight });
            }

            draft.SetOsd(osd, state with { Weight = 0, AutoOut = false });
            draft.SetChangeReason(osd, "by an administrator");
        });

    public static ChangeResult MarkDown(Draft draft, OsdDown command) =>
        ApplyToEach(draft, command.Osds, "down", (osd, state) =>
        {
            if (state.Up)
            {
                OsdDownHandler.MarkDown(draft, osd, state, DownCause.Stopped, "by an administrator");
                draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { DownByCommand = true });
            }
        });

    public static ChangeResult Reweight(Draft draft, OsdReweight command)
    {
        if (!(command.Weight is >= 0 and <= 1))
        {
            return ChangeResult.Invalid("the reweight value must be between 0 (out) and 1");
        }

        return ApplyToEach(
            draft,
            [command.Osd],
            $"reweight to {CrushHandler.FormatWeight(command.Weight)}",
            (osd, state) =>
            {
                draft.SetOsd(osd, state with { Weight = FixedPoint.From(command.Weight), AutoOut = false });
            }
        );
    }

    public static ChangeResult SetPrimaryAffinity(Draft draft, OsdPrimaryAffinity command)
    {
        if (!(command.Affinity is >= 0 and <= 1))
        {
            return ChangeResult.Invalid("primary affinity must be between 0 (never primary) and 1");
        }

        return ApplyToEach(
            draft,
            [command.Osd],
            $"primary affinity to {CrushHandler.FormatWeight(command.Affinity)}",
            (osd, state) =>
            {
                draft.SetOsd(osd, state with { PrimaryAffinity = FixedPoint.From(command.Affinity) });
            }
        );
    }

    // Changes all of the OSDs or none: one unknown ID fails the entire command.
    private static ChangeResult ApplyToEach(
        Draft draft,
        IReadOnlyList<int> ids,
        string outcome,
        Action<OsdId, OsdState> change,
        Func<OsdState, string?>? validate = null
    )
    {
        if (ids.Count == 0)
        {
            return ChangeResult.Invalid("specify at least one OSD");
        }

        foreach (int id in ids)
        {
            if (draft.Map.GetOsd(new OsdId(id)) is not { } state)
            {
                return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{id} does not exist");
            }

            if (validate?.Invoke(state) is { } reason)
            {
                return ChangeResult.Refused(ErrorCode.Refused, $"osd.{id} {reason}");
            }
        }

        foreach (int id in ids)
        {
            change(new OsdId(id), draft.Map.GetOsd(new OsdId(id))!);
        }

        return ChangeResult.Ok(
            $"{(outcome is "in" or "out" or "down" ? "marked" : "set")} {string.Join(", ", ids.Select(i => $"osd.{i}"))} {outcome}"
        );
    }
}
