using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using StoreContent = System.Collections.Immutable.ImmutableSortedDictionary<
    Cairn.Maps.PgId,
    Cairn.Simulation.Stores.ModelCollection
>;

namespace Cairn.Simulation.Stores;

/// <summary>
/// Applies a transaction to a store's contents. It defines the semantics of every <see cref="StoreOp"/> as simply as
/// possible.
/// </summary>
public static class TransactionApplier
{
    public static StoreContent Apply(StoreContent content, PgId pg, StoreTransaction transaction)
    {
        foreach (StoreOp op in transaction.Ops)
        {
            content = op switch
            {
                CreateCollection => Create(content, pg),
                RemoveCollection => content.Remove(pg),
                SplitCollection split => Split(content, pg, split),
                _ => Modify(content, pg, op),
            };
        }

        return content;
    }

    private static StoreContent Create(StoreContent content, PgId pg) =>
        content.ContainsKey(pg) ? content : content.Add(pg, ModelCollection.Empty);

    private static StoreContent Modify(StoreContent content, PgId pg, StoreOp op)
    {
        ModelCollection collection = GetCollection(content, pg);
        ModelCollection modified = op is PerObjectStoreOp objectOp
            ? ApplyToObject(collection, objectOp)
            : ApplyToMetaOrLog(collection, op);
        return content.SetItem(pg, modified);
    }

    private static ModelCollection GetCollection(StoreContent content, PgId pg)
    {
        Invariant.Require(
            content.TryGetValue(pg, out ModelCollection? collection),
            $"pg {pg} has no collection to modify"
        );
        return collection;
    }

    private static ModelCollection ApplyToObject(ModelCollection collection, PerObjectStoreOp op) =>
        op switch
        {
            RemoveObject => collection.Remove(op.Object),
            CloneObject clone => collection.CreateClone(op.Object, clone.Target),
            RenameObject rename => collection.Rename(op.Object, rename.Target),
            MoveData move => Move(collection, move),

            // Removing xattrs or omap entries does not create the object, but all remaining operations do.
            RemoveXattr or ClearXattrs or RemoveOmap or ClearOmap => collection.UpdateExisting(op.Object, current =>
                Change(current, op)
            ),
            _ => collection.Update(op.Object, current => Change(current, op)),
        };

    private static ModelObject Change(ModelObject current, PerObjectStoreOp op) =>
        op switch
        {
            TouchObject => current,
            WriteData write => current.Write(write.Offset, write.Data.Span),
            ZeroData zero => current.Zero(zero.Offset, zero.Length),
            MarkDataLost lost => current.MarkLost(lost.Offset, lost.Length),
            TruncateData truncate => current.Truncate(truncate.Size),
            SetSnapshotInfo set => current with { Since = set.Since, IsWhiteout = set.IsWhiteout },
            SetVersion set => current with { Version = set.Version, ModifiedUnixMs = set.ModifiedUnixMs },
            SetXattr set => current with { Xattrs = current.Xattrs.SetItem(set.Name, set.Value.ToArray()) },
            RemoveXattr remove => current with { Xattrs = current.Xattrs.Remove(remove.Name) },
            ClearXattrs => current with { Xattrs = current.Xattrs.Clear() },
            SetOmap set => current with { Omap = current.Omap.SetItem(set.Key, set.Value.ToArray()) },
            RemoveOmap remove => current with { Omap = current.Omap.Remove(remove.Key) },
            ClearOmap => current with { Omap = current.Omap.Clear() },
            _ => throw CreateUnsupportedError(op),
        };

    private static ModelCollection Move(ModelCollection collection, MoveData move)
    {
        ModelObject source = collection.Objects[move.Source];
        ReadOnlyMemory<byte> data = source.Data.AsMemory((int)move.Offset, (int)move.Length);
        return collection.Update(move.Object, target => target.Write(move.Offset, data.Span));
    }

    private static ModelCollection ApplyToMetaOrLog(ModelCollection collection, StoreOp op) =>
        op switch
        {
            SetMeta set => collection with { Meta = collection.Meta.SetItem(set.Key, set.Value.ToArray()) },
            RemoveMeta remove => collection with { Meta = collection.Meta.Remove(remove.Key) },
            RemoveMetaRange range => RemoveRange(collection, range),
            SetLog set => collection with { Log = collection.Log.SetItem(set.Version, set.Value.ToArray()) },
            RemoveLog remove => collection with { Log = collection.Log.Remove(remove.Version) },
            TrimLog trim => Trim(collection, trim),
            ClearLog => collection with { Log = collection.Log.Clear() },
            _ => throw CreateUnsupportedError(op),
        };

    private static ModelCollection RemoveRange(ModelCollection collection, RemoveMetaRange range)
    {
        IEnumerable<string> keys = collection.ListMeta(range.From, range.To).Select(static entry => entry.Key);
        return collection with { Meta = collection.Meta.RemoveRange(keys) };
    }

    private static ModelCollection Trim(ModelCollection collection, TrimLog trim)
    {
        IEnumerable<Eversion> versions = collection.Log.Keys.TakeWhile(version => version <= trim.Through);
        return collection with { Log = collection.Log.RemoveRange(versions) };
    }

    private static StoreContent Split(StoreContent content, PgId pg, SplitCollection split)
    {
        ModelCollection parent = GetCollection(content, pg);
        ModelCollection child = content.GetValueOrDefault(split.Child, ModelCollection.Empty);
        Invariant.Require(!parent.Objects.Keys.Any(static id => id.IsTemp), $"pg {pg} is split with a temporary copy");

        uint mask = ObjectHash.GetPgNumMask(split.PgNum);
        bool BelongsToChild(ObjectId id) => ObjectHash.StableMod(id.Hash, split.PgNum, mask) == split.Child.Seed;
        var moved = parent.Objects.Where(entry => BelongsToChild(entry.Key)).ToList();
        IEnumerable<ObjectId> movedIds = moved.Select(static entry => entry.Key);

        parent = parent with { Objects = parent.Objects.RemoveRange(movedIds) };
        child = child with { Objects = child.Objects.SetItems(moved) };
        return content.SetItem(pg, parent).SetItem(split.Child, child);
    }

    private static InvariantException CreateUnsupportedError(StoreOp op) =>
        new($"the model store does not support {op.GetType().Name}");
}
