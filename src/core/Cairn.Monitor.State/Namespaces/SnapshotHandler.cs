using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Handles namespace snapshots. A snapshot takes effect at the first epoch that contains it: a primary with that map
/// clones an object before modifying it. A removed snapshot is simply dropped from the map. The OSDs determine which
/// clones that frees, and the pool is marked for trimming until they are done.
/// </summary>
internal static class SnapshotHandler
{
    public const int MaxNamespacesPerCommand = 1000;
    public const int MaxRemovalsPerCommand = 10_000;

    /// <summary>Creates one snapshot that covers all of the command's namespaces. The result has its ID.</summary>
    public static ChangeResult Create(Draft draft, SnapshotCreate command)
    {
        if (command.Namespaces.Count is 0 or > MaxNamespacesPerCommand)
        {
            return ChangeResult.Invalid($"specify between 1 and {MaxNamespacesPerCommand} namespaces");
        }

        NamespaceId[] ids = [.. command.Namespaces.Select(static n => new NamespaceId(n.Pool, n.Namespace)).Distinct()];
        foreach (NamespaceId id in ids)
        {
            ChangeResult? refusal = NamespaceValidator.ValidateForSnapshots(draft, id);
            if (refusal is not null)
            {
                return refusal;
            }
        }

        ChangeResult? noCapacity = CheckCapacity(draft.Map, ids.Select(static id => id.Pool));
        if (noCapacity is not null)
        {
            return noCapacity;
        }

        draft.Map = Add(draft, draft.Map, ids);
        ulong snapshot = draft.Map.NewestSnapshot;
        string names = string.Join(", ", ids.Select(id => NamespaceValidator.FormatName(draft.Map, id)));
        return ChangeResult.Ok($"created snapshot {snapshot} of {names}") with { Snapshot = snapshot };
    }

    /// <summary>Checks the budget for snapshots of each of these pools, and that of the whole map.</summary>
    /// <returns>The refusal, or null if the map has room for more snapshots in these pools.</returns>
    public static ChangeResult? CheckCapacity(OsdMap map, IEnumerable<long> pools)
    {
        if (!pools.Any())
        {
            return null;
        }

        Dictionary<long, long> bytesByPool = MapBudget.GetSnapshotBytes(map);
        bool isAnyPoolFull = pools.Any(pool => bytesByPool.GetValueOrDefault(pool) >= MapBudget.MaxSnapshotBytes);
        bool isMapFull = bytesByPool.Values.Sum() >= MapBudget.MaxTotalSnapshotBytes;
        if (!isAnyPoolFull && !isMapFull)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.LimitExceeded,
            "cannot create the snapshot: the space allowed for snapshots in the cluster map is exhausted; "
                + "remove some snapshots first"
        );
    }

    /// <summary>
    /// Returns the map with a new snapshot of these namespaces, whose ID is <see cref="OsdMap.NewestSnapshot"/>.
    /// </summary>
    /// <param name="createdUnixMs">The time of the snapshot's content, if that is not the present.</param>
    public static OsdMap Add(Draft draft, OsdMap map, IEnumerable<NamespaceId> ids, long? createdUnixMs = null)
    {
        var snapshot = new Snapshot(map.NewestSnapshot + 1, createdUnixMs ?? draft.StampUnixMs);
        KeyValuePair<NamespaceId, SnapshotSet> AddTo(NamespaceId id) =>
            new(id, map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty).With(snapshot));

        return map with
        {
            Snapshots = map.Snapshots.SetItems(ids.Select(AddTo)),
            NewestSnapshot = snapshot.Id,
            LastSnapshotEpoch = draft.NextEpoch,
        };
    }

    /// <summary>Returns the map without these snapshots of a namespace.</summary>
    public static OsdMap Remove(Draft draft, OsdMap map, NamespaceId id, IEnumerable<ulong> snapshots)
    {
        SnapshotSet before = map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty);
        SnapshotSet after = before.Without(snapshots.ToHashSet());
        if (ReferenceEquals(before, after))
        {
            return map;
        }

        return map with
        {
            Snapshots = after.IsEmpty ? map.Snapshots.Remove(id) : map.Snapshots.SetItem(id, after),
            SnapshotTrims = map.SnapshotTrims.SetItem(id.Pool, draft.NextEpoch),
        };
    }

    /// <summary>Removes snapshots of a namespace from the map. IDs that do not exist are ignored.</summary>
    public static ChangeResult Remove(Draft draft, SnapshotRemove command)
    {
        if (command.Namespace is null)
        {
            return ChangeResult.Invalid("a namespace is required");
        }

        if (command.Snapshots.Count > MaxRemovalsPerCommand)
        {
            return ChangeResult.Invalid($"too many snapshots (maximum {MaxRemovalsPerCommand})");
        }

        var id = new NamespaceId(command.Namespace.Pool, command.Namespace.Namespace);
        if (!draft.Map.Pools.ContainsKey(id.Pool))
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool {id.Pool} does not exist");
        }

        SnapshotSet existing = draft.Map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty);
        int removed = command.Snapshots.Distinct().Count(existing.Contains);
        draft.Map = Remove(draft, draft.Map, id, command.Snapshots);
        return ChangeResult.Ok($"removed {removed} snapshot(s) of {NamespaceValidator.FormatName(draft.Map, id)}");
    }

    /// <summary>
    /// Records that the OSDs have trimmed a pool and store only the clones that its live snapshots need.
    /// </summary>
    public static ChangeResult RecordTrimCompletion(Draft draft, SnapshotsTrimmed change)
    {
        if (draft.Map.SnapshotTrims.TryGetValue(change.Pool, out Epoch since) && since.Value <= change.Through)
        {
            draft.Map = draft.Map with { SnapshotTrims = draft.Map.SnapshotTrims.Remove(change.Pool) };
        }

        return ChangeResult.Ok();
    }
}
