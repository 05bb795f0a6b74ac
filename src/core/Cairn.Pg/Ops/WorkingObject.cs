using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Ops;

/// <summary>The object as the steps so far have left it. The operation's own changes are layered over the catalog's state.</summary>
internal sealed class WorkingObject(IObjectCatalog catalog, PgId pg)
{
    private readonly DataOverlay _data = new();
    private readonly ValueOverlay _xattrs = new();
    private readonly ValueOverlay _omap = new();
    private readonly List<StoreOp> _mutations = [];

    private ulong _newestSnapshot;

    public ObjectId Id { get; private set; } = null!;

    /// <summary>The stat in the store. For a removed object this may be a whiteout, which marks that older states are kept.</summary>
    public ObjectStat? Stored { get; private set; }

    /// <summary>The object before the operation as clients see it; null if it does not exist.</summary>
    public ObjectStat? Before { get; private set; }

    /// <summary>Whether a snapshot was made since the last change, so that the object must be cloned before it changes.</summary>
    public bool MustKeep => Before is { } before && _newestSnapshot > before.Since;

    /// <summary>Older states are kept, so that something of the object stays when it is removed.</summary>
    public bool HasKept => MustKeep || Stored is { Older: > 0 };

    public bool Exists { get; private set; }

    public ulong Size { get; private set; }

    public DataOverlay Data => _data;

    public IReadOnlyList<StoreOp> Mutations => _mutations;

    /// <summary>Whether an xattr was set, so that the xattrs' total size may have grown.</summary>
    public bool HasSetXattrs { get; private set; }

    public long XattrBytes => Xattrs().Sum(static x => StepValidation.AttributeBytes(x.Key, x.Value.Length));

    /// <param name="newestSnapshot">The newest snapshot of the object's namespace, or 0 if there is none.</param>
    public void Load(ObjectId id, ulong newestSnapshot)
    {
        Id = id;
        _newestSnapshot = newestSnapshot;
        Stored = catalog.TryStat(pg, id, out ObjectStat stat) ? stat : null;
        Before = Stored is { IsGone: false } ? Stored : null;
        Exists = Before is not null;
        Size = Before?.Size ?? 0;
        _data.Reset(Size);
        _xattrs.Reset();
        _omap.Reset();
        _mutations.Clear();
        HasSetXattrs = false;
    }

    public void Touch()
    {
        if (!Exists)
        {
            Exists = true;
            _mutations.Add(new TouchObject(Id));
        }
    }

    public void Write(ulong offset, ReadOnlyMemory<byte> data)
    {
        Exists = true;
        Size = Math.Max(Size, offset + (ulong)data.Length);
        _data.Write(offset, data);
        _mutations.Add(new WriteData(Id, offset, data));
    }

    public void Zero(ulong offset, ulong length)
    {
        _data.Zero(offset, length);
        _mutations.Add(new ZeroData(Id, offset, length));
    }

    public void Truncate(ulong size)
    {
        Exists = true;
        Size = size;
        _data.Truncate(size);
        _mutations.Add(new TruncateData(Id, size));
    }

    public void Remove()
    {
        Exists = false;
        Size = 0;
        _data.Truncate(0);
        _xattrs.Clear();
        _omap.Clear();

        // The earlier mutations no longer matter.
        _mutations.Clear();
        if (HasKept)
        {
            _mutations.Add(new TruncateData(Id, 0));
            _mutations.Add(new ClearXattrs(Id));
            _mutations.Add(new ClearOmap(Id));
        }
        else if (Before is not null)
        {
            _mutations.Add(new RemoveObject(Id));
        }
    }

    public void SetXattr(string name, ReadOnlyMemory<byte> value)
    {
        Exists = true;
        HasSetXattrs = true;
        _xattrs.Set(name, value);
        _mutations.Add(new SetXattr(Id, name, value));
    }

    public void ClearXattrs()
    {
        _xattrs.Clear();
        _mutations.Add(new ClearXattrs(Id));
    }

    public void RemoveXattr(string name)
    {
        _xattrs.Remove(name);
        _mutations.Add(new RemoveXattr(Id, name));
    }

    public void SetOmap(string key, ReadOnlyMemory<byte> value)
    {
        Exists = true;
        _omap.Set(key, value);
        _mutations.Add(new SetOmap(Id, key, value));
    }

    public void RemoveOmap(string key)
    {
        _omap.Remove(key);
        _mutations.Add(new RemoveOmap(Id, key));
    }

    public void ClearOmap()
    {
        _omap.Clear();
        _mutations.Add(new ClearOmap(Id));
    }

    /// <summary>
    /// Adds what has been done to a transaction: what snapshots show is kept first, by the same write, or a crash could part them.
    /// </summary>
    public void AddTo(StoreTransaction transaction, Eversion version, long nowUnixMs)
    {
        if (MustKeep)
        {
            transaction.Add(new CloneObject(Id, Id.At(_newestSnapshot)));
        }

        foreach (StoreOp mutation in _mutations)
        {
            transaction.Add(mutation);
        }

        if (!Exists && !HasKept)
        {
            return;
        }

        transaction.Add(new SetVersion(Id, version, nowUnixMs));
        ulong before = Stored?.Since ?? 0;
        ulong since = MustKeep || (Before is null && Exists) ? Math.Max(before, _newestSnapshot) : before;
        ulong stored = _mutations is [RemoveObject, ..] ? 0 : before; // Who removes an object and makes it anew has the store forget that.
        if (since != stored || Exists == (Stored?.IsGone ?? false))
        {
            transaction.Add(new SetShown(Id, since, !Exists));
        }
    }

    /// <summary>The state that a snapshot shows, or null if the object did not exist then.</summary>
    public (ObjectId Id, ObjectStat Stat)? FindState(ulong snapshot) => ObjectStates.Find(catalog, pg, Id.Family, snapshot);

    /// <summary>Where the object may differ from what it was at a snapshot.</summary>
    public IReadOnlyList<StoredRange> ListChanges(ulong since) =>
        Before is { } before ? ObjectStates.ListChanges(catalog, pg, (Id, before), since) : [];

    public IReadOnlyList<KeyValuePair<string, byte[]>> StoredXattrs(ObjectId state) => catalog.GetXattrs(pg, state);

    public IReadOnlyList<KeyValuePair<string, byte[]>> StoredOmap(ObjectId state, int max) => catalog.GetOmapRange(pg, state, null, max);

    /// <summary>Where a state has data, within a range.</summary>
    public IReadOnlyList<StoredRange> ListStored(ObjectId state, StoredRange within) =>
        StoredRange.Join(catalog.ListData(pg, state, within.Offset, within.Length));

    /// <summary>The ranges that held data before this operation.</summary>
    public IReadOnlyList<StoredRange> ListData(ulong offset, ulong length) => catalog.ListData(pg, Id, offset, length);

    /// <returns>Null if there is no such xattr.</returns>
    public ReadOnlyMemory<byte>? Xattr(string name) =>
        _xattrs.TryGet(name, out ReadOnlyMemory<byte>? value) ? value : Memory(catalog.GetXattr(pg, Id, name));

    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> Xattrs() =>
        _xattrs.Range(null, int.MaxValue, (_, _) => catalog.GetXattrs(pg, Id));

    /// <returns>Null if there is no such key.</returns>
    public ReadOnlyMemory<byte>? Omap(string key) =>
        _omap.TryGet(key, out ReadOnlyMemory<byte>? value) ? value : Memory(catalog.GetOmap(pg, Id, key));

    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> OmapRange(string? after, int max) =>
        _omap.Range(after, max, (from, count) => catalog.GetOmapRange(pg, Id, from, count));

    // The type is spelled out because a plain null would convert, as an array, to an empty memory.
    private static ReadOnlyMemory<byte>? Memory(byte[]? bytes) => bytes is null ? default(ReadOnlyMemory<byte>?) : bytes;
}
