using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Hosts;
using Cairn.Monitor.State.Keys;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the life cycle of OSD IDs: allocation, destruction, reuse for a new disk, and removal.</summary>
internal static class OsdLifecycleHandler
{
    // The map has a slot for every ID up to the highest, so an arbitrarily large ID would bloat it.
    private const int MaxOsds = 10_000;

    /// <summary>
    /// Allocates an ID for a UUID, or reuses the ID of a destroyed OSD. If the UUID already has an ID, that is
    /// returned.
    /// </summary>
    public static ChangeResult Create(Draft draft, OsdCreate command)
    {
        OsdMap map = draft.Map;
        Guid uuid = WireGuid.Read(command.Uuid);
        if (uuid == Guid.Empty)
        {
            return ChangeResult.Invalid("the OSD UUID must be 16 bytes long and not all zeros");
        }

        // A known UUID means that the command is being repeated.
        int? idOfUuid = FindOsdByUuid(map, uuid);
        if (idOfUuid is not null)
        {
            return AnswerRepeatedCreate(command, uuid, idOfUuid.Value);
        }

        int id = command.HasId ? command.Id : FindLowestFreeId(map);
        if (id is < 0 or >= MaxOsds)
        {
            return ChangeResult.Invalid($"OSD ID must be between 0 and {MaxOsds - 1}");
        }

        OsdId osd = new(id);
        OsdState? existing = map.GetOsd(osd);
        if (existing is { Destroyed: false })
        {
            return ChangeResult.Exists($"osd.{id} already exists with UUID {existing.Uuid}");
        }

        ChangeResult? refusal = RecordCreator(draft, osd, command);
        return refusal ?? StoreNewOsd(draft, osd, uuid, destroyed: existing);
    }

    /// <summary>Records who creates an OSD. If that is a host key, a new ID is charged to the host's allowance.</summary>
    /// <returns>The refusal if a host key may not create the OSD, in which case nothing has changed, or null.</returns>
    private static ChangeResult? RecordCreator(Draft draft, OsdId osd, OsdCreate command)
    {
        string? host = draft.IsFromRelease01 ? null : HostKeyPolicy.FindHost(draft.Map, command.CreatedBy);
        if (host is not null)
        {
            ChangeResult? refusal = HostKeyPolicy.CheckCreation(draft, host, command);
            if (refusal is not null)
            {
                return refusal;
            }

            if (!command.HasId)
            {
                draft.DiskAllowances = draft.DiskAllowances.Charge(host);
            }
        }

        draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { CreatedBy = command.CreatedBy, Host = host ?? "" });
        return null;
    }

    /// <summary>Returns the ID that a UUID already has, unless the command asks for a different one.</summary>
    private static ChangeResult AnswerRepeatedCreate(OsdCreate command, Guid uuid, int existingId)
    {
        if (command.HasId && command.Id != existingId)
        {
            return ChangeResult.Exists($"UUID {uuid} is already in use by osd.{existingId}");
        }

        return ChangeResult.Ok($"osd.{existingId} already exists") with
        {
            Osd = existingId,
        };
    }

    public static ChangeResult Destroy(Draft draft, OsdDestroy command)
    {
        OsdId osd = new(command.Osd);
        string consequence = $"destroying {osd} permanently discards its data";
        ChangeResult? refusal = CheckPreconditions(draft, osd, command.Confirm, consequence);
        if (refusal is not null)
        {
            return refusal;
        }

        OsdState state = draft.Map.GetOsd(osd)!;
        draft.SetOsd(osd, state with { Destroyed = true, New = true, Hold = null, SlowDisk = SlowDiskState.None });
        draft.SetOsdRecord(osd, draft.GetOsdRecord(osd) with { SlowDiskRestoredUnixMs = 0 });
        KeyRevocationHandler.RevokeOnRemoval(draft, osd.ToString());
        return ChangeResult.Ok($"destroyed {osd}; its ID and CRUSH location are reserved for a replacement disk");
    }

    public static ChangeResult MarkLost(Draft draft, OsdLost command)
    {
        OsdId osd = new(command.Osd);
        string consequence = $"marking {osd} lost permanently discards any data stored only on this OSD";
        ChangeResult? refusal = CheckPreconditions(draft, osd, command.Confirm, consequence);
        if (refusal is not null)
        {
            return refusal;
        }

        OsdState state = draft.Map.GetOsd(osd)!;
        draft.SetOsd(osd, state with { LostAt = draft.NextEpoch });
        return ChangeResult.Ok($"marked {osd} lost");
    }

    /// <summary>
    /// Removes an OSD that is down from the map and from CRUSH, drops its configuration, and revokes its keys.
    /// </summary>
    /// <param name="sender">The client that has sent the command, or an empty string for the monitors.</param>
    public static ChangeResult Remove(Draft draft, OsdRemove command, string sender = "")
    {
        OsdId osd = new(command.Osd);
        OsdState? state = draft.Map.GetOsd(osd);
        if (state is null)
        {
            return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{command.Osd} does not exist");
        }

        if (state.Up)
        {
            return ChangeResult.Refused(ErrorCode.OsdUp, $"cannot remove {osd}: it is still up; stop it first");
        }

        if (state.In && !command.Confirm)
        {
            return ChangeResult.Refused(
                ErrorCode.UnsafeToDestroy,
                $"cannot remove {osd}: it is still marked in and may hold the only copy of some data; "
                    + "mark it out and wait for recovery, or pass --yes-i-really-mean-it"
            );
        }

        RefundIfWithdrawn(draft, osd, sender);
        RemoveFromCluster(draft, osd);
        return ChangeResult.Ok($"removed {osd}");
    }

    /// <summary>
    /// Returns a disk to the allowance of a host that undoes an interrupted creation. The next OSD gets the same ID
    /// again, so a host that repeats this adds nothing to the map or to the revocation list.
    /// </summary>
    private static void RefundIfWithdrawn(Draft draft, OsdId osd, string sender)
    {
        OsdRecord record = draft.GetOsdRecord(osd);
        bool isRemovedByOwnHost = record.Host.Length > 0 && record.CreatedBy == sender;
        if (isRemovedByOwnHost && KeyRevocationHandler.HasNeverBeenUp(draft.Map, osd))
        {
            draft.DiskAllowances = draft.DiskAllowances.Refund(record.Host);
        }
    }

    /// <summary>Removes an OSD's CRUSH item, state, record and configuration, and revokes its keys.</summary>
    private static void RemoveFromCluster(Draft draft, OsdId osd)
    {
        string name = osd.ToString();
        if (draft.Map.Crush.Tree.FindItem(name) is not null)
        {
            CrushEditor editor = new(draft.Map.Crush);
            editor.Remove(name);
            draft.Map = draft.Map with { Crush = editor.ToMap() };
        }

        draft.SetOsd(osd, state: null);
        draft.Osds = draft.Osds.Remove(osd);

        // The next OSD with this ID may be on another host and must not inherit this one's CRUSH location.
        draft.Config = draft.Config.RemoveRange(draft.Config.Keys.Where(key => key.Section == name));

        KeyRevocationHandler.RevokeOnRemoval(draft, name);
    }

    /// <summary>Adds a new OSD to the map.</summary>
    /// <param name="destroyed">The state of the destroyed OSD that had this ID, or null if the ID is unused.</param>
    private static ChangeResult StoreNewOsd(Draft draft, OsdId osd, Guid uuid, OsdState? destroyed)
    {
        int id = osd.Value;
        if (destroyed is null)
        {
            draft.SetOsd(osd, new OsdState { Uuid = uuid, CreatedIn = draft.NextEpoch });
            return ChangeResult.Ok($"created osd.{id}") with { Osd = id };
        }

        // The new disk takes over the ID of a destroyed OSD, along with the rest of its state.
        OsdState recreated = destroyed with
        {
            Uuid = uuid,
            Destroyed = false,
            New = true,
            CreatedIn = draft.NextEpoch,
        };
        draft.SetOsd(osd, recreated);
        return ChangeResult.Ok($"recreated osd.{id}") with { Osd = id };
    }

    /// <summary>Refuses a command that discards data, unless the OSD is down and the command is confirmed.</summary>
    /// <param name="consequence">What the command would discard, for the refusal that asks for a confirmation.</param>
    private static ChangeResult? CheckPreconditions(Draft draft, OsdId osd, bool isConfirmed, string consequence)
    {
        OsdState? state = draft.Map.GetOsd(osd);
        if (state is null)
        {
            return ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{osd.Value} does not exist");
        }

        if (state.Up)
        {
            return ChangeResult.Refused(ErrorCode.OsdUp, $"{osd} is still up; stop it first");
        }

        if (!isConfirmed)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{consequence}; pass --yes-i-really-mean-it to confirm"
            );
        }

        return null;
    }

    private static int? FindOsdByUuid(OsdMap map, Guid uuid)
    {
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id]?.Uuid == uuid)
            {
                return id;
            }
        }

        return null;
    }

    private static int FindLowestFreeId(OsdMap map)
    {
        int id = 0;
        while (map.GetOsd(new OsdId(id)) is not null)
        {
            id++;
        }

        return id;
    }
}
