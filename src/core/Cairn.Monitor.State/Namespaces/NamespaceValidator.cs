using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>Checks the preconditions for adding namespace state to the map.</summary>
internal static class NamespaceValidator
{
    // Namespaces are part of every full map, and each epoch iterates over them. The limit is per pool.
    private const int MaxNamespaces = 50_000;

    // The same as osd_max_object_namespace_len.
    public const int MaxNameLength = 256;

    /// <returns>The refusal, or null if the namespace can be changed.</returns>
    public static ChangeResult? Validate(Draft draft, long pool, string name)
    {
        bool exceedsLimit =
            draft.Map.Namespaces.Count >= MaxNamespaces
            && draft.Map.FindNamespace(pool, name) is null
            && draft.Map.Namespaces.Keys.Count(n => n.Pool == pool) >= MaxNamespaces;
        return ValidateName(draft, pool, name, minLength: 1)
            ?? (
                exceedsLimit
                    ? ChangeResult.Refused(
                        ErrorCode.LimitExceeded,
                        $"too many namespaces are locked or in the trash (maximum {MaxNamespaces})"
                    )
                    : null
            );
    }

    /// <returns>The refusal, or null if a snapshot of the namespace can be created.</returns>
    public static ChangeResult? ValidateForSnapshots(Draft draft, NamespaceId id) =>
        ValidateName(draft, id.Pool, id.Name, minLength: 0)
        ?? (
            draft.Map.Namespaces.GetValueOrDefault(id) is { Removal: not null }
                ? ChangeResult.Refused(
                    ErrorCode.VolumeInTrash,
                    $"{FormatName(draft.Map, id)} is in the trash; restore it first"
                )
                : null
        );

    /// <param name="minLength">
    /// Pass 0 to allow the default namespace, which has an empty name and which every client may write.
    /// </param>
    private static ChangeResult? ValidateName(Draft draft, long pool, string name, int minLength) =>
        !draft.Map.Pools.ContainsKey(pool)
            ? ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool {pool} does not exist")
        : name.Length < minLength || name.Length > MaxNameLength
            ? ChangeResult.Invalid(
                $"a namespace name must be {minLength} to {MaxNameLength} characters long, not {name.Length}"
            )
        : null;

    /// <summary>
    /// Refuses a command if the namespace has changed since the caller saw it, and reports its current state.
    /// </summary>
    public static ChangeResult? CheckConcurrentChange(Draft draft, NamespaceId id, uint seen)
    {
        // A lock that was released earlier in this entry has left no trace in the draft yet.
        if (
            TakeoverProtocol.IsUnchangedSince(draft.Map, id, new Epoch(seen))
            && (
                !draft.PreviousMap.Namespaces.ContainsKey(id)
                || TakeoverProtocol.IsUnchangedSince(draft.PreviousMap, id, new Epoch(seen))
            )
        )
        {
            return null;
        }

        string what = draft.Map.Namespaces.GetValueOrDefault(id) switch
        {
            { Removal: not null } => "it is in the trash",
            null or { Writers.IsEmpty: true } => "it is not locked",
            var state => $"it is locked by {string.Join(", ", state.Writers)}",
        };
        return ChangeResult.Exists(
            ErrorCode.ConcurrentChange,
            $"{FormatName(draft.Map, id)} may have changed since epoch {seen}: {what}"
        );
    }

    /// <summary>Formats a namespace for messages, such as "vms/volume:3f2a".</summary>
    public static string FormatName(OsdMap map, NamespaceId id) =>
        $"{(map.Pools.TryGetValue(id.Pool, out Pool? pool) ? pool.Name : $"pool {id.Pool}")}/{id.Name}";
}
