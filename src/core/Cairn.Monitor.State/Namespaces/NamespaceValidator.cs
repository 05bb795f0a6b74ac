using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>Checks the preconditions for adding namespace state to the map.</summary>
internal static class NamespaceValidator
{
    // Namespaces are part of every full map, and each epoch iterates over them. The limit is per pool.
    private const int MaxNamespaces = 50_000;

    // This is the same as ObjectLimits.MaxNamespaceBytes.
    public const int MaxNameLength = 256;

    /// <returns>The refusal, or null if the namespace can be changed.</returns>
    public static ChangeResult? Validate(Draft draft, long pool, string name)
    {
        ChangeResult? refusal = ValidateName(draft, pool, name, minLength: 1);
        if (refusal is not null)
        {
            return refusal;
        }

        if (ExceedsLimit(draft.Map, pool, name))
        {
            return ChangeResult.Refused(
                ErrorCode.LimitExceeded,
                $"too many namespaces are locked or in the trash (maximum {MaxNamespaces})"
            );
        }

        return null;
    }

    /// <returns>The refusal, or null if a snapshot of the namespace can be created.</returns>
    public static ChangeResult? ValidateForSnapshots(Draft draft, NamespaceId id) =>
        ValidateName(draft, id.Pool, id.Name, minLength: 0) ?? CheckNotInTrash(draft, id);

    /// <returns>The refusal, or null if the namespace is not in the trash.</returns>
    public static ChangeResult? CheckNotInTrash(Draft draft, NamespaceId id)
    {
        NamespaceState? state = draft.Map.Namespaces.GetValueOrDefault(id);
        if (state?.Removal is null)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.VolumeInTrash,
            $"{FormatName(draft.Map, id)} is in the trash; restore it first"
        );
    }

    /// <summary>
    /// Refuses a command if the namespace has changed since the caller saw it, and reports its current state.
    /// </summary>
    public static ChangeResult? CheckConcurrentChange(Draft draft, NamespaceId id, uint seen)
    {
        if (IsUnchangedSince(draft, id, new Epoch(seen)))
        {
            return null;
        }

        string currentState = Describe(draft.Map.Namespaces.GetValueOrDefault(id));
        return ChangeResult.Exists(
            ErrorCode.ConcurrentChange,
            $"{FormatName(draft.Map, id)} may have changed since epoch {seen}: {currentState}"
        );
    }

    /// <summary>Formats a namespace for messages, such as "vms/volume:3f2a".</summary>
    public static string FormatName(OsdMap map, NamespaceId id)
    {
        string poolName = map.Pools.TryGetValue(id.Pool, out Pool? pool) ? pool.Name : $"pool {id.Pool}";
        return $"{poolName}/{id.Name}";
    }

    /// <param name="minLength">
    /// Pass 0 to allow the default namespace, which has an empty name and which every client may write.
    /// </param>
    private static ChangeResult? ValidateName(Draft draft, long pool, string name, int minLength)
    {
        if (!draft.Map.Pools.ContainsKey(pool))
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool {pool} does not exist");
        }

        if (name.Length < minLength || name.Length > MaxNameLength)
        {
            return ChangeResult.Invalid(
                $"a namespace name must be {minLength} to {MaxNameLength} characters long, not {name.Length}"
            );
        }

        return null;
    }

    /// <summary>Whether the namespace is new to the map, and its pool has no room for another one.</summary>
    private static bool ExceedsLimit(OsdMap map, long pool, string name)
    {
        if (map.Namespaces.Count < MaxNamespaces || map.FindNamespace(pool, name) is not null)
        {
            return false;
        }

        return map.Namespaces.Keys.Count(id => id.Pool == pool) >= MaxNamespaces;
    }

    private static bool IsUnchangedSince(Draft draft, NamespaceId id, Epoch seen)
    {
        if (!TakeoverProtocol.IsUnchangedSince(draft.Map, id, seen))
        {
            return false;
        }

        // A lock that was released earlier in this entry has left no trace in the draft yet, so the map from before the
        // entry is checked too.
        return !draft.PreviousMap.Namespaces.ContainsKey(id)
            || TakeoverProtocol.IsUnchangedSince(draft.PreviousMap, id, seen);
    }

    private static string Describe(NamespaceState? state)
    {
        if (state?.Removal is not null)
        {
            return "it is in the trash";
        }

        if (state is null || state.Writers.IsEmpty)
        {
            return "it is not locked";
        }

        return $"it is locked by {string.Join(", ", state.Writers)}";
    }
}
