using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes.Catalog;

/// <summary>
/// Holds an open volume's record from the catalog, and what follows from it: the metadata, the location of the objects,
/// and the parent. Each time the monitors confirm the volume's handle, these are updated, so that the volume follows a
/// resize, a rename, a flatten, a move or a loss of data. Updates are never concurrent, but I/O reads the results at
/// any time.
/// </summary>
internal sealed class VolumeMetadataTracker
{
    private readonly CatalogClient _catalog;
    private readonly IReadOnlyList<VolumeRecord> _ancestors;
    private readonly RetryPolicy _retryPolicy;
    private volatile VolumeRecord _record;
    private VolumeInfo _info;
    private volatile PoolContext _pool;
    private volatile PoolContext _objects;

    /// <summary>The volume's last loss of data when its parent was opened.</summary>
    private Epoch _lossKnownToParent;

    /// <summary>
    /// Sets up where the reads of a volume or its snapshot (0 for the live volume) find their data: in its own objects
    /// and, for a clone, in its parent, unless the mode excludes that.
    /// </summary>
    /// <remarks>The parameters are those of the constructor of <see cref="Volume"/>.</remarks>
    public VolumeMetadataTracker(
        CatalogClient catalog,
        PoolContext pool,
        VolumeRecord record,
        ulong snapshot,
        IReadOnlyList<VolumeRecord> ancestors,
        RetryPolicy retryPolicy,
        VolumeMode mode,
        OpenHandle? handle
    )
    {
        _catalog = catalog;
        _pool = pool;
        _record = record;
        _ancestors = ancestors;
        _retryPolicy = retryPolicy;
        _lossKnownToParent = record.LastLossEpoch;

        SnapshotDescription? description = handle?.Description.Snapshots.FirstOrDefault(s => s.Id == snapshot);
        _info = VolumeInfo.From(pool, record, snapshot, description?.Name ?? "");

        PoolContext liveObjects = ObjectNames.GetContext(pool, record.Id);
        bool isLiveVolume = snapshot == 0;
        _objects = isLiveVolume ? liveObjects : liveObjects.AtSnapshot((long)snapshot);

        // OpenParent uses the catalog, record, ancestors and retry policy that were assigned above.
        ParentLayer? parent = mode.HasFlag(VolumeMode.WithoutParent) ? null : OpenParent(snapshot);
        Views = new ReadViewTracker(new ReadView(_objects, parent), handle, retryPolicy);
    }

    public VolumeInfo Info => Volatile.Read(ref _info);

    /// <summary>The volume's namespace. It is replaced when the volume is moved.</summary>
    public PoolContext Objects => _objects;

    public ReadViewTracker Views { get; }

    /// <summary>The record that the monitors have last confirmed.</summary>
    public VolumeRecord Record => _record;

    /// <summary>Opens one of the volume's snapshots without a handle of its own.</summary>
    public Volume OpenSnapshot(long id)
    {
        RetryPolicy retryPolicy = new(_catalog.Time, owner: _retryPolicy);
        return new Volume(_catalog, _pool, _record, (ulong)id, _ancestors, retryPolicy);
    }

    /// <summary>Adopts the record that the monitors last confirmed for a valid handle.</summary>
    public void UpdateRecord(OpenHandle handle)
    {
        bool hasMoved = _record.Id != handle.Record.Id;
        if (hasMoved)
        {
            _pool = _catalog.Client.OpenPool(handle.Pool);
            _objects = ObjectNames.GetContext(_pool, handle.Record.Id);
        }

        if (!ReferenceEquals(_record, handle.Record))
        {
            _record = handle.Record;
            VolumeInfo info = VolumeInfo.From(_pool, _record, handle.Snapshot, _info.Snapshot);
            Volatile.Write(ref _info, info);
        }
    }

    /// <summary>
    /// Makes reads use the current record and, for a live volume, the epoch in which the handle was last verified.
    /// </summary>
    public void UpdateView(OpenHandle handle)
    {
        ReadView view = Views.Current;
        ParentLayer? parent = view.Parent;

        // The parent's layer caches which objects exist, and only a loss of data can change that.
        if (parent is not null && _record.LastLossEpoch != _lossKnownToParent)
        {
            parent = OpenParent(handle.Snapshot);
            _lossKnownToParent = _record.LastLossEpoch;
        }

        if (handle.Snapshot != 0)
        {
            Views.Current = parent == view.Parent ? view : view with { Parent = parent };
            return;
        }

        // While a handle is valid, the only other change to its parent is its removal, by a flatten or a move.
        PoolContext objects = _objects.AsOfEpoch(handle.VerifiedEpoch);
        Views.Current = new ReadView(objects, _record.ReadsFromParent ? parent : null);
    }

    /// <summary>Opens the snapshot from which a cloned volume inherits data.</summary>
    /// <returns>The parent, or null if the volume inherits no data at this snapshot.</returns>
    private ParentLayer? OpenParent(ulong snapshot)
    {
        // The overlap is the number of bytes at the start of the volume in which the parent's data is visible.
        long overlap = (long)SizeHistory.GetAtSnapshot(_record, snapshot).ParentSize;
        if (overlap == 0)
        {
            return null;
        }

        VolumeParent? link = _record.Parent;
        if (link is null || link.Snapshot == 0 || _ancestors.Count == 0)
        {
            throw new VolumeException(
                ErrorCode.VolumeDamaged,
                $"the parent of cloned volume '{_record.Name}' is missing or corrupt"
            );
        }

        // The first ancestor is the parent, and the others are its own ancestors.
        PoolContext parentPool = _catalog.Client.OpenPool(link.Pool);
        VolumeRecord[] parentAncestors = [.. _ancestors.Skip(1)];
        Volume parent = new(_catalog, parentPool, _ancestors[0], link.Snapshot, parentAncestors, _retryPolicy);
        return new ParentLayer(parent, overlap);
    }
}
