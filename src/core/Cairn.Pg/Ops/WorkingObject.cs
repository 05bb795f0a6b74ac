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
    public bool NeedsClone => Before is { } before && _newestSnapshot > before.Since;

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

    /// <param name="newestSnapshot">The newest snapshot of the object's namespace, or 0 if there is none.</param>
    public void Load(ObjectId id, ulong newestSnapshot)
    {
        Id = id;
        _newestSnapshot = newestSnapshot;
        Stored = catalog.TryStat(pg, id, out ObjectStat stat) ? stat : null;
        Before = Stored is { IsWhiteout: false }
            ? stat with
            {
                Version = UserVersion.Get(catalog, pg, id, stat),
            }
            : null;
        Exists = Before is not null;
        Size = Before?.Size ?? 0;
        _data.Reset(Size);
        _xattrs.Reset();
        _omap.Reset();
        _mutations.Clear();
        HasSetXattrs = WasRemoved = KeepsUserVersion = false;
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
        (Exists, WasRemoved) = (false, true);
        Size = 0;
        _data.Truncate(0);
        _xattrs.Clear();
        _omap.Clear();

        // The earlier mutations no longer matter.
        _mutations.Clear();
        if (HasClones)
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

    /// <param name="leases">
    /// The value of <see cref="ObjectLimits.LeaseXattr"/>, which is removed if this is empty.
    /// </param>
    public void SetLeases(byte[] leases)
    {
        (KeepsUserVersion, Exists) = (Exists, true);
        _mutations.Add(
            leases.Length > 0
                ? new SetXattr(Id, ObjectLimits.LeaseXattr, leases)
                : new RemoveXattr(Id, ObjectLimits.LeaseXattr)
        );
    }

    /// <summary>Removes the xattrs that clients can see.</summary>
    public void ClearXattrs()
    {
        ReadOnlyMemory<byte>? leases = GetXattr(ObjectLimits.LeaseXattr);
        _xattrs.Clear();
        _mutations.Add(new ClearXattrs(Id));
        _mutations.AddRange(leases is { } kept ? [new SetXattr(Id, ObjectLimits.LeaseXattr, kept)] : []);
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
    /// Adds the mutations to a transaction. Any clone is created first in the same transaction, so that a crash cannot
    /// apply the write without the clone.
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

        if (!Exists && !HasClones)
        {
            return;
        }

        if (KeepsUserVersion)
        {
            transaction.Add(UserVersion.Preserve(catalog, pg, Id, Stored!.Value, version));
        }

        transaction.Add(new SetVersion(Id, version, KeepsUserVersion ? Stored!.Value.ModifiedUnixMs : nowUnixMs));
        ulong before = Stored?.Since ?? 0;
        ulong since = NeedsClone || (Before is null && Exists) ? Math.Max(before, _newestSnapshot) : before;

        // Removing and recreating an object resets this value in the store.
        ulong stored = _mutations is [RemoveObject, ..] ? 0 : before;
        if (since != stored || Exists == (Stored?.IsWhiteout ?? false))
        {
            transaction.Add(new SetSnapshotInfo(Id, since, !Exists));
        }
    }

    /// <summary>
    /// Finds the clone or head that serves a snapshot, or returns null if the object did not exist in it.
    /// </summary>
    public (ObjectId Id, ObjectStat Stat)? FindClone(ulong snapshot) =>
        ObjectCloneQuery.FindAtSnapshot(catalog, pg, Id.HeadId, snapshot);

    /// <summary>Lists the ranges that may have changed since a snapshot.</summary>
    public IReadOnlyList<StoredRange> ListChangedRanges(ulong since) =>
        Before is { } before ? ObjectCloneQuery.ListChangesSince(catalog, pg, (Id, before), since) : [];

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetStoredXattrs(ObjectId clone) =>
        [
            .. catalog
                .GetXattrs(pg, clone)
                .Where(static x => x.Key is not (UserVersion.Xattr or ObjectLimits.LeaseXattr)),
        ];

    public IReadOnlyList<KeyValuePair<string, byte[]>> GetStoredOmap(ObjectId clone, int max) =>
        catalog.GetOmapRange(pg, clone, null, max);

    /// <summary>Lists the ranges within a given range where a clone has data.</summary>
    public IReadOnlyList<StoredRange> ListCloneAllocatedRanges(ObjectId clone, StoredRange within) =>
        StoredRange.Merge(catalog.ListAllocatedRanges(pg, clone, within.Offset, within.Length));

    /// <summary>Lists the ranges that held data before this operation.</summary>
    public IReadOnlyList<StoredRange> ListAllocatedRanges(ulong offset, ulong length) =>
        catalog.ListAllocatedRanges(pg, Id, offset, length);

    /// <returns>Null if the xattr does not exist.</returns>
    public ReadOnlyMemory<byte>? GetXattr(string name) =>
        _xattrs.TryGet(name, out ReadOnlyMemory<byte>? value) ? value : ToMemory(catalog.GetXattr(pg, Id, name));

    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> GetXattrs() =>
        _xattrs.GetRange(new OmapRange("", null), int.MaxValue, _ => GetStoredXattrs(Id));

    /// <returns>Null if the key does not exist.</returns>
    public ReadOnlyMemory<byte>? GetOmap(string key) =>
        _omap.TryGet(key, out ReadOnlyMemory<byte>? value) ? value : ToMemory(catalog.GetOmap(pg, Id, key));

    public IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> ListOmap(OmapRange range, int max) =>
        _omap.GetRange(range, max, count => catalog.ListOmap(pg, Id, range, count));

    // The type is spelled out because a plain null would convert, as an array, to an empty memory.
    private static ReadOnlyMemory<byte>? ToMemory(byte[]? bytes) =>
        bytes is null ? default(ReadOnlyMemory<byte>?) : bytes;
}
