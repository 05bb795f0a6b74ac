using Google.Protobuf;

namespace Cairn.Maps.Codecs;

/// <summary>
/// Encodes an OSD's state as the fields that differ from a base state: a blank state in a full map, or the previous
/// state in an incremental.
/// </summary>
internal static class OsdStateCodec
{
    private static readonly OsdState Blank = new() { Uuid = Guid.Empty };

    /// <summary>
    /// Encodes only the fields that differ from <paramref name="from"/>, or from a blank state if that is null.
    /// </summary>
    public static Wire.OsdState Encode(int id, OsdState state, OsdState? from)
    {
        OsdState old = from ?? Blank;
        var wire = new Wire.OsdState { Id = (uint)id };
        if (state.Uuid != old.Uuid)
        {
            wire.Uuid = ByteString.CopyFrom(state.Uuid.ToByteArray(bigEndian: true));
        }

        if (GetStatus(state) != GetStatus(old))
        {
            wire.Status = (uint)GetStatus(state);
        }

        if (state.Weight != old.Weight)
        {
            wire.Weight = state.Weight;
        }

        if (state.PrimaryAffinity != old.PrimaryAffinity)
        {
            wire.PrimaryAffinity = state.PrimaryAffinity;
        }

        if (state.Hold != old.Hold)
        {
            wire.Hold = EncodeHold(state.Hold);
        }

        if (state.SlowDisk != old.SlowDisk)
        {
            wire.SlowDisk = (uint)state.SlowDisk;
        }

        EncodeEpochs(state, old, wire);
        EncodeAddresses(state, old, wire);
        return wire;
    }

    private static Wire.OsdHold EncodeHold(OsdHold? hold)
    {
        var wire = new Wire.OsdHold();
        if (hold is not null)
        {
            wire.Witnesses.AddRange(hold.Witnesses.Select(static osd => osd.Value));
            wire.Confirmed = hold.IsConfirmed;
        }

        return wire;
    }

    private static OsdHold? DecodeHold(Wire.OsdHold wire)
    {
        if (wire.Witnesses.Count == 0)
        {
            return null;
        }

        return new OsdHold([.. wire.Witnesses.Select(static id => new OsdId(id))], wire.Confirmed);
    }

    /// <summary>Sets the epoch fields that differ from the old state, and leaves the others absent.</summary>
    private static void EncodeEpochs(OsdState state, OsdState old, Wire.OsdState wire)
    {
        if (state.UpFrom != old.UpFrom)
        {
            wire.UpFrom = state.UpFrom.Value;
        }

        if (state.UpThru != old.UpThru)
        {
            wire.UpThru = state.UpThru.Value;
        }

        if (state.DownAt != old.DownAt)
        {
            wire.DownAt = state.DownAt.Value;
        }

        if (state.LostAt != old.LostAt)
        {
            wire.LostAt = state.LostAt.Value;
        }

        if (state.CreatedIn != old.CreatedIn)
        {
            wire.CreatedIn = state.CreatedIn.Value;
        }

        if (state.LastCleanBegin != old.LastCleanBegin)
        {
            wire.LastCleanBegin = state.LastCleanBegin.Value;
        }

        if (state.LastCleanEnd != old.LastCleanEnd)
        {
            wire.LastCleanEnd = state.LastCleanEnd.Value;
        }
    }

    private static void EncodeAddresses(OsdState state, OsdState old, Wire.OsdState wire)
    {
        if (state.DataAddress != old.DataAddress)
        {
            wire.DataAddress = state.DataAddress;
        }

        if (state.HeartbeatAddress != old.HeartbeatAddress)
        {
            wire.HeartbeatAddress = state.HeartbeatAddress;
        }

        if (state.AdminAddress != old.AdminAddress)
        {
            wire.AdminAddress = state.AdminAddress;
        }
    }

    /// <summary>
    /// Decodes a state. Absent fields are taken from <paramref name="from"/>, or from a blank state if that is null.
    /// </summary>
    public static OsdState Decode(Wire.OsdState wire, OsdState? from)
    {
        OsdState old = from ?? Blank;
        var status = wire.HasStatus ? (Status)wire.Status : GetStatus(old);
        return new OsdState
        {
            Uuid = wire.HasUuid ? new Guid(wire.Uuid.Span, bigEndian: true) : old.Uuid,
            Up = status.HasFlag(Status.Up),
            New = status.HasFlag(Status.New),
            AutoOut = status.HasFlag(Status.AutoOut),
            Destroyed = status.HasFlag(Status.Destroyed),
            Weight = wire.HasWeight ? wire.Weight : old.Weight,
            PrimaryAffinity = wire.HasPrimaryAffinity ? wire.PrimaryAffinity : old.PrimaryAffinity,
            UpFrom = wire.HasUpFrom ? new Epoch(wire.UpFrom) : old.UpFrom,
            UpThru = wire.HasUpThru ? new Epoch(wire.UpThru) : old.UpThru,
            DownAt = wire.HasDownAt ? new Epoch(wire.DownAt) : old.DownAt,
            Hold = wire.Hold is null ? old.Hold : DecodeHold(wire.Hold),
            SlowDisk = DecodeSlowDisk(wire, old),
            LostAt = wire.HasLostAt ? new Epoch(wire.LostAt) : old.LostAt,
            CreatedIn = wire.HasCreatedIn ? new Epoch(wire.CreatedIn) : old.CreatedIn,
            LastCleanBegin = wire.HasLastCleanBegin ? new Epoch(wire.LastCleanBegin) : old.LastCleanBegin,
            LastCleanEnd = wire.HasLastCleanEnd ? new Epoch(wire.LastCleanEnd) : old.LastCleanEnd,
            DataAddress = wire.HasDataAddress ? wire.DataAddress : old.DataAddress,
            HeartbeatAddress = wire.HasHeartbeatAddress ? wire.HeartbeatAddress : old.HeartbeatAddress,
            AdminAddress = wire.HasAdminAddress ? wire.AdminAddress : old.AdminAddress,
        };
    }

    private static SlowDiskState DecodeSlowDisk(Wire.OsdState wire, OsdState old) =>
        wire.HasSlowDisk ? (SlowDiskState)wire.SlowDisk : old.SlowDisk;

    private static Status GetStatus(OsdState state)
    {
        Status status = 0;
        if (state.Up)
        {
            status |= Status.Up;
        }

        if (state.New)
        {
            status |= Status.New;
        }

        if (state.AutoOut)
        {
            status |= Status.AutoOut;
        }

        if (state.Destroyed)
        {
            status |= Status.Destroyed;
        }

        return status;
    }

    [Flags]
    private enum Status : uint
    {
        Up = 1,
        New = 2,
        AutoOut = 4,
        Destroyed = 8,
    }
}
