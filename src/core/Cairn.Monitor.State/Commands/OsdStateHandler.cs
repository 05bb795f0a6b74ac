using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Daemons;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands that mark an OSD in, out or down, or set its weight or primary affinity.</summary>
/// <remarks>A command changes all of its OSDs or none: one unknown ID fails the entire command.</remarks>
internal static class OsdStateHandler
{
    /// <summary>Marks OSDs in, and no longer treats their disks as slow.</summary>
    public static ChangeResult MarkIn(Draft draft, OsdIn command)
    {
        ChangeResult? refusal = CheckCanMarkIn(draft, command.Osds);
        if (refusal is not null)
        {
            return refusal;
        }

        foreach (int id in command.Osds)
        {
            OsdId osd = new(id);
            OsdState state = GetExistingOsd(draft, osd);
            if (state.IsSlow)
            {
                state = state with { SlowDisk = SlowDiskState.None };
                draft.SetOsd(osd, state);
            }

            if (!state.In)
            {
                RestoreWeight(draft, osd, state);
            }
        }

        return ChangeResult.Ok($"marked {FormatOsds(command.Osds)} in");
    }

    /// <summary>Sets the weight of OSDs to 0, and remembers their weights for when they are marked in again.</summary>
    public static ChangeResult MarkOut(Draft draft, OsdOut command)
    {
        ChangeResult? refusal = CheckOsdsExist(draft, command.Osds);
        if (refusal is not null)
        {
            return refusal;
        }

        foreach (int id in command.Osds)
        {
            OsdId osd = new(id);
            OsdState state = GetExistingOsd(draft, osd);
            if (state.In)
            {
                draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { WeightBeforeOut = state.Weight });
            }

            draft.SetOsd(osd, state with { Weight = 0, AutoOut = false });
            draft.SetChangeReason(osd, "by an administrator");
        }

        return ChangeResult.Ok($"marked {FormatOsds(command.Osds)} out");
    }

    public static ChangeResult MarkDown(Draft draft, OsdDown command)
    {
        ChangeResult? refusal = CheckOsdsExist(draft, command.Osds);
        if (refusal is not null)
        {
            return refusal;
        }

        foreach (int id in command.Osds)
        {
            OsdId osd = new(id);
            OsdState state = GetExistingOsd(draft, osd);
            if (state.Up)
            {
                OsdDownHandler.MarkDown(draft, osd, state, DownCause.Stopped, "by an administrator");
                draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { DownByCommand = true });
            }
        }

        return ChangeResult.Ok($"marked {FormatOsds(command.Osds)} down");
    }

    public static ChangeResult Reweight(Draft draft, OsdReweight command)
    {
        if (!IsFromZeroToOne(command.Weight))
        {
            return ChangeResult.Invalid("the reweight value must be between 0 (out) and 1");
        }

        // Release 0.1 accepted this for a destroyed OSD, and its log entries must keep their results.
        bool marksIn = command.Weight > 0 && draft.FeatureLevel >= FeatureLevel.Release02;
        ChangeResult? refusal = marksIn ? CheckCanMarkIn(draft, [command.Osd]) : CheckOsdsExist(draft, [command.Osd]);
        if (refusal is not null)
        {
            return refusal;
        }

        OsdId osd = new(command.Osd);
        OsdState state = GetExistingOsd(draft, osd);
        draft.SetOsd(osd, state with { Weight = FixedPoint.From(command.Weight), AutoOut = false });
        return ChangeResult.Ok($"set {osd} reweight to {CrushHandler.FormatWeight(command.Weight)}");
    }

    public static ChangeResult SetPrimaryAffinity(Draft draft, OsdPrimaryAffinity command)
    {
        if (!IsFromZeroToOne(command.Affinity))
        {
            return ChangeResult.Invalid("primary affinity must be between 0 (never primary) and 1");
        }

        ChangeResult? refusal = CheckOsdsExist(draft, [command.Osd]);
        if (refusal is not null)
        {
            return refusal;
        }

        OsdId osd = new(command.Osd);
        OsdState state = GetExistingOsd(draft, osd);
        draft.SetOsd(osd, state with { PrimaryAffinity = FixedPoint.From(command.Affinity) });
        return ChangeResult.Ok($"set {osd} primary affinity to {CrushHandler.FormatWeight(command.Affinity)}");
    }

    /// <summary>Refuses a list of OSDs that is empty or that has an unknown ID.</summary>
    public static ChangeResult? CheckOsdsExist(Draft draft, IReadOnlyList<int> ids)
    {
        if (ids.Count == 0)
        {
            return CreateNoOsdsError();
        }

        foreach (int id in ids)
        {
            if (draft.Map.GetOsd(new OsdId(id)) is null)
            {
                return CreateNotFoundError(id);
            }
        }

        return null;
    }

    public static string FormatOsds(IEnumerable<int> ids) => string.Join(", ", ids.Select(static id => $"osd.{id}"));

    /// <summary>Returns the state of an OSD whose existence the caller has checked.</summary>
    private static OsdState GetExistingOsd(Draft draft, OsdId osd) => draft.Map.GetOsd(osd)!;

    /// <summary>Refuses a list of OSDs that is empty, or that has an unknown or destroyed OSD.</summary>
    private static ChangeResult? CheckCanMarkIn(Draft draft, IReadOnlyList<int> ids)
    {
        if (ids.Count == 0)
        {
            return CreateNoOsdsError();
        }

        foreach (int id in ids)
        {
            OsdState? state = draft.Map.GetOsd(new OsdId(id));
            if (state is null)
            {
                return CreateNotFoundError(id);
            }

            if (state.Destroyed)
            {
                return ChangeResult.Refused(ErrorCode.Refused, $"osd.{id} has been destroyed and cannot be marked in");
            }
        }

        return null;
    }

    /// <summary>Marks an OSD in with the weight that it had before, or with full weight if none was recorded.</summary>
    public static void RestoreWeight(Draft draft, OsdId osd, OsdState state)
    {
        OsdRecord record = draft.GetOsdRecord(osd);
        uint weight = OsdState.FullWeight;
        if (record.WeightBeforeOut > 0)
        {
            weight = record.WeightBeforeOut;
            draft.SetOsdRecord(osd, record with { WeightBeforeOut = 0 });
        }

        draft.SetOsd(osd, state with { Weight = weight, AutoOut = false });
    }

    private static bool IsFromZeroToOne(double value) => value is >= 0 and <= 1;

    private static ChangeResult CreateNoOsdsError() => ChangeResult.Invalid("specify at least one OSD");

    private static ChangeResult CreateNotFoundError(int id) =>
        ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{id} does not exist");
}
