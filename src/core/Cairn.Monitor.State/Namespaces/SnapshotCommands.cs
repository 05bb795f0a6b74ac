using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Snapshots of namespaces. The epoch that first names one is the instant: a primary that has this map keeps an object as it is before it
/// changes it. A removed one is only left out; the OSDs find by themselves what that frees, and the pool is noted until they are done.
/// </summary>
internal static class SnapshotCommands
{
    public const int NamespacesMax = 1000;
    public const int RemovedMax = 10_000;

    /// <summary>The limit for all namespaces together. Every full map carries them, at about four bytes each.</summary>
    private const int SnapshotsMax = 1_000_000;

    public static ChangeResult Create(Draft draft, SnapshotCreate command)
    {
        if (command.Namespaces.Count is 0 or > NamespacesMax)
        {
            return ChangeResult.Invalid($"name the namespaces, at most {NamespacesMax}");
        }

        NamespaceId[] ids = [.. command.Namespaces.Select(static n => new NamespaceId(n.Pool, n.Namespace)).Distinct()];
        foreach (NamespaceId id in ids)
        {
            if (NamespaceChecks.ObjectionToSnapshots(draft, id) is { } why)
            {
                return why;
            }
        }

        if (draft.Map.Snapshots.Values.Sum(static s => (long)s.Count) + ids.Length > SnapshotsMax)
        {
            return ChangeResult.Refused(ErrorCode.LimitExceeded, $"there would be more than {SnapshotsMax} snapshots: remove some first");
        }

        var snapshot = new Snapshot(draft.Map.NewestSnapshot + 1, draft.StampUnixMs);
        draft.Map = draft.Map with
        {
            Snapshots = draft.Map.Snapshots.SetItems(
                ids.Select(id => KeyValuePair.Create(id, draft.Map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty).With(snapshot)))),
            NewestSnapshot = snapshot.Id,
            SnapshotsMadeIn = draft.Next,
        };
        string names = string.Join(", ", ids.Select(id => NamespaceChecks.Describe(draft.Map, id)));
        return ChangeResult.Ok($"snapshot {snapshot.Id} of {names}") with { Snapshot = snapshot.Id };
    }

    public static ChangeResult Remove(Draft draft, SnapshotRemove command)
    {
        if (command.Namespace is not { } name || command.Snapshots.Count > RemovedMax)
        {
            return ChangeResult.Invalid($"name the namespace, and at most {RemovedMax} of its snapshots");
        }

        var id = new NamespaceId(name.Pool, name.Namespace);
        if (!draft.Map.Pools.ContainsKey(id.Pool))
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"there is no pool {id.Pool}");
        }

        SnapshotSet before = draft.Map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty);
        SnapshotSet after = before.Without(command.Snapshots.ToHashSet());
        if (!ReferenceEquals(before, after))
        {
            draft.Map = draft.Map with
            {
                Snapshots = after.IsEmpty ? draft.Map.Snapshots.Remove(id) : draft.Map.Snapshots.SetItem(id, after),
                SnapshotTrims = draft.Map.SnapshotTrims.SetItem(id.Pool, draft.Next),
            };
        }

        return ChangeResult.Ok($"{before.Count - after.Count} snapshots of {NamespaceChecks.Describe(draft.Map, id)} removed");
    }

    /// <summary>Records that the OSDs have trimmed a pool, and hold only what its live snapshots show.</summary>
    public static ChangeResult Trimmed(Draft draft, SnapshotsTrimmed change)
    {
        if (draft.Map.SnapshotTrims.TryGetValue(change.Pool, out Epoch since) && since.Value <= change.Through)
        {
            draft.Map = draft.Map with { SnapshotTrims = draft.Map.SnapshotTrims.Remove(change.Pool) };
        }

        return ChangeResult.Ok();
    }
}
