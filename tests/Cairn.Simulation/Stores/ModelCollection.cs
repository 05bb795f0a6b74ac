using System.Collections.Immutable;
using Cairn.Objects;

namespace Cairn.Simulation.Stores;

/// <summary>
/// One PG's objects, metadata and log in a <see cref="ModelStore"/>. It is immutable, so a crash simply reverts to an
/// older instance.
/// </summary>
public sealed record ModelCollection
{
    public static ModelCollection Empty { get; } = new();

    public ImmutableSortedDictionary<ObjectId, ModelObject> Objects { get; init; } =
        ImmutableSortedDictionary<ObjectId, ModelObject>.Empty;

    public ImmutableSortedDictionary<string, byte[]> Meta { get; init; } =
        ImmutableSortedDictionary.Create<string, byte[]>(StringComparer.Ordinal);

    public ImmutableSortedDictionary<Eversion, byte[]> Log { get; init; } =
        ImmutableSortedDictionary<Eversion, byte[]>.Empty;

    /// <summary>Changes an object. If the object does not exist, the change is applied to an empty one.</summary>
    public ModelCollection Update(ObjectId id, Func<ModelObject, ModelObject> update)
    {
        ModelObject current = Objects.GetValueOrDefault(id, ModelObject.Empty);
        return this with { Objects = Objects.SetItem(id, update(current)) };
    }

    /// <summary>
    /// Creates a snapshot clone of an object. Like the real store, it first removes an existing clone with that ID.
    /// </summary>
    public ModelCollection CreateClone(ObjectId head, ObjectId target)
    {
        ModelCollection rest = Remove(target);
        if (!rest.Objects.TryGetValue(head, out ModelObject? current))
        {
            return rest;
        }

        ModelObject newHead = current with { Older = target.Snapshot };
        return rest with { Objects = rest.Objects.SetItem(target, current).SetItem(head, newHead) };
    }

    /// <summary>Replaces the target and its clones with the source and its clones, if the source exists.</summary>
    public ModelCollection Rename(ObjectId source, ObjectId target)
    {
        if (!Objects.ContainsKey(source))
        {
            return this;
        }

        ModelCollection result = Remove(source).Remove(target);
        ulong snapshot = ObjectId.Head;
        while (snapshot != 0)
        {
            ModelObject state = Objects[source.AtSnapshot(snapshot)];
            result = result.Update(target.AtSnapshot(snapshot), _ => state);
            snapshot = state.Older;
        }

        return result;
    }

    /// <summary>Removes an object with all its clones, or a single clone.</summary>
    public ModelCollection Remove(ObjectId id)
    {
        if (!Objects.TryGetValue(id, out ModelObject? removed))
        {
            return this;
        }

        ModelCollection rest = this with { Objects = Objects.Remove(id) };
        if (id.IsPending)
        {
            return rest;
        }

        if (id.Snapshot != ObjectId.Head)
        {
            // Each version links to the next older clone, so the next newer version must now skip the removed one.
            return rest.Update(GetNextNewer(id), newer => newer with { Older = removed.Older });
        }

        bool hasClones = removed.Older != 0;
        if (!hasClones)
        {
            return rest;
        }

        List<ObjectId> clones = [.. rest.Objects.Keys.Where(other => other.HeadId.Equals(id) && !other.IsPending)];
        return rest with { Objects = rest.Objects.RemoveRange(clones) };
    }

    /// <summary>Returns the next newer clone of a snapshot clone, or the head if there is none.</summary>
    public ObjectId GetNextNewer(ObjectId clone)
    {
        ObjectId id = clone.HeadId;
        while (Objects[id].Older != clone.Snapshot)
        {
            id = id.AtSnapshot(Objects[id].Older);
        }

        return id;
    }

    /// <summary>Like <see cref="Update"/>, but does nothing if the object does not exist.</summary>
    public ModelCollection UpdateExisting(ObjectId id, Func<ModelObject, ModelObject> update) =>
        Objects.ContainsKey(id) ? Update(id, update) : this;

    /// <summary>
    /// Lists the metadata from the key <paramref name="from"/> up to, but excluding, <paramref name="to"/>.
    /// </summary>
    public IEnumerable<KeyValuePair<string, byte[]>> ListMeta(string from, string to) =>
        Meta.SkipWhile(entry => string.CompareOrdinal(entry.Key, from) < 0)
            .TakeWhile(entry => string.CompareOrdinal(entry.Key, to) < 0);
}
