using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;

namespace Cairn.Monitor.State.Commands;

/// <summary>Handles the commands that remove and rename pools.</summary>
internal static class PoolHandler
{
    /// <summary>
    /// Removes a pool together with its volume catalog and its weight set, once all safeguards have been passed.
    /// </summary>
    public static ChangeResult Remove(Draft draft, PoolRemove command)
    {
        Pool? pool = draft.Map.FindPool(command.Name);
        if (pool is null)
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{command.Name}' does not exist");
        }

        ChangeResult? refusal = CheckRemovalSafeguards(pool, command);
        if (refusal is not null)
        {
            return refusal;
        }

        // This is the last step that can refuse. It checks the pool's volumes, and drops its catalog if it succeeds.
        ChangeResult catalogResult = Volumes.VolumeTrashHandler.RemovePool(draft, pool, command);
        if (catalogResult.Status != CommandStatus.Ok)
        {
            return catalogResult;
        }

        draft.Map = draft.Map with
        {
            Pools = draft.Map.Pools.Remove(pool.Id),
            PoolIdentities = draft.Map.PoolIdentities.Remove(pool.Id),
            RemovedPools = draft.Map.RemovedPools.Add(pool.Id),
        };

        RemoveWeightSet(draft, pool);

        return ChangeResult.Ok($"removed pool '{pool.Name}'") with
        {
            Pool = pool.Id,
            Volume = catalogResult.Volume,
        };
    }

    /// <summary>
    /// Renames a pool. Capabilities refer to pools by name and are not updated, so the command needs a confirmation if
    /// a client would lose access to an open volume.
    /// </summary>
    public static ChangeResult Rename(Draft draft, PoolRename command)
    {
        Pool? pool = draft.Map.FindPool(command.Name);
        if (pool is null)
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool '{command.Name}' does not exist");
        }

        if (!PoolCreateHandler.IsValidName(command.NewName))
        {
            return ChangeResult.Invalid(ErrorCode.InvalidName, $"invalid pool name '{command.NewName}'");
        }

        Pool? other = draft.Map.FindPool(command.NewName);
        if (other is not null && other.Id != pool.Id)
        {
            return ChangeResult.Exists(ErrorCode.PoolExists, $"pool '{command.NewName}' already exists");
        }

        Pool renamed = pool with { Name = command.NewName, LastChange = draft.NextEpoch };
        ChangeResult? refusal = command.Confirm ? null : CheckAccessAfterRename(draft, renamed);
        if (refusal is not null)
        {
            return refusal;
        }

        draft.SetPool(renamed);

        string message = DescribeRename(draft, command);

        return ChangeResult.Ok(message) with
        {
            Pool = pool.Id,
        };
    }

    /// <summary>Refuses a new name with which a client would lose access to a volume that it has open.</summary>
    private static ChangeResult? CheckAccessAfterRename(Draft draft, Pool renamed)
    {
        OsdMap next = draft.Map with { Pools = draft.Map.Pools.SetItem(renamed.Id, renamed) };
        return OpenVolumeGuard.CheckAccess(draft, next, cause: "capabilities still refer to the old name");
    }

    /// <summary>Returns the result message, which lists the clients whose capabilities mention either name.</summary>
    private static string DescribeRename(Draft draft, PoolRename command)
    {
        string message = $"renamed pool '{command.Name}' to '{command.NewName}'";
        List<string> clients = FindClientsWithEitherName(draft.Map, command);
        if (clients.Count > 0)
        {
            string clientList = Volumes.CatalogView.FormatList(clients, clients.Count);
            message += $"; capabilities refer to pools by name, so review those of {clientList}";
        }

        return message;
    }

    private static void RemoveWeightSet(Draft draft, Pool pool)
    {
        CrushEditor editor = new(draft.Map.Crush);
        bool hadWeightSet = editor.WeightSets.Remove(pool.Id);
        if (hadWeightSet)
        {
            draft.Map = draft.Map with { Crush = editor.ToMap() };
        }
    }

    /// <summary>Refuses to remove a pool if its name was not repeated, or if it is protected.</summary>
    private static ChangeResult? CheckRemovalSafeguards(Pool pool, PoolRemove command)
    {
        if (command.ConfirmName != command.Name)
        {
            return ChangeResult.Refused(
                ErrorCode.ConfirmationRequired,
                $"removing pool '{command.Name}' permanently deletes all of its data; "
                    + "specify the pool name twice to confirm"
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

        return null;
    }

    /// <summary>Returns the clients whose capabilities mention the old or the new name of the pool.</summary>
    private static List<string> FindClientsWithEitherName(OsdMap map, PoolRename command)
    {
        List<string> clients = [];
        foreach ((string client, ClientCaps caps) in map.Auth)
        {
            string[] words = $"{caps.Mon} {caps.Osd}".Split([' ', ',', ';', '=']);
            if (words.Contains(command.Name) || words.Contains(command.NewName))
            {
                clients.Add(client);
            }
        }

        return clients;
    }
}
