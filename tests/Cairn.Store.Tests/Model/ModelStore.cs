using System.Globalization;
using System.Text;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Store.Tests.Model;

/// <summary>A reference model of the store, built from dictionaries and byte arrays.</summary>
internal sealed class ModelStore
{
    private readonly SortedDictionary<PgId, ModelCollection> _collections = [];

    public IReadOnlyDictionary<PgId, ModelCollection> Collections => _collections;

    /// <summary>Whether the collection exists for every operation. In a shrunk history, it may not.</summary>
    public bool Accepts(PgId pg, StoreTransaction transaction)
    {
        bool exists = _collections.ContainsKey(pg);
        foreach (StoreOp op in transaction.Ops)
        {
            if (op is not CreateCollection && !exists)
            {
                return false;
            }

            exists = op is not RemoveCollection;
        }

        return true;
    }

    public void Apply(PgId pg, StoreTransaction transaction)
    {
        foreach (StoreOp op in transaction.Ops)
        {
            switch (op)
            {
                case CreateCollection:
                    _collections.TryAdd(pg, new ModelCollection());
                    break;
                case RemoveCollection:
                    _collections.Remove(pg);
                    break;
                case SplitCollection split:
                    Split(pg, split);
                    break;
                default:
                    _collections[pg].Apply(op);
                    break;
            }
        }
    }

    private void Split(PgId parent, SplitCollection split)
    {
        _collections.TryAdd(split.Child, new ModelCollection());
        ModelCollection from = _collections[parent];
        ModelCollection to = _collections[split.Child];
        uint mask = ObjectHash.GetPgNumMask(split.PgNum);
        ObjectId[] moving =
        [
            .. from.Objects.Keys.Where(o => ObjectHash.StableMod(o.Hash, split.PgNum, mask) == split.Child.Seed),
        ];
        foreach (ObjectId id in moving)
        {
            to.Remove(id.IsPending ? id : id.HeadId);
        }

        foreach (ObjectId id in moving)
        {
            from.Objects.Remove(id, out ModelObject? moved);
            to.Objects[id] = moved!;
        }
    }

    /// <summary>Formats the entire content as text, for comparison with <see cref="StoreFormatter"/>.</summary>
    public string Describe()
    {
        var text = new StringBuilder();
        foreach ((PgId pg, ModelCollection collection) in _collections)
        {
            text.Append(CultureInfo.InvariantCulture, $"pg {pg}\n");
            foreach ((string key, byte[] value) in collection.Meta)
            {
                text.Append(CultureInfo.InvariantCulture, $" meta {key}={StoreFormatter.FormatDigest(value)}\n");
            }

            foreach ((Eversion version, byte[] value) in collection.Log)
            {
                text.Append(CultureInfo.InvariantCulture, $" log {version}={StoreFormatter.FormatDigest(value)}\n");
            }

            // Pending data becomes visible when it is moved, and a temporary copy when it is renamed.
            foreach ((ObjectId id, ModelObject o) in collection.Objects.Where(static o => IsVisible(o.Key)))
            {
                var stat = new ObjectStat((ulong)o.Data.Length, o.Version, o.ModifiedUnixMs)
                {
                    Since = o.Since,
                    IsWhiteout = o.IsWhiteout,
                };
                StoreFormatter.AppendObject(text, id, stat, o.Data, o.Xattrs, o.Omap);
            }
        }

        return text.ToString();
    }

    private static bool IsVisible(ObjectId id) => !id.IsPending && !id.IsTemp;
}

/// <summary>The objects, metadata and log of one PG in a <see cref="ModelStore"/>.</summary>
internal sealed class ModelCollection
{
    public SortedDictionary<ObjectId, ModelObject> Objects { get; } = [];

    public SortedDictionary<string, byte[]> Meta { get; } = new(StringComparer.Ordinal);

    public SortedDictionary<Eversion, byte[]> Log { get; } = [];

    /// <summary>Removes an object. Removing a head also removes its clones.</summary>
    public void Remove(ObjectId id)
    {
        Objects.Remove(id);
        if (id.Snapshot != ObjectId.Head)
        {
            return;
        }

        ObjectId[] clones = [.. Objects.Keys.Where(o => o.HeadId.Equals(id) && !o.IsPending)];
        foreach (ObjectId clone in clones)
        {
            Objects.Remove(clone);
        }
    }

    /// <summary>Replaces the target and its clones with the source and its clones, if the source exists.</summary>
    private void Rename(ObjectId source, ObjectId target)
    {
        if (!Objects.ContainsKey(source))
        {
            return;
        }

        Remove(target);
        foreach (ObjectId id in Objects.Keys.Where(id => id.HeadId.Equals(source) && !id.IsPending).ToList())
        {
            Objects.Remove(id, out ModelObject? renamed);
            Objects[target.AtSnapshot(id.Snapshot)] = renamed!;
        }
    }

    private void RemoveMetaKeys(string from, string to)
    {
        foreach (string key in Meta.Keys.ToList())
        {
            bool isInRange = string.CompareOrdinal(key, from) >= 0 && string.CompareOrdinal(key, to) < 0;
            if (isInRange)
            {
                Meta.Remove(key);
            }
        }
    }

    /// <summary>Moves a range and leaves zeroes in the source. Bytes that the source lacks move as zeroes.</summary>
    private void Move(MoveData move)
    {
        byte[] moved = new byte[move.Length];
        int offset = (int)move.Offset;
        if (Objects.TryGetValue(move.Source, out ModelObject? source) && offset < source.Data.Length)
        {
            int length = Math.Min(moved.Length, source.Data.Length - offset);
            Span<byte> range = source.Data.AsSpan(offset, length);
            range.CopyTo(moved);
            range.Clear();
        }

        Apply(new WriteData(move.Object, move.Offset, moved));
    }

    public void Apply(StoreOp op)
    {
        switch (op)
        {
            case SetMeta set:
                Meta[set.Key] = set.Value.ToArray();
                break;
            case RemoveMeta remove:
                Meta.Remove(remove.Key);
                break;
            case RemoveMetaRange range:
                RemoveMetaKeys(range.From, range.To);
                break;
            case SetLog set:
                Log[set.Version] = set.Value.ToArray();
                break;
            case RemoveLog remove:
                Log.Remove(remove.Version);
                break;
            case TrimLog trim:
                foreach (Eversion version in Log.Keys.TakeWhile(v => v <= trim.Through).ToList())
                {
                    Log.Remove(version);
                }

                break;
            case ClearLog:
                Log.Clear();
                break;
            case RemoveObject remove:
                Remove(remove.Object);
                break;
            case MoveData move:
                Move(move);
                break;
            case RenameObject rename:
                Rename(rename.Object, rename.Target);
                break;
            case CloneObject clone:
                Objects.Remove(clone.Target);
                if (Objects.TryGetValue(clone.Object, out ModelObject? source))
                {
                    Objects[clone.Target] = source.Copy();
                }

                break;
            case RemoveXattr or ClearXattrs or RemoveOmap or ClearOmap:
                // Unlike other changes, a removal does not create the object.
                var removal = (PerObjectStoreOp)op;
                Objects.GetValueOrDefault(removal.Object)?.Apply(removal);
                break;
            case PerObjectStoreOp change:
                if (!Objects.TryGetValue(change.Object, out ModelObject? o))
                {
                    o = new ModelObject();
                    Objects[change.Object] = o;
                }

                o.Apply(change);
                break;
        }
    }
}

/// <summary>The data and attributes of one object in a <see cref="ModelStore"/>.</summary>
internal sealed class ModelObject
{
    public byte[] Data { get; private set; } = [];

    public Eversion Version { get; private set; }

    public long ModifiedUnixMs { get; private set; }

    public ulong Since { get; private set; }

    public bool IsWhiteout { get; private set; }

    public SortedDictionary<string, byte[]> Xattrs { get; private init; } = new(Utf8Order.Instance);

    public SortedDictionary<string, byte[]> Omap { get; private init; } = new(Utf8Order.Instance);

    public ModelObject Copy() =>
        new()
        {
            Data = [.. Data],
            Version = Version,
            ModifiedUnixMs = ModifiedUnixMs,
            Since = Since,
            IsWhiteout = IsWhiteout,
            Xattrs = new(Xattrs, Utf8Order.Instance),
            Omap = new(Omap, Utf8Order.Instance),
        };

    public void Apply(PerObjectStoreOp op)
    {
        switch (op)
        {
            case WriteData { Data.IsEmpty: false } write:
                Resize(Math.Max((ulong)Data.Length, write.Offset + (ulong)write.Data.Length));
                write.Data.CopyTo(Data.AsMemory((int)write.Offset));
                break;
            case ZeroData { Length: > 0 } zero:
                Resize(Math.Max((ulong)Data.Length, zero.Offset + zero.Length));
                Array.Clear(Data, (int)zero.Offset, (int)zero.Length);
                break;
            case TruncateData truncate:
                Resize(truncate.Size);
                break;
            case SetVersion set:
                Version = set.Version;
                ModifiedUnixMs = set.ModifiedUnixMs;
                break;
            case SetSnapshotInfo set:
                Since = set.Since;
                IsWhiteout = set.IsWhiteout;
                break;
            case SetXattr set:
                Xattrs[set.Name] = set.Value.ToArray();
                break;
            case RemoveXattr remove:
                Xattrs.Remove(remove.Name);
                break;
            case ClearXattrs:
                Xattrs.Clear();
                break;
            case SetOmap set:
                Omap[set.Key] = set.Value.ToArray();
                break;
            case RemoveOmap remove:
                Omap.Remove(remove.Key);
                break;
            case ClearOmap:
                Omap.Clear();
                break;
        }
    }

    private void Resize(ulong size)
    {
        byte[] data = Data;
        Array.Resize(ref data, (int)size);
        Data = data;
    }
}
