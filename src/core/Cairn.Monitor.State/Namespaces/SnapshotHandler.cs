using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>
/// Handles namespace snapshots. A snapshot takes effect at the first epoch that contains it: a primary with that map clones an object
/// before modifying it. A removed snapshot is simply dropped from the map. The OSDs determine which clones that frees, and the pool is
/// marked for trimming until they are done.
/// </summary>
internal static class SnapshotHandler
{
    public const int MaxNamespacesPerCommand = 1000;
    public const int MaxRemovalsPerCommand = 10_000;

    /// <summary>The limit for all namespaces together. Every full map carries them, at about four bytes each.</summary>
    private const int MaxSnapshots = 1_000_000;

    public static ChangeResult Create(Draft draft, SnapshotCreate command)
    {
        if (command.Namespaces.Count is 0 or > MaxNamespacesPerCommand)
        {
            return ChangeResult.Invalid($"specify between 1 and {MaxNamespacesPerCommand} namespaces");
        }

        NamespaceId[] ids = [.. command.Namespaces.Select(static n => new NamespaceId(n.Pool, n.Namespace)).Distinct()];
        foreach (NamespaceId id in ids)
        {
            if (NamespaceValidator.ValidateForSnapshots(draft, id) is { } refusal)
            {
                return refusal;
            }
        }

        if (draft.Map.Snapshots.Values.Sum(static s => (long)s.Count) + ids.Length > MaxSnapshots)
        {
            return ChangeResult.Refused(ErrorCode.LimitExceeded,
                $"cannot create the snapshot: the cluster would exceed the limit of {MaxSnapshots} snapshots; remove some first");
        }

        var snapshot = new Snapshot(draft.Map.NewestSnapshot + 1, draft.StampUnixMs);
        draft.Map = draft.Map with
        {
            Snapshots = draft.Map.Snapshots.SetItems(
                ids.Select(id => KeyValuePair.Create(id, draft.Map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty).With(snapshot)))),
            NewestSnapshot = snapshot.Id,
            LastSnapshotEpoch = draft.NextEpoch,
        };
        string names = string.Join(", ", ids.Select(id => NamespaceValidator.FormatName(draft.Map, id)));
        return ChangeResult.Ok($"created snapshot {snapshot.Id} of {names}") with { Snapshot = snapshot.Id };
    }

    public static ChangeResult Remove(Draft draft, SnapshotRemove command)
    {
        if (command.Namespace is not { } name || command.Snapshots.Count > MaxRemovalsPerCommand)
        {
            return ChangeResult.Invalid(
                command.Namespace is null ? "a namespace is required" : $"too many snapshots (maximum {MaxRemovalsPerCommand})");
        }

        var id = new NamespaceId(name.Pool, name.Namespace);
        if (!draft.Map.Pools.ContainsKey(id.Pool))
        {
            return ChangeResult.NotFound(ErrorCode.PoolNotFound, $"pool {id.Pool} does not exist");
        }

        SnapshotSet before = draft.Map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty);
        SnapshotSet after = before.Without(command.Snapshots.ToHashSet());
        if (!ReferenceEquals(before, after))
        {
            draft.Map = draft.Map with
            {
                Snapshots = after.IsEmpty ? draft.Map.Snapshots.Remove(id) : draft.Map.Snapshots.SetItem(id, after),
                SnapshotTrims = draft.Map.SnapshotTrims.SetItem(id.Pool, draft.NextEpoch),
            };
        }

        return ChangeResult.Ok($"removed {before.Count - after.Count} snapshot(s) of {NamespaceValidator.FormatName(draft.Map, id)}");
    }

    /// <summary>Records that the OSDs have trimmed a pool and store only the clones that its live snapshots need.</summary>
    public static ChangeResult RecordTrimCompletion(Draft draft, SnapshotsTrimmed change)
    {
        if (draft.Map.SnapshotTrims.TryGetValue(change.Pool, out Epoch since) && since.Value <= change.Through)
        {
            draft.Map = draft.Map with { SnapshotTrims = draft.Map.SnapshotTrims.Remove(change.Pool) };
        }

        return ChangeResult.Ok();
    }
}
