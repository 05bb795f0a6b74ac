using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the life cycle of OSD IDs: allocation, destruction, reuse for a new disk, and removal.</summary>
internal static class OsdLifecycleHandler
{
    // The map has a slot for every ID up to the highest, so an arbitrarily large ID would bloat it.
    private const int MaxOsds = 10_000;

    public static ChangeResult Create(Draft draft, OsdCreate command)
    {
        OsdMap map = draft.Map;
        Guid uuid = WireGuid.Read(command.Uuid);
        if (uuid == Guid.Empty)
        {
            return ChangeResult.Invalid("the OSD UUID must be 16 bytes long and not all zeros");
        }

        for (int i = 0; i < map.Osds.Length; i++)
        {
            if (map.Osds[i] is { } other && other.Uuid == uuid)
            {
                return command.HasId && command.Id != i
                    ? ChangeResult.Exists($"UUID {uuid} is already in use by osd.{i}")
                    : ChangeResult.Ok($"osd.{i} already exists") with
                    {
                        Osd = i,
                    };
            }
        }

        int id = command.HasId ? command.Id : FindLowestFreeId(map);
        if (id is < 0 or >= MaxOsds)
        {
            return ChangeResult.Invalid($"OSD ID must be between 0 and {MaxOsds - 1}");
        }

        if (map.GetOsd(new OsdId(id)) is null or { Destroyed: true })
        {
            draft.SetOsdRecord(new OsdId(id), draft.GetOsdRecord(new OsdId(id)) with { CreatedBy = command.CreatedBy });
        }

        if (map.GetOsd(new OsdId(id)) is { } existing)
        {
            if (!existing.Destroyed)
            {
                return ChangeResult.Exists($"osd.{id} already exists with UUID {existing.Uuid}");
            }

            draft.SetOsd(
                new OsdId(id),
                existing with
                {
                    Uuid = uuid,
                    Destroyed = false,
                    New = true,
                    CreatedIn = draft.NextEpoch,
                }
            );
            return ChangeResult.Ok($"recreated osd.{id}") with { Osd = id };
        }

        draft.SetOsd(new OsdId(id), new OsdState { Uuid = uuid, CreatedIn = draft.NextEpoch });
        return ChangeResult.Ok($"created osd.{id}") with { Osd = id };
    }

    public static ChangeResult Destroy(Draft draft, OsdDestroy command)
    {
        OsdId osd = new(command.Osd);
        if (
            CheckPreconditions(draft, osd, command.Confirm, $"destroying {osd} permanently discards its data") is
            { } problem
        )
        {
            return problem;
        }

        OsdState state = draft.Map.GetOsd(osd)!;
        draft.SetOsd(osd, state with { Destroyed = true, New = true });
        KeyRevocationHandler.RevokeOnRemoval(draft, osd.ToString());
        return ChangeResult.Ok($"destroyed {osd}; its ID and CRUSH location are reserved for a replacement disk");
    }

    public static ChangeResult MarkLost(Draft draft, OsdLost command)
    {
        OsdId osd = new(command.Osd);
        if (
            CheckPreconditions(
                draft,
                osd,
                command.Confirm,
                $"marking {osd} lost permanently discards any data stored only on this OSD"
            ) is
            { } problem
        )
        {
            return problem;
        }

        draft.SetOsd(osd, draft.Map.GetOsd(osd)! with { LostAt = draft.NextEpoch });
        return ChangeResult.Ok($"marked {osd} lost");
    }

    public static ChangeResult Remove(Draft draft, OsdRemove command)
    {
        OsdId osd = new(command.Osd);
        if (draft.Map.GetOsd(osd) is not { } state)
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
                $"cannot remove {osd}: it is still marked in and may hold the only copy of some data; mark it out and wait for recovery, "
                    + "or pass --yes-i-really-mean-it"
            );
        }

        if (draft.Map.Crush.Tree.FindItem($"osd.{osd.Value}") is not null)
        {
            CrushEditor editor = new(draft.Map.Crush);
            editor.Remove($"osd.{osd.Value}");
            draft.Map = draft.Map with { Crush = editor.ToMap() };
        }

        draft.SetOsd(osd, null);
        draft.Osds = draft.Osds.Remove(osd);

        // The next OSD with this ID may be on another host and must not inherit this one's CRUSH location.
        draft.Config = draft.Config.RemoveRange(draft.Config.Keys.Where(key => key.Section == osd.ToString()));

        KeyRevocationHandler.RevokeOnRemoval(draft, osd.ToString());
        return ChangeResult.Ok($"removed {osd}");
    }

    private static ChangeResult? CheckPreconditions(Draft draft, OsdId osd, bool confirmed, string consequence) =>
        draft.Map.GetOsd(osd) switch
        {
            null => ChangeResult.NotFound(ErrorCode.OsdNotFound, $"osd.{osd.Value} does not exist"),
            { Up: true } => ChangeResult.Refused(ErrorCode.OsdUp, $"{osd} is still up; stop it first"),
            _ when !confirmed => ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"{consequence}; pass --yes-i-really-mean-it to confirm"
            ),
            _ => null,
        };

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
