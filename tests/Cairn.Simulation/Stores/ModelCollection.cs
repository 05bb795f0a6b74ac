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

    public ModelCollection Update(ObjectId id, Func<ModelObject, ModelObject> update) =>
        this with
        {
            Objects = Objects.SetItem(id, update(Objects.GetValueOrDefault(id, ModelObject.Empty))),
        };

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

    /// <summary>Removes an object with all its clones, or a single clone.</summary>
    public ModelCollection Remove(ObjectId id)
    {
        if (!Objects.TryGetValue(id, out ModelObject? removed))
        {
            return this;
        }

        ModelCollection rest = this with { Objects = Objects.Remove(id) };
        return id.IsPending ? rest
            : id.Snapshot != ObjectId.Head ? rest.Update(GetNextNewer(id), o => o with { Older = removed.Older })
            : removed.Older == 0 ? rest
            : rest with
            {
                Objects = rest.Objects.RemoveRange(
                    rest.Objects.Keys.Where(o => o.HeadId.Equals(id) && !o.IsPending).ToList()
                ),
            };
    }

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
}
