using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Extents;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes;

// This part of the class opens a volume, and keeps it synchronized with the catalog.
public sealed partial class Volume
{
    private readonly CatalogClient _catalog;
    private readonly IReadOnlyList<VolumeRecord> _ancestors;
    private readonly VolumeMode _mode;
    private VolumeRecord _record;
    private volatile PoolContext _pool;
    private volatile PoolContext _objects;

    /// <param name="snapshot">The snapshot to read, or 0 for the live volume.</param>
    /// <param name="ancestors">The volume's parent, its parent, and so on.</param>
    /// <param name="retryPolicy">The policy, which the volume shares with the ancestors that it reads from.</param>
    /// <param name="handle">
    /// The handle, or null for content that is protected in another way, such as a parent snapshot.
    /// </param>
    private Volume(
        CatalogClient catalog,
        PoolContext pool,
        VolumeRecord record,
        ulong snapshot,
        IReadOnlyList<VolumeRecord> ancestors,
        RetryPolicy retryPolicy,
        VolumeMode mode = VolumeMode.Read,
        OpenHandle? handle = null
    )
    {
        (_catalog, _pool, _record, _ancestors, _retryPolicy, _mode, Handle) = (
            catalog,
            pool,
            record,
            ancestors,
            retryPolicy,
            mode,
            handle
        );
        _info = VolumeInfo.From(
            pool,
            record,
            snapshot,
            handle?.Description.Snapshots.FirstOrDefault(s => s.Id == snapshot)?.Name ?? ""
        );
        _shift = int.Log2(_info.ObjectSize);
        _objects =
            snapshot == 0
                ? ObjectNames.GetContext(pool, record.Id)
                : ObjectNames.GetContext(pool, record.Id).AtSnapshot((long)snapshot);
        ParentLayer? parent = mode.HasFlag(VolumeMode.WithoutParent) ? null : OpenParent(snapshot);
        Views = new ReadViewTracker(new ReadView(_objects, parent), handle, retryPolicy);
        _volumeThrottle = new VolumeThrottle(catalog.Time);
        _exclusiveLock = new ExclusiveLock(this, catalog, retryPolicy, mode);
        Extents = new ExtentMapper(this);
        Changes = new VolumeDiffCalculator(this);
    }

    internal OpenHandle? Handle { get; }

    /// <summary>The volume's namespace. It is replaced when the volume is moved.</summary>
    internal PoolContext Objects => _objects;

    internal ReadViewTracker Views { get; }

    internal ReadView View => Views.Current;

    /// <summary>
    /// The write path of a clone, or null. It is set when the lock is acquired, and stays even after a flatten.
    /// </summary>
    internal CloneLayer? CloneLayer { get; private set; }

    /// <summary>The pool and ID of each ancestor that the volume's content depends on.</summary>
    internal IEnumerable<VolumeInfo> Ancestors =>
        View.Parent is { } parent ? parent.Volume.Ancestors.Prepend(parent.Volume.Info) : [];

    /// <param name="handle">The handle, which is closed if the volume cannot be used.</param>
    internal static async Task<Volume> OpenAsync(PoolContext pool, OpenHandle handle, VolumeMode mode)
    {
        try
        {
            VolumeDescription opened = handle.Description;
            Volume volume = new(
                handle.Catalog,
                pool,
                opened.Record,
                handle.Snapshot,
                opened.Ancestors,
                new RetryPolicy(handle.Catalog.Time),
                mode,
                handle
            );
            if (volume is { IsShared: true, View.Parent: not null })
            {
                throw new VolumeException(
                    ErrorCode.InvalidArgument,
                    $"cannot share volume '{volume.Info.Name}' because it is a clone; "
                        + $"flatten it first with 'cairn volume flatten {volume.Info}'"
                );
            }

            handle.Observe(volume.OnHandleChanged, () => volume.WaitReason);
            return volume;
        }
        catch
        {
            await handle.CloseAsync().NoContext();
            throw;
        }
    }

    /// <summary>
    /// Gives access to a volume's own objects without a handle, for statistics that need not be exact.
    /// </summary>
    internal static Volume CreateUnregistered(VolumePool pool, VolumeRecord record, ulong snapshot) =>
        new(
            pool.Catalog,
            pool.Context,
            record,
            snapshot,
            [],
            new(pool.Catalog.Time, new(pool.Catalog.Time)),
            VolumeMode.WithoutParent
        );

    /// <summary>
    /// Gives access to one of this volume's snapshots, for as long as this volume is open. The result needs no
    /// disposal.
    /// </summary>
    internal Volume AtSnapshot(long id) =>
        new(_catalog, _pool, _record, (ulong)id, _ancestors, new(_catalog.Time, _retryPolicy));

    /// <summary>Checks the handle with the monitors now, and applies any change, such as a new size.</summary>
    /// <exception cref="VolumeException">The handle is invalid, or the monitors cannot be reached.</exception>
    public Task RefreshAsync(CancellationToken cancellationToken = default) =>
        Handle?.RefreshAsync().WaitAsync(cancellationToken) ?? Task.CompletedTask;

    /// <summary>
    /// Sets up the write path. The handle was refreshed after the lock was acquired, so the parent is current.
    /// </summary>
    internal void OnLockAcquired() =>
        CloneLayer = View.Parent is { } parent ? new CloneLayer(this, parent, _exclusiveLock) : null;

    /// <summary>Reports to the monitors that this process has completed a job.</summary>
    internal Task<VolumeReply> FinishJobAsync(VolumeJobKind kind, CancellationToken cancellationToken)
    {
        VolumeCommand finish = Handle!.CreateCommand();
        uint lockEpoch = (uint)_exclusiveLock.AcquiredEpoch;
        finish.FinishJob = new VolumeFinishJob
        {
            Kind = kind,
            OpenedVersion = Handle.OpenedVersion,
            LockEpoch = lockEpoch,
        };
        return _catalog.SendAsync(finish, cancellationToken);
    }

    private ParentLayer? OpenParent(ulong snapshot)
    {
        long overlap = (long)SizeHistory.GetAtSnapshot(_record, snapshot).ParentSize;
        if (overlap == 0)
        {
            return null;
        }

        VolumeParent link = _record.Parent ?? new VolumeParent();
        return _ancestors.Count > 0 && link.Snapshot > 0
            ? new ParentLayer(
                new Volume(
                    _catalog,
                    _catalog.Client.OpenPool(link.Pool),
                    _ancestors[0],
                    link.Snapshot,
                    [.. _ancestors.Skip(1)],
                    _retryPolicy
                ),
                overlap
            )
            : throw new VolumeException(
                ErrorCode.VolumeDamaged,
                $"the parent of cloned volume '{_record.Name}' is missing or corrupt"
            );
    }

    private void OnHandleChanged()
    {
        if (Handle!.Error is not null)
        {
            _exclusiveLock.MarkLost();
            return;
        }

        if (_record.Id != Handle.Record.Id)
        {
            _pool = _catalog.Client.OpenPool(Handle.Pool);
            _objects = ObjectNames.GetContext(_pool, Handle.Record.Id);
        }

        if (!ReferenceEquals(_record, Handle.Record))
        {
            _record = Handle.Record;
            Volatile.Write(ref _info, VolumeInfo.From(_pool, _record, Handle.Snapshot, _info.Snapshot));
        }

        _volumeThrottle.SetLimits(
            _mode.HasFlag(VolumeMode.Job) ? VolumeLimits.None : _info.Limits.Restrict(Handle.Pace)
        );
        if (Handle.Snapshot == 0)
        {
            // While a handle is valid, the only possible change to its parent is its removal, by a flatten or a move.
            Views.Current = new ReadView(
                _objects.AsOfEpoch(Handle.VerifiedEpoch),
                _record.Parent is { Size: > 0 } ? View.Parent : null
            );
        }
    }
}
