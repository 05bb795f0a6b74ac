using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>
/// Gives a booting OSD its place in the CRUSH map. A location that is invalid or not permitted must not make data
/// unavailable, so the OSD comes up regardless, and the log reports the problem.
/// </summary>
internal static class OsdPlacementHandler
{
    private const int MaxHostNameLength = 253;

    /// <returns>Why the OSD has not got what it has asked for, or an empty string if it has.</returns>
    public static string Apply(Draft draft, OsdId osd, OsdBooted boot)
    {
        OsdPlacement requested = OsdPlacement.From(boot);
        if (draft.IsFromRelease01)
        {
            return Place(draft, osd, requested) ?? "";
        }

        string ownHost = draft.GetOsdRecord(osd).Host;
        OsdPlacement granted = OsdPlacementPolicy.Restrict(draft.Map.Crush, osd, ownHost, requested);
        string? problem = Place(draft, osd, granted);
        if (problem is not null && ownHost.Length > 0)
        {
            // An OSD outside the CRUSH map counts as a host of its own, so an invalid request must not keep it there.
            OsdPlacement plain = requested with { Location = [], DeviceClass = "" };
            Place(draft, osd, OsdPlacementPolicy.Restrict(draft.Map.Crush, osd, ownHost, plain));
        }

        RecordClaimedHost(draft, osd, requested);
        return problem ?? ReportRestrictions(draft, osd, granted);
    }

    /// <summary>Whether an OSD is in the CRUSH map, but not under the bucket with this name.</summary>
    public static bool IsOutside(CrushTree tree, OsdId osd, string bucketName)
    {
        if (tree.GetLocation(osd.Value).IsEmpty)
        {
            return false;
        }

        CrushBucket? bucket = tree.FindBucket(bucketName);
        return bucket is null || !tree.GetDevicesUnder(bucket.Id).Contains(osd.Value);
    }

    /// <returns>The reason why the location is invalid, or null.</returns>
    private static string? Place(Draft draft, OsdId osd, OsdPlacement placement)
    {
        if (placement.Location.IsEmpty)
        {
            return null;
        }

        try
        {
            ImmutableArray<CrushLocation> oldLocation = draft.Map.Crush.Tree.GetLocation(osd.Value);
            EditCrushMap(draft, osd, placement);
            bool wasInCrushMap = oldLocation.Length > 0;
            if (wasInCrushMap)
            {
                ReportIfMoved(draft, osd, oldParent: oldLocation[0]);
            }

            return null;
        }
        catch (CrushException exception)
        {
            string cause = exception.Message;
            AddEvent(draft, osd, HealthSeverity.HealthWarn, $"cannot place {osd} at its crush_location: {cause}");

            string problem = $"invalid crush_location: {cause}";
            ClusterLogRecorder.RecordOsdChange(draft, osd, OsdChange.NotPlaced, problem);
            return problem;
        }
    }

    /// <summary>Adds or moves the OSD in the CRUSH map, and sets its device class if it has none yet.</summary>
    private static void EditCrushMap(Draft draft, OsdId osd, OsdPlacement placement)
    {
        CrushEditor editor = new(draft.Map.Crush);
        bool isChanged = editor.CreateOrMoveDevice(osd.Value, FixedPoint.From(placement.Weight), placement.Location);

        string? currentClass = draft.Map.Crush.Devices.GetValueOrDefault(osd.Value)?.Class;
        if (currentClass is null && placement.DeviceClass.Length > 0)
        {
            editor.Classes.Set(osd.Value, placement.DeviceClass);
            isChanged = true;
        }

        if (isChanged)
        {
            CrushMap crush = editor.ToMap();
            CrushEditApplier.ValidateLimits(draft, crush);
            draft.Map = draft.Map with { Crush = crush };
        }
    }

    /// <summary>Reports that the OSD has a new parent bucket, which happens only in the log of release 0.1.</summary>
    private static void ReportIfMoved(Draft draft, OsdId osd, CrushLocation oldParent)
    {
        CrushLocation newParent = draft.Map.Crush.Tree.GetLocation(osd.Value)[0];
        if (newParent == oldParent)
        {
            return;
        }

        string move = $"from {oldParent} to {newParent} to match its crush_location";
        AddEvent(draft, osd, HealthSeverity.HealthOk, $"{osd} moved {move}");
        ClusterLogRecorder.RecordOsdChange(draft, osd, OsdChange.Moved, move);
    }

    /// <returns>The restrictions as one text, which is empty if there are none.</returns>
    private static string ReportRestrictions(Draft draft, OsdId osd, OsdPlacement granted)
    {
        if (granted.Restrictions.IsEmpty)
        {
            return "";
        }

        string restrictions = string.Join("; ", granted.Restrictions);
        AddEvent(draft, osd, HealthSeverity.HealthWarn, $"{osd} has booted, but {restrictions}");
        ClusterLogRecorder.RecordOsdChange(draft, osd, OsdChange.Restricted, restrictions);
        return restrictions;
    }

    /// <summary>Records the host that an OSD names if it is not under that host, so that health can report it.</summary>
    private static void RecordClaimedHost(Draft draft, OsdId osd, OsdPlacement requested)
    {
        string claimedHost = requested
            .Location.Where(static level => level.Type == OsdPlacementPolicy.HostType)
            .Select(static level => level.Name)
            .FirstOrDefault("");
        bool isElsewhere = IsPlainHostName(claimedHost) && IsOutside(draft.Map.Crush.Tree, osd, claimedHost);
        draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { ClaimedHost = isElsewhere ? claimedHost : "" });
    }

    /// <summary>The name becomes part of a command that an administrator may paste into a shell.</summary>
    private static bool IsPlainHostName(string name) =>
        name.Length is > 0 and <= MaxHostNameLength
        && name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.');

    private static void AddEvent(Draft draft, OsdId osd, HealthSeverity severity, string message) =>
        draft.Events.Add(
            new StateEvent(StateEventKind.Crush, severity, message, draft.NextEpoch, osd) { UnixMs = draft.StampUnixMs }
        );
}
