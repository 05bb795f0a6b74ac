using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>Checks the preconditions for adding namespace state to the map. In particular, every up OSD must support it.</summary>
internal static class NamespaceValidator
{
    // Namespaces are part of every full map, and each epoch iterates over them. The limit is per pool since the volume catalog.
    private const int MaxNamespaces = 50_000;

    // The same as osd_max_object_namespace_len.
    public const int MaxNameLength = 256;

    private const int MaxListedOsds = 5;

    /// <returns>The refusal, or null if the namespace can be changed.</returns>
    public static ChangeResult? Validate(Draft draft, long pool, string name)
    {
        if (CheckFeatureSupport(draft, FeatureGates.NamespaceWriters, "volumes", "not enforce volume locks") is { } refusal)
        {
            return refusal;
        }

        bool exceedsLimit = draft.Map.Namespaces.Count >= MaxNamespaces && draft.Map.FindNamespace(pool, name) is null
            && (draft.FeatureLevel < FeatureGates.VolumeCatalog || draft.Map.Namespaces.Keys.Count(n => n.Pool == pool) >= MaxNamespaces);
        return ValidateName(draft, pool, name, minLength: 1) ?? (exceedsLimit
            ? ChangeResult.Refused(ErrorCode.LimitExceeded, $"too many namespaces are locked or in the trash (maximum {MaxNamespaces})")
            : null);
    }

    /// <returns>The refusal, or null if a snapshot of the namespace can be created.</returns>
    public static ChangeResult? ValidateForSnapshots(Draft draft, NamespaceId id) =>
        CheckFeatureSupport(draft, FeatureGates.Snapshots, "snapshots", "not preserve snapshot data")
        ?? ValidateName(draft, id.Pool, id.Name, minLength: 0)
        ?? (draft.Map.Namespaces.GetValueOrDefault(id) is { Removal: not null }
            ? ChangeResult.Refused(ErrorCode.VolumeInTrash, $"{FormatName(draft.Map, id)} is in the trash; restore it first")
            : null);

    /// <param name="requiredLevel">The feature level that all daemons must support.</param>
    /// <param name="feature">The feature that this level added, for the message.</param>
    /// <param name="consequence">What an OSD without that level would do wrong, for the message.</param>
    public static ChangeResult? CheckFeatureSupport(Draft draft, uint requiredLevel, string feature, string consequence)
    {
        if (draft.FeatureLevel < requiredLevel)
        {
            return ChangeResult.Refused(
                ErrorCode.UpgradeRequired,
                $"a monitor is running an older release that does not support {feature}; finish the upgrade first (see 'cairn versions')");
        }

        // This runs for each OSD that is removed. One pass over the records is much faster than looking up each of them.
        uint[] levels = new uint[draft.Map.Osds.Length];
        foreach ((OsdId osd, OsdRecord record) in draft.Osds.Where(o => o.Key.Value < levels.Length))
        {
            levels[osd.Value] = record.FeatureLevel;
        }

        OsdId[] old = [.. Enumerable.Range(0, levels.Length).Select(static i => new OsdId(i))
            .Where(o => !SupportsFeatureLevel(levels[o.Value], requiredLevel) && draft.Map.IsUp(o))];
        if (old.Length == 0)
        {
            return null;
        }

        string more = old.Length > MaxListedOsds ? $" and {old.Length - MaxListedOsds} more" : "";
        string names = string.Join(", ", old.Take(MaxListedOsds)) + more;
        return ChangeResult.Refused(
            ErrorCode.UpgradeRequired,
            $"{names} {(old.Length == 1 ? "runs" : "run")} an older release that would {consequence}; "
            + "finish the upgrade first (see 'cairn versions')");
    }

    /// <param name="minLength">Pass 0 to allow the default namespace, which has an empty name and which every client may write.</param>
    private static ChangeResult? ValidateName(Draft draft, long pool, string name, int minLength) =>
        !draft.Map.Pools.ContainsKey(pool) ? ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool {pool} does not exist")
        : name.Length < minLength || name.Length > MaxNameLength
            ? ChangeResult.Invalid($"a namespace name must be {minLength} to {MaxNameLength} characters long, not {name.Length}")
        : null;

    /// <summary>
    /// Returns the reason why an OSD cannot boot, or null. An OSD that does not enforce locks must not serve while any exist, nor one
    /// without snapshot support once a snapshot has been created.
    /// </summary>
    public static string? GetBootRefusal(Draft draft, OsdId osd, uint level) =>
        !draft.Map.Namespaces.IsEmpty && !SupportsFeatureLevel(level, FeatureGates.NamespaceWriters)
            ? $"{osd} is running an older release that does not enforce volume locks; upgrade it"
        : draft.Map.NewestSnapshot > 0 && !SupportsFeatureLevel(level, FeatureGates.Snapshots)
            ? $"{osd} is running an older release that does not support snapshots; upgrade it"
        : !SupportsFeatureLevel(level, FeatureGates.VolumeCatalog)
            && draft.Map.Pools.Values.Any(static p => p.Flags.HasFlag(PoolFlags.VolumeCatalog))
            ? $"{osd} is running an older release that does not fence stale volume handles; upgrade it"
        : !SupportsFeatureLevel(level, FeatureGates.Publications) && draft.Map.Namespaces.Values.Any(static n => !n.Publications.IsEmpty)
            ? $"{osd} is running an older release that denies hosts access to published volumes; upgrade it"
        : !SupportsFeatureLevel(level, FeatureGates.ErasureCoding) && draft.Map.Pools.Values.Any(static p => p.Type == PoolType.Erasure)
            ? $"{osd} is running an older release that does not support erasure-coded pools; upgrade it"
        : null;

    /// <summary>Refuses a command if the namespace has changed since the caller saw it, and reports its current state.</summary>
    public static ChangeResult? CheckConcurrentChange(Draft draft, NamespaceId id, uint seen)
    {
        // A lock that was released earlier in this entry has left no trace in the draft yet.
        if (TakeoverProtocol.IsUnchangedSince(draft.Map, id, new Epoch(seen))
            && (draft.FeatureLevel < FeatureGates.VolumeCatalog || !draft.PreviousMap.Namespaces.ContainsKey(id)
                || TakeoverProtocol.IsUnchangedSince(draft.PreviousMap, id, new Epoch(seen))))
        {
            return null;
        }

        string what = draft.Map.Namespaces.GetValueOrDefault(id) switch
        {
            { Removal: not null } => "it is in the trash",
            null or { Writers.IsEmpty: true } => "it is not locked",
            var state => $"it is locked by {string.Join(", ", state.Writers)}",
        };
        return ChangeResult.Exists(ErrorCode.ConcurrentChange, $"{FormatName(draft.Map, id)} may have changed since epoch {seen}: {what}");
    }

    /// <summary>Formats a namespace for messages, such as "vms/volume:3f2a".</summary>
    public static string FormatName(OsdMap map, NamespaceId id) =>
        $"{(map.Pools.TryGetValue(id.Pool, out Pool? pool) ? pool.Name : $"pool {id.Pool}")}/{id.Name}";

    private static bool SupportsFeatureLevel(uint level, uint requiredLevel) => Math.Max(level, FeatureLevel.Unannounced) >= requiredLevel;
}
