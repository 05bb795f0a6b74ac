using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands that remove and rename pools.</summary>
internal static class PoolHandler
{
    public static ChangeResult Remove(Draft draft, PoolRemove command)
    {
        if (draft.Map.FindPool(command.Name) is not { } pool)
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{command.Name}' does not exist");
        }

        if (PoolIdentityHandler.ValidateName(pool, command.HasExpectedId ? command.ExpectedId : null) is { } renamed)
        {
            return renamed;
        }

        if (command.ConfirmName != command.Name)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"removing pool '{command.Name}' permanently deletes all of its data; specify the pool name twice to confirm"
            );
        }

        if (pool.Flags.HasFlag(PoolFlags.NoDelete))
        {
            return ChangeResult.Refused(
                ErrorCode.PoolProtected,
                $"cannot remove pool '{command.Name}': its nodelete flag is set; "
                    + $"unset it with 'cairn pool set {command.Name} nodelete false'"
            );
        }

        if (Volumes.VolumeTrashHandler.RemovePool(draft, pool, command) is { Status: not CommandStatus.Ok } refusal)
        {
            return refusal;
        }

        draft.Map = draft.Map with
        {
            Pools = draft.Map.Pools.Remove(pool.Id),
            PoolIdentities = draft.Map.PoolIdentities.Remove(pool.Id),
        };
        draft.Map = draft.Map with { RemovedPools = draft.Map.RemovedPools.Add(pool.Id) };

        CrushEditor editor = new(draft.Map.Crush);
        if (editor.WeightSets.Remove(pool.Id))
        {
            draft.Map = draft.Map with { Crush = editor.ToMap() };
        }

        return ChangeResult.Ok($"removed pool '{pool.Name}'") with
        {
            Pool = pool.Id,
        };
    }

    public static ChangeResult Rename(Draft draft, PoolRename command)
    {
        if (draft.Map.FindPool(command.Name) is not { } pool)
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{command.Name}' does not exist");
        }

        if (!PoolCreateHandler.IsValidName(command.NewName))
        {
            return ChangeResult.Invalid(ErrorCode.InvalidName, $"invalid pool name '{command.NewName}'");
        }

        if (draft.Map.FindPool(command.NewName) is { } other && other.Id != pool.Id)
        {
            return ChangeResult.Exists(ErrorCode.PoolExists, $"pool '{command.NewName}' already exists");
        }

        Pool renamed = pool with { Name = command.NewName, LastChange = draft.NextEpoch };
        OsdMap next = draft.Map with { Pools = draft.Map.Pools.SetItem(pool.Id, renamed) };
        if (
            !command.Confirm
            && OpenVolumeGuard.CheckAccess(draft, next, "capabilities still refer to the old name") is { } refusal
        )
        {
            return refusal;
        }

        draft.SetPool(renamed);
        string[] clients =
        [
            .. draft
                .Map.Auth.Where(c =>
                    $"{c.Value.Mon} {c.Value.Osd}"
                        .Split([' ', ',', ';', '='])
                        .Intersect([command.Name, command.NewName])
                        .Any()
                )
                .Select(static c => c.Key),
        ];
        string warning =
            clients.Length == 0
                ? ""
                : $"; capabilities refer to pools by name, so review those of {Volumes.CatalogView.FormatList(clients, clients.Length)}";
        return ChangeResult.Ok($"renamed pool '{command.Name}' to '{command.NewName}'{warning}") with
        {
            Pool = pool.Id,
        };
    }
}
