using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>Handles the boot request of an OSD process that has started and asks to be marked up.</summary>
internal static class OsdBootHandler
{
    public static ChangeResult Apply(Draft draft, OsdBooted boot)
    {
        OsdId osd = new(boot.Osd);
        if (draft.Map.GetOsd(osd) is not { } state)
        {
            return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{boot.Osd} does not exist; create it first");
        }

        if (state.Destroyed || state.Uuid != WireGuid.Read(boot.Uuid))
        {
            return ChangeResult.Refused(
                ErrorCode.StoreMismatch,
                state.Destroyed
                    ? $"{osd} has been destroyed; recreate it on a new disk"
                    : $"UUID mismatch for {osd}: the map has {state.Uuid}, but the disk has {WireGuid.Read(boot.Uuid)}"
            );
        }

        OsdRecord record = draft.GetOsdRecord(osd);
        if (state.Up && record.Incarnation == boot.Incarnation)
        {
            return ChangeResult.Ok($"{osd} is up") with { Epoch = state.UpFrom.Value };
        }

        if (draft.PreviousMap.GetOsd(osd) is { Up: true })
        {
            // The previous process was never marked down. PGs must observe that it stopped, so the new one comes up in
            // a later epoch.
            if (state.Up)
            {
                OsdDownHandler.MarkDown(draft, osd, state, DownCause.ProcessGone, "the daemon restarted");
            }

            return ChangeResult.RetryLater(
                $"{osd} is still marked up; waiting for its previous instance to be marked down"
            );
        }

        if (boot.FeatureLevel < draft.Map.RequiredOsdLevel)
        {
            return ChangeResult.RetryLater(
                ErrorCode.UpgradeRequired,
                $"{osd} supports feature level {boot.FeatureLevel}, but the cluster requires {draft.Map.RequiredOsdLevel}; upgrade it",
                afterMs: 1000
            );
        }

        if (draft.Map.Revocations.GetRevocationMessage(osd.ToString(), boot.Generation) is { } revocation)
        {
            // The key was revoked while the boot request was waiting to be proposed.
            return ChangeResult.Refused(ErrorCode.CertificateRejected, revocation);
        }

        if (draft.Map.Flags.HasFlag(OsdMapFlags.NoUp))
        {
            return ChangeResult.RetryLater("the noup flag is set", afterMs: 1000);
        }

        if (record.BootDelayedUntilUnixMs > draft.ClockMs)
        {
            return ChangeResult.RetryLater(
                $"{osd} is flapping, so its boot is delayed",
                record.BootDelayedUntilUnixMs - draft.ClockMs
            );
        }

        MarkUp(draft, osd, state, record, boot);
        return ChangeResult.Ok($"{osd} is up") with { Epoch = draft.NextEpoch.Value };
    }

    private static void MarkUp(Draft draft, OsdId osd, OsdState state, OsdRecord record, OsdBooted boot)
    {
        bool canMarkIn = !draft.Map.Flags.HasFlag(OsdMapFlags.NoIn);
        uint weight =
            !canMarkIn ? state.Weight
            : state.New ? OsdState.FullWeight
            : state.AutoOut ? Math.Max(record.WeightBeforeOut, 1)
            : state.Weight;
        bool clean = boot.CleanEnd >= boot.CleanBegin && boot.CleanBegin > 0;
        draft.SetOsd(
            osd,
            state with
            {
                Up = true,
                UpFrom = draft.NextEpoch,
                New = false,
                Weight = weight,
                AutoOut = state.AutoOut && !canMarkIn,
                DataAddress = boot.DataAddress,
                HeartbeatAddress = boot.HeartbeatAddress,
                AdminAddress = boot.AdminAddress,
                LastCleanBegin = clean ? new Epoch(boot.CleanBegin) : state.LastCleanBegin,
                LastCleanEnd = clean ? new Epoch(boot.CleanEnd) : state.LastCleanEnd,
            }
        );
        draft.SetOsdRecord(
            osd,
            record with
            {
                DownSinceUnixMs = 0,
                DownByCommand = false,
                BootDelayedUntilUnixMs = 0,
                WeightBeforeOut = canMarkIn && weight > 0 ? 0 : record.WeightBeforeOut,
                Incarnation = boot.Incarnation,
                Disk = boot.Disk,
                FeatureLevel = boot.FeatureLevel,
            }
        );
        draft.SetChangeReason(
            osd,
            state.New ? "first start"
                : record.Incarnation == boot.Incarnation ? "the daemon is still running"
                : "the daemon started"
        );
        UpdateLocation(draft, osd, boot);
    }

    // An invalid location must not make data unavailable. The OSD comes up at its current location, and the log reports
    // the problem.
    private static void UpdateLocation(Draft draft, OsdId osd, OsdBooted boot)
    {
        if (boot.Location.Count == 0)
        {
            return;
        }

        try
        {
            CrushEditor editor = new(draft.Map.Crush);
            ImmutableArray<CrushLocation> before = draft.Map.Crush.Tree.GetLocation(osd.Value);
            bool moved = editor.CreateOrMoveDevice(
                osd.Value,
                FixedPoint.From(boot.CrushWeight),
                [.. boot.Location.Select(l => new CrushLocation(l.Type, l.Name))]
            );
            if (boot.DeviceClass.Length > 0 && draft.Map.Crush.Devices.GetValueOrDefault(osd.Value)?.Class is null)
            {
                editor.Classes.Set(osd.Value, boot.DeviceClass);
                moved = true;
            }

            if (moved)
            {
                CrushMap crush = editor.ToMap();
                CrushEditApplier.ValidateNames(draft, crush);
                draft.Map = draft.Map with { Crush = crush };
            }

            // An administrator may have moved the OSD manually. Without this event, its data would move back with no
            // explanation.
            if (before.Length > 0 && draft.Map.Crush.Tree.GetLocation(osd.Value)[0] is var after && after != before[0])
            {
                string move = $"from {before[0]} to {after} to match its crush_location";
                AddEvent(draft, osd, HealthSeverity.HealthOk, $"{osd} moved {move}");
                ClusterLogRecorder.RecordOsdChange(draft, osd, OsdChange.Moved, move);
            }
        }
        catch (CrushException exception)
        {
            AddEvent(
                draft,
                osd,
                HealthSeverity.HealthWarn,
                $"cannot place {osd} at its crush_location: {exception.Message}"
            );
            ClusterLogRecorder.RecordOsdChange(
                draft,
                osd,
                OsdChange.NotPlaced,
                $"invalid crush_location: {exception.Message}"
            );
        }
    }

    private static void AddEvent(Draft draft, OsdId osd, HealthSeverity severity, string message) =>
        draft.Events.Add(
            new StateEvent(StateEventKind.Crush, severity, message, draft.NextEpoch, osd) { UnixMs = draft.StampUnixMs }
        );
}
