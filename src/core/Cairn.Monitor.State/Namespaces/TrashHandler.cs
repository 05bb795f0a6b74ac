using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Handles the removal of namespaces. They stay in the trash for a period of cluster time, which a wall clock jump cannot shorten. The OSDs
/// then purge their objects, and once all PGs are done, they are pruned from the map.
/// </summary>
internal static class TrashHandler
{
    private const int MaxLabelLength = 255;
    private const int MaxRestoreDataBytes = 1024;

    public static ChangeResult MoveToTrash(Draft draft, NamespaceTrash command)
    {
        if (NamespaceValidator.Validate(draft, command.Pool, command.Namespace) is { } refusal)
        {
            return refusal;
        }

        if (command.Label.Length > MaxLabelLength || command.RestoreData.Length > MaxRestoreDataBytes)
        {
            return ChangeResult.Invalid(command.Label.Length > MaxLabelLength
                ? $"the trash label is too long (maximum {MaxLabelLength} characters)"
                : $"the trash entry's metadata is too large (maximum {MaxRestoreDataBytes} bytes)");
        }

        var id = new NamespaceId(command.Pool, command.Namespace);
        if (NamespaceValidator.CheckConcurrentChange(draft, id, command.SeenEpoch) is { } changed)
        {
            return changed;
        }

        NamespaceState state = draft.Map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        string name = NamespaceValidator.FormatName(draft.Map, id);
        if (state.Removal is { IsBeingDeleted: true })
        {
            return ChangeResult.Ok($"{name} is already being purged");
        }

        long purgeAtMs = draft.ClockMs + (long)Math.Min(command.KeepMs, long.MaxValue / 4);
        NamespaceTrashInfo removal = state.Removal is { } before
            ? before with { PurgeAtMs = purgeAtMs }
            : new NamespaceTrashInfo(purgeAtMs, draft.StampUnixMs, command.Label, [.. command.RestoreData.Span]);
        draft.SetNamespace(state with { Writers = [], PreviousServers = [], Removal = removal });
        return ChangeResult.Ok(command.KeepMs == 0 ? $"{name} is being purged" : $"moved {name} to the trash");
    }

    public static ChangeResult Restore(Draft draft, NamespaceRestore command)
    {
        var id = new NamespaceId(command.Pool, command.Namespace);
        string name = NamespaceValidator.FormatName(draft.Map, id);
        if (draft.Map.Namespaces.GetValueOrDefault(id) is not { Removal: { } removal } state)
        {
            return ChangeResult.NotFound(ErrorCode.NotFound, $"{name} is not in the trash");
        }

        if (removal.IsBeingDeleted || removal.PurgeAtMs <= draft.ClockMs)
        {
            return ChangeResult.Refused(
                ErrorCode.Refused, $"cannot restore {name}: its trash retention period has expired and its objects are being purged");
        }

        draft.SetNamespace(state with { Removal = null });
        return ChangeResult.Ok($"restored {name} from the trash");
    }

    /// <summary>Marks the namespaces whose retention period has expired, so that the OSDs purge them from the next epoch on.</summary>
    public static void StartPurgingExpired(Draft draft)
    {
        foreach (NamespaceState state in draft.Map.Namespaces.Values)
        {
            if (state.Removal is { IsBeingDeleted: false } removal && removal.PurgeAtMs <= draft.ClockMs)
            {
                draft.SetNamespace(state with { Removal = removal with { PurgeStartedIn = draft.NextEpoch } });
            }
        }
    }

    /// <summary>Prunes the namespaces whose objects every PG has purged.</summary>
    public static ChangeResult RemovePurgedNamespaces(Draft draft, NamespacesRemoved change)
    {
        NamespaceId[] purged =
        [
            .. draft.Map.Namespaces.Values
                .Where(n => n.Id.Pool == change.Pool
                    && n.Removal is { IsBeingDeleted: true } removal && removal.PurgeStartedIn.Value <= change.Through)
                .Select(static n => n.Id),
        ];
        draft.Map = draft.Map with
        {
            Namespaces = draft.Map.Namespaces.RemoveRange(purged),
            Snapshots = draft.Map.Snapshots.RemoveRange(purged),
            SnapshotSchedules = draft.Map.SnapshotSchedules.RemoveRange(purged),
            NamespacesPrunedIn = purged.Length > 0 ? draft.NextEpoch : draft.Map.NamespacesPrunedIn,
        };
        return ChangeResult.Ok();
    }
}
