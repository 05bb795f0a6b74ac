using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Daemons;

/// <summary>An OSD's process started and asks to be marked up.</summary>
internal static class BootHandler
{
    public static ChangeResult Apply(Draft draft, OsdBooted boot)
    {
        OsdId osd = new(boot.Osd);
        if (draft.Map.Osd(osd) is not { } state)
        {
            return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{boot.Osd} does not exist: create it first");
        }

        if (state.Destroyed || state.Uuid != WireGuid.Read(boot.Uuid))
        {
            return ChangeResult.Refused(
                ErrorCode.StoreMismatch,
                state.Destroyed
                    ? $"{osd} was destroyed: create it again for a new disk"
                    : $"{osd} is another disk: the map has uuid {state.Uuid}, the booting one {WireGuid.Read(boot.Uuid)}");
        }

        OsdRecord record = draft.RecordOf(osd);
        if (state.Up && record.Incarnation == boot.Incarnation)
        {
            return ChangeResult.Ok($"{osd} is up") with { Epoch = state.UpFrom.Value };
        }

        if (draft.Start.Osd(osd) is { Up: true })
        {
            // The old process was never marked down. PGs must see it end, so the new one comes up in a later epoch.
            if (state.Up)
            {
                DownHandler.MarkDown(draft, osd, state, DownCause.ProcessGone, "it booted again");
            }

            return ChangeResult.Later($"{osd} was up: its earlier process is marked down first");
        }

        if ((NamespaceChecks.ObjectionToBoot(draft, osd, boot.Rules) ?? Revocations.ObjectionToBoot(draft, osd, boot.Rules)) is { } older)
        {
            return ChangeResult.Later(ErrorCode.UpgradeRequired, older, afterMs: 1000);
        }

        if (draft.Map.Keys.ObjectionTo(osd.ToString(), boot.Generation) is { } revocation)
        {
            return ChangeResult.Refused(
                ErrorCode.CertificateRejected, revocation); // The key was revoked while the boot waited to be proposed.
        }

        if (draft.Map.Flags.HasFlag(OsdMapFlags.NoUp))
        {
            return ChangeResult.Later("flag noup is set", afterMs: 1000);
        }

        if (record.HoldUntilUnixMs > draft.ClockMs)
        {
            return ChangeResult.Later($"{osd} went down too often of late", record.HoldUntilUnixMs - draft.ClockMs);
        }

        Revocations.TellAnew(draft, record);
        MarkUp(draft, osd, state, record, boot);
        return ChangeResult.Ok($"{osd} is up") with { Epoch = draft.Next.Value };
    }

    private static void MarkUp(Draft draft, OsdId osd, OsdState state, OsdRecord record, OsdBooted boot)
    {
        bool mayComeIn = !draft.Map.Flags.HasFlag(OsdMapFlags.NoIn);
        uint weight = !mayComeIn ? state.Weight
            : state.New ? OsdState.FullWeight
            : state.AutoOut ? Math.Max(record.WeightBeforeOut, 1)
            : state.Weight;
        bool clean = boot.CleanEnd >= boot.CleanBegin && boot.CleanBegin > 0;
        draft.SetOsd(osd, state with
        {
            Up = true,
            UpFrom = draft.Next,
            New = false,
            Weight = weight,
            AutoOut = state.AutoOut && !mayComeIn,
            DataAddress = boot.DataAddress,
            HeartbeatAddress = boot.HeartbeatAddress,
            AdminAddress = boot.AdminAddress,
            LastCleanBegin = clean ? new Epoch(boot.CleanBegin) : state.LastCleanBegin,
            LastCleanEnd = clean ? new Epoch(boot.CleanEnd) : state.LastCleanEnd,
        });
        draft.SetRecord(osd, record with
        {
            DownSinceUnixMs = 0,
            HoldUntilUnixMs = 0,
            WeightBeforeOut = mayComeIn && (weight > 0 || draft.Rules < Rules.KeptWeights) ? 0 : record.WeightBeforeOut,
            Incarnation = boot.Incarnation,
            Rules = draft.Rules >= Rules.OneHistory ? boot.Rules : 0,
        });
        Place(draft, osd, boot);
    }

    // An invalid location must not make the data unavailable. The OSD comes up where it is, and an event says what is wrong.
    private static void Place(Draft draft, OsdId osd, OsdBooted boot)
    {
        if (boot.Location.Count == 0)
        {
            return;
        }

        try
        {
            CrushEditor editor = draft.EditCrush();
            ImmutableArray<CrushLocation> before = draft.Map.Crush.Tree.LocationOf(osd.Value);
            bool moved = editor.CreateOrMoveDevice(
                osd.Value, FixedPoint.From(boot.CrushWeight), [.. boot.Location.Select(l => new CrushLocation(l.Type, l.Name))]);
            if (boot.DeviceClass.Length > 0 && draft.Map.Crush.Devices.GetValueOrDefault(osd.Value)?.Class is null)
            {
                editor.Classes.Set(osd.Value, boot.DeviceClass);
                moved = true;
            }

            if (moved)
            {
                draft.Map = draft.Map with { Crush = editor.ToMap() };
            }

            // An admin may have moved the OSD by hand. Without this event its data would move back and nobody would know why.
            if (before.Length > 0 && draft.Map.Crush.Tree.LocationOf(osd.Value)[0] is var now && now != before[0])
            {
                Say(draft, osd, HealthSeverity.HealthOk, $"{osd} moved from {before[0]} to {now}, as its crush_location says");
            }
        }
        catch (CrushException wrong)
        {
            Say(draft, osd, HealthSeverity.HealthWarn, $"{osd} can't be placed at its crush_location: {wrong.Message}");
        }
    }

    private static void Say(Draft draft, OsdId osd, HealthSeverity severity, string message) =>
        draft.Events.Add(new StateEvent(StateEventKind.Crush, severity, message, draft.Next, osd) { UnixMs = draft.StampUnixMs });
}
