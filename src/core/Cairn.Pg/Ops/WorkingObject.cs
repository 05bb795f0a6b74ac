using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Buffers;

namespace Cairn.Pg.Ops;

/// <summary>
/// The object after the steps executed so far. The operation's own changes are layered over the catalog's state.
/// </summary>
[Borrows(Until.InputEnds)]
internal sealed class WorkingObject(IObjectCatalog catalog, PgId pg)
{
    private readonly DataOverlay _data = new();
    private readonly KeyValueOverlay _xattrs = new();
    private readonly KeyValueOverlay _omap = new();
    private readonly List<StoreOp> _mutations = [];

    private ulong _newestSnapshot;

    public ObjectId Id { get; private set; } = null!;

    /// <summary>
    /// The catalog that lists extents in this execution, or null for the PG's own. In an erasure-coded pool, each
    /// operation gathers the extents from the shards.
    /// </summary>
    public IObjectCatalog? ExtentCatalog { get; set; }

    /// <summary>The stat in the store. For a removed object that still has clones, this is a whiteout.</summary>
    public ObjectStat? Stored { get; private set; }

    /// <summary>
    /// The object before the operation as clients see it, with its <see cref="UserVersion"/>; null if it does not
    /// exist.
    /// </summary>
    public ObjectStat? Before { get; private set; }

    /// <summary>
    /// Whether a snapshot was created since the last change, so that the object must be cloned before it is modified.
    /// </summary>
    public bool NeedsClone => Before is ObjectStat before && _newestSnapshot > before.Since;

    /// <summary>Whether the object has or is about to get clones, so that removing it leaves a whiteout.</summary>
    public bool HasClones => NeedsClone || Stored is { OlderClone: > 0 };

    public bool Exists { get; private set; }

    public ulong Size { get; private set; }

    public DataOverlay Data => _data;

    public IReadOnlyList<StoreOp> Mutations => _mutations;

    /// <summary>Whether an xattr was set, so that the xattrs' total size may have grown.</summary>
    public bool HasSetXattrs { get; private set; }

    /// <inheritdoc cref="OpOutcome.WasRemoved"/>
    public bool WasRemoved { get; private set; }

    /// <summary>
    /// Whether only the locks and watches of an existing object change, which clients do not see as a new version.
    /// </summary>
    public bool KeepsUserVersion { get; private set; }

    public long XattrBytes => GetXattrs().Sum(static x => StepValidator.GetAttributeBytes(x.Key, x.Value.Length));

    /// <summary>Loads an object's state from the catalog, and discards the changes of the previous execution.</summary>
    /// <param name="newestSnapshot">The newest snapshot of the object's namespace, or 0 if there is none.</param>
    public void Load(ObjectId id, ulong newestSnapshot)
    {
        Id = id;
        _newestSnapshot = newestSnapshot;
        Stored = null;
        Before = null;
        if (catalog.TryStat(pg, id, out ObjectStat stat))
        {
            Stored = stat;

            // Stored is what the store has, and Before is what clients see. A whiteout, which remains of a removed
            // object that has snapshot clones, does not exist for them.
            if (!stat.IsWhiteout)
            {
                Before = stat with { Version = UserVersion.Get(catalog, pg, id, stat) };
            }
        }

        Exists = Before is not null;
        Size = Before?.Size ?? 0;

        _data.Reset(Size);
        _xattrs.Reset();
        _omap.Reset();
        _mutations.Clear();
        HasSetXattrs = false;
        WasRemoved = false;
        KeepsUserVersion = false;
    }

    /// <summary>Creates the object if it does not exist.</summary>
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

    /// <summary>
    /// Removes the object. If it was created by this operation and has no clones, the store needs no change at all.
    /// </summary>
    public void Remove()
    {
        Exists = false;
        WasRemoved = true;
        Size = 0;
        _data.Truncate(0);
        _xattrs.Clear();
        _omap.Clear();

        // The earlier mutations no longer matter.
        _mutations.Clear();
        if (HasClones)
        {
            // The object's snapshot clones are found through it, so it stays as an empty marker of deletion (a
            // whiteout).
            _mutations.Add(new TruncateData(Id, 0));
            _mutations.Add(new ClearXattrs(Id));
            _mutations.Add(new ClearOmap(Id));
        }
        else if (Before is not null)
        {
            // The object was in the store before this operation, so it must be removed there.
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

    /// <param name="leases">
    /// The value of <see cref="ObjectLimits.LeaseXattr"/>, which is removed if this is empty.
    /// </param>
    public void SetLeases(byte[] leases)
    {
        KeepsUserVersion = Exists;
        Exists = true;
        if (leases.Length > 0)
        {
            _mutations.Add(new SetXattr(Id, ObjectLimits.LeaseXattr, leases));
        }
        else
        {
            _mutations.Add(new RemoveXattr(Id, ObjectLimits.LeaseXattr));
        }
    }

    /// <summary>Removes the xattrs that clients can see.</summary>
    public void ClearXattrs()
    {
        ReadOnlyMemory<byte>? leases = GetXattr(ObjectLimits.LeaseXattr);
        _xattrs.Clear();
        _mutations.Add(new ClearXattrs(Id));
        if (leases is not null)
        {
            _mutations.Add(new SetXattr(Id, ObjectLimits.LeaseXattr, leases.Value));
        }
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
    /// Adds the mutations to a transaction. If a snapshot needs the object's old content, a clone (a preserved copy) is
    /// created first in the same transaction, so that a crash cannot apply the write without the clone.
    /// </summary>
    public void AppendToTransaction(StoreTransaction transaction, Eversion version, long nowUnixMs)
    {
        if (NeedsClone)
        {
            transaction.Add(new CloneObject(Id, Id.AtSnapshot(_newestSnapshot)));
        }

        foreach (StoreOp mutation in _mutations)
        {
            transaction.Add(mutation);
        }

        // A deleted object with clones stays as an empty marker (a whiteout) that has a version. Without clones,
        // nothing stays.
        bool isFullyRemoved = !Exists && !HasClones;
        if (isFullyRemoved)
        {
            return;
        }

        AppendVersion(transaction, version, nowUnixMs);
        AppendSnapshotInfo(transaction);
    }

    /// <summary>
    /// Finds the clone or head that serves a snapshot, or returns null if the object did not exist in it.
    /// </summary>
    public (ObjectId Id, ObjectStat Stat)? FindClone(ulong snapshot) =>
        ObjectCloneQuery.FindAtSnapshot(catalog, pg, Id.HeadId, snapshot);

    /// <summary>Lists the ranges that may have changed since a snapshot.</summary>
    public IReadOnlyList<StoredRange> ListChangedRanges(ulong since)
    {
        if (Before is null)
        {
            return [];
        }

        return ObjectCloneQuery.ListChangesSince(ExtentCatalog ?? catalog, pg, (Id, Before.Value), since);
    }

    /// <summary>Returns the stored xattrs of a head or clone, without those that are hidden from clients.</summary>
    public IReadOnlyList<KeyValuePair<string, byte[]>> GetStoredXattrs(ObjectId clone) =>
        [.. catalog.GetXattrs(pg, clone).Where(static xattr => !IsHiddenXattr(xattr.Key))];

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetStoredOmap(ObjectId clone, int max) =>
        catalog.GetOmapRange(pg, clone, null, max);

    /// <summary>Lists the ranges within a given range where a clone has data.</summary>
    public IReadOnlyList<StoredRange> ListCloneAllocatedRanges(ObjectId clone, StoredRange within) =>
        StoredRange.Merge((ExtentCatalog ?? catalog).ListAllocatedRanges(pg, clone, within.Offset, within.Length));

    /// <summary>Lists the ranges that held data before this operation.</summary>
    public IReadOnlyList<StoredRange> ListAllocatedRanges(ulong offset, ulong length) =>
        (ExtentCatalog ?? catalog).ListAllocatedRanges(pg, Id, offset, length);

    /// <returns>Null if the xattr does not exist.</returns>
    public ReadOnlyMemory<byte>? GetXattr(string name)
    {
        if (_xattrs.TryGet(name, out ReadOnlyMemory<byte>? value))
        {
            return value;
        }

        return ToMemory(catalog.GetXattr(pg, Id, name));
    }

    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> GetXattrs() =>
        _xattrs.GetRange(new OmapRange("", null), int.MaxValue, _ => GetStoredXattrs(Id));

    /// <returns>Null if the key does not exist.</returns>
    public ReadOnlyMemory<byte>? GetOmap(string key)
    {
        if (_omap.TryGet(key, out ReadOnlyMemory<byte>? value))
        {
            return value;
        }

        return ToMemory(catalog.GetOmap(pg, Id, key));
    }

    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> ListOmap(OmapRange range, int max) =>
        _omap.GetRange(range, max, count => catalog.ListOmap(pg, Id, range, count));

    private void AppendVersion(StoreTransaction transaction, Eversion version, long nowUnixMs)
    {
        if (KeepsUserVersion)
        {
            ObjectStat stored = Stored!.Value;
            transaction.Add(UserVersion.Preserve(catalog, pg, Id, stored, version));
            transaction.Add(new SetVersion(Id, version, stored.ModifiedUnixMs));
        }
        else
        {
            transaction.Add(new SetVersion(Id, version, nowUnixMs));
        }
    }

    /// <summary>
    /// Stores which snapshots the head no longer serves and whether it is a whiteout, if either changes.
    /// </summary>
    private void AppendSnapshotInfo(StoreTransaction transaction)
    {
        // A head that has just been cloned or created serves none of the existing snapshots.
        ulong oldSince = Stored?.Since ?? 0;
        bool isCreated = Before is null && Exists;
        ulong newSince = NeedsClone || isCreated ? Math.Max(oldSince, _newestSnapshot) : oldSince;

        // Removing and recreating an object resets this value in the store.
        ulong sinceInStore = _mutations is [RemoveObject, ..] ? 0 : oldSince;

        bool wasWhiteout = Stored?.IsWhiteout ?? false;
        bool isWhiteout = !Exists;
        if (newSince != sinceInStore || isWhiteout != wasWhiteout)
        {
            transaction.Add(new SetSnapshotInfo(Id, newSince, isWhiteout));
        }
    }

    private static bool IsHiddenXattr(string name) => name is UserVersion.Xattr or ObjectLimits.LeaseXattr;

    // The type is spelled out because a plain null would convert, as an array, to an empty memory.
    private static ReadOnlyMemory<byte>? ToMemory(byte[]? bytes) =>
        bytes is null ? default(ReadOnlyMemory<byte>?) : bytes;
}
