using Cairn.Client;
using Cairn.Volumes.Clones;
using Cairn.Volumes.Directory;
using Cairn.Volumes.Format;
using Cairn.Volumes.Snapshots;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes;

/// <summary>Manages the volumes of a pool. It is thread-safe, and one instance is enough for a process.</summary>
public sealed class VolumePool
{
    /// <summary>The block size for disk I/O. A volume's size is a multiple of it.</summary>
    public const int BlockBytes = 4096;

    /// <summary>The maximum volume size, 1 EiB.</summary>
    private const long MaxSize = 1L << 60;

    /// <summary>
    /// The same default as in Ceph. It keeps the object count of a large volume low, while each object can still be copied quickly.
    /// </summary>
    private const int DefaultObjectBytes = 4 << 20;

    private const int MinObjectBytes = 64 << 10;
    private const int MaxObjectBytes = 32 << 20;

    private readonly OpenVolumeTracker _openVolumes;

    internal VolumePool(PoolContext pool, IVolumeMonitorClient cluster, TimeProvider time)
    {
        Directory = new VolumeDirectory(pool);
        _openVolumes = new OpenVolumeTracker(Directory, time);
        Cluster = cluster;
        Time = time;
        SnapshotRecords = new SnapshotDirectory(Directory);
        Snapshots = new VolumeSnapshots(this);
        Clones = new VolumeClones(this);
        Trash = new VolumeTrash(this);
    }

    /// <summary>The pool name.</summary>
    public string Name => Directory.Pool.PoolName;

    /// <summary>Manages the snapshots of the volumes.</summary>
    public VolumeSnapshots Snapshots { get; }

    /// <summary>Manages cloned volumes.</summary>
    public VolumeClones Clones { get; }

    /// <summary>Manages removed volumes.</summary>
    public VolumeTrash Trash { get; }

    internal long Id => Directory.Pool.PoolId;

    internal VolumeDirectory Directory { get; }

    internal SnapshotDirectory SnapshotRecords { get; }

    internal IVolumeMonitorClient Cluster { get; }

    internal TimeProvider Time { get; }

    /// <summary>Opens a pool for volume operations.</summary>
    /// <exception cref="PoolNotFoundException">The pool does not exist.</exception>
    public static Task<VolumePool> OpenAsync(CairnClient client, string pool, CancellationToken cancellationToken = default) =>
        OpenAsync(client, pool, serverAddress: "", cancellationToken);

    /// <param name="serverAddress">
    /// The address at which this process's clients reconnect after losing their volumes, or an empty string if there is none.
    /// </param>
    /// <inheritdoc cref="OpenAsync(CairnClient, string, CancellationToken)"/>
    internal static async Task<VolumePool> OpenAsync(
        CairnClient client, string pool, string serverAddress, CancellationToken cancellationToken)
    {
        PoolContext context = await client.OpenPoolAsync(pool, cancellationToken).NoContext();
        return new VolumePool(context, new VolumeMonitorClient(client, context, serverAddress), client.Time);
    }

    /// <summary>Creates a thin-provisioned volume. It uses no space until data is written.</summary>
    /// <param name="name">The name, which may contain letters, digits, '-', '_' and '.'.</param>
    /// <param name="size">The size in bytes, rounded up to a multiple of 4 KiB.</param>
    /// <param name="objectSize">The object size in bytes, a power of two from 64 KiB to 32 MiB. 0 selects 4 MiB.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be created.</param>
    /// <exception cref="VolumeExistsException">A volume with this name already exists.</exception>
    /// <exception cref="VolumeException">The name, size or object size is invalid.</exception>
    public async Task<VolumeInfo> CreateAsync(string name, long size, int objectSize = 0, CancellationToken cancellationToken = default)
    {
        VolumeNames.Validate(name);
        objectSize = objectSize == 0 ? DefaultObjectBytes : objectSize;
        if (objectSize is < MinObjectBytes or > MaxObjectBytes || !int.IsPow2(objectSize))
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument, $"invalid object size {objectSize}: it must be a power of two between 64 KiB and 32 MiB");
        }

        VolumeRecord record = new()
        {
            Id = VolumeNames.NewId(),
            Name = name,
            Size = (ulong)ValidateAndAlignSize(size),
            ObjectSize = (uint)objectSize,
            CreatedUnixMs = Time.GetUtcNow().ToUnixTimeMilliseconds(),
        };
        await Directory.AddAsync(record, cancellationToken).NoContext();
        return StoredVolume.ToInfo(record, Name);
    }

    /// <summary>Lists all volumes, in no particular order.</summary>
    public async IAsyncEnumerable<VolumeInfo> ListAsync(
        [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await foreach (StoredVolume volume in Directory.ListAsync(cancellationToken).NoContext())
        {
            yield return volume.ToInfo(Name);
        }
    }

    /// <summary>Returns a volume's metadata.</summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<VolumeInfo> GetAsync(string name, CancellationToken cancellationToken = default) =>
        (await Directory.GetAsync(name, cancellationToken).NoContext()).ToInfo(Name);

    /// <inheritdoc cref="GetAsync"/>
    internal async Task<VolumeInfo> GetByIdAsync(string id, CancellationToken cancellationToken) =>
        (await Directory.ReadAsync([id], cancellationToken).NoContext()).GetValueOrDefault(id)?.ToInfo(Name)
        ?? throw new VolumeNotFoundException($"volume {id} no longer exists in pool '{Name}'");

    /// <summary>
    /// Describes the owner of a volume's exclusive lock, such as "client.host1 on host1". Returns an empty string if no other process owns
    /// it.
    /// </summary>
    public string GetLockOwner(VolumeInfo volume) => Cluster.GetLockProvider(volume.Id).OtherOwner ?? "";

    /// <summary>Opens a volume. The exclusive lock is acquired, if necessary from another process, only on the first write.</summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public Task<Volume> OpenAsync(string name, bool readOnly = false, CancellationToken cancellationToken = default) =>
        OpenAsync(name, readOnly, isShared: false, cancellationToken);

    /// <summary>
    /// Opens a volume for writing concurrently with other processes that open it this way, as a cluster file system does. They see each
    /// other's writes immediately and must coordinate their writes themselves. The first write takes over the lock from an exclusive owner,
    /// and an exclusive writer takes it over from all shared writers.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public Task<Volume> OpenSharedAsync(string name, CancellationToken cancellationToken = default) =>
        OpenAsync(name, readOnly: false, isShared: true, cancellationToken);

    internal async Task<Volume> OpenAsync(string name, bool readOnly, bool isShared, CancellationToken cancellationToken)
    {
        StoredVolume stored = await Directory.GetAsync(name, cancellationToken).NoContext();
        stored.EnsureUsable();
        string id = stored.Record.Id;
        ParentLayer? parent = await Clones.OpenParentAsync(
            stored.Record, stored.Record.Parent?.Size ?? 0, cancellationToken).NoContext();
        if (parent is not null && isShared)
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"cannot share volume '{name}' because it is a cloned volume; flatten it first with 'cairn volume flatten {Name}/{name}'");
        }

        Volume? volume = null;
        volume = new Volume(
            stored.ToInfo(Name),
            VolumeNames.GetDataContext(Directory.Pool, id),
            new ValidatingLockProvider(
                Cluster.GetLockProvider(id, isShared), () => GetReopenReasonAsync(stored.Record, parent), () => volume!.MarkLockLost()),
            Time,
            readOnly,
            _openVolumes.Remove,
            isShared)
        {
            Parent = parent,
            OpenParentAt = stored.Record.Parent is null ? null : (snapshot, ct) => Clones.OpenParentAtSnapshotAsync(id, snapshot, ct),
            Flattener = parent is null ? null : new Flattener(Time, ct => Clones.DetachParentAsync(volume!, ct)),
        };
        _openVolumes.Add(volume);
        return volume;
    }

    /// <summary>Renames a volume. Processes that have it open are not interrupted.</summary>
    /// <exception cref="VolumeExistsException">A volume with the new name already exists.</exception>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public Task RenameAsync(string name, string newName, CancellationToken cancellationToken = default)
    {
        VolumeNames.Validate(newName);
        return Directory.RenameAsync(name, newName, cancellationToken);
    }

    /// <summary>Sets a volume's I/O rate limits. The process that serves the volume applies them within a second or two.</summary>
    public async Task<VolumeInfo> SetLimitsAsync(string name, VolumeLimits limits, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(limits.OperationsPerSecond);
        ArgumentOutOfRangeException.ThrowIfNegative(limits.BytesPerSecond);
        VolumeRecord changed = await Directory.UpdateAsync(
            name,
            record =>
            {
                record.OperationsPerSecond = (ulong)limits.OperationsPerSecond;
                record.BytesPerSecond = (ulong)limits.BytesPerSecond;
            },
            cancellationToken).NoContext();
        return StoredVolume.ToInfo(changed, Name);
    }

    /// <summary>Resizes a volume. Processes that have it open can use the added space immediately.</summary>
    /// <param name="name">The volume's name.</param>
    /// <param name="size">The new size in bytes, rounded up to a multiple of 4 KiB.</param>
    /// <param name="allowShrink">
    /// Whether the volume may shrink, which discards the data beyond the new end. The volume must not be in use in that case.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait. A volume that was being shrunk may already be smaller.</param>
    /// <exception cref="VolumeException">The volume would shrink, and shrinking was not allowed.</exception>
    public async Task<VolumeInfo> ResizeAsync(
        string name, long size, bool allowShrink = false, CancellationToken cancellationToken = default)
    {
        size = ValidateAndAlignSize(size);
        VolumeRecord current = (await Directory.GetAsync(name, cancellationToken).NoContext()).Record;
        if (size < (long)current.Size && !allowShrink)
        {
            throw new VolumeException(
                ErrorCode.ConfirmationRequired,
                $"cannot shrink volume '{name}' from {current.Size} bytes: data beyond byte {size} would be lost; "
                + "use --allow-shrink to proceed");
        }

        if (size < (long)current.Size || current.PreviousSize > 0)
        {
            await ShrinkAsync(name, Math.Min(size, (long)current.Size), cancellationToken).NoContext();
        }

        VolumeRecord changed = await UpdateSizeAsync(
            name, record => record.Size = Math.Max(record.Size, (ulong)size), cancellationToken).NoContext();
        return StoredVolume.ToInfo(changed, Name);
    }

    /// <summary>
    /// Moves a volume to the trash. This is fast regardless of its size. The cluster removes the data automatically when the retention
    /// period expires.
    /// </summary>
    /// <param name="name">The volume's name.</param>
    /// <param name="retention">
    /// How long the volume can be restored, by the cluster's clock. Zero removes it permanently, and null selects
    /// <see cref="VolumeTrash.DefaultRetention"/>.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be removed.</param>
    /// <exception cref="VolumeException">Another client is writing to the volume.</exception>
    public Task RemoveAsync(string name, TimeSpan? retention = null, CancellationToken cancellationToken = default) =>
        Trash.AddAsync(name, retention, cancellationToken);

    /// <summary>
    /// Breaks a volume's exclusive lock, so that no further write from its owner is applied and the next writer can acquire it. If the
    /// volume is not locked, clients that previously had it may resume writing, even though they may be unaware of what others have written
    /// since.
    /// </summary>
    public async Task ReleaseAsync(string name, CancellationToken cancellationToken = default) =>
        await Cluster.BreakLockAsync(
            (await Directory.GetAsync(name, cancellationToken).NoContext()).Record.Id, cancellationToken).NoContext();

    /// <summary>Refreshes the open volumes immediately. Otherwise they pick up changes within a second.</summary>
    internal Task RefreshOpenVolumesAsync() => _openVolumes.RefreshAsync(CancellationToken.None);

    /// <summary>Updates a volume's size in its record. Existing snapshots keep their sizes.</summary>
    internal async Task<VolumeRecord> UpdateSizeAsync(string name, Action<VolumeRecord> change, CancellationToken cancellationToken)
    {
        await Directory.Pool.RefreshMapAsync(cancellationToken).NoContext();
        return await Directory.UpdateAsync(
            name,
            record => SizeHistory.Update(record, GetSnapshotIds(record.Id), r =>
            {
                change(r);
                if (r.Parent is { } parent)
                {
                    parent.Size = Math.Min(parent.Size, r.Size); // Parent data that is cut off does not reappear when the volume grows.
                }
            }),
            cancellationToken).NoContext();
    }

    internal PoolContext GetDataContext(StoredVolume volume) => VolumeNames.GetDataContext(Directory.Pool, volume.Record.Id);

    /// <summary>Returns the IDs of a volume's snapshots in ascending order, according to this client's map.</summary>
    internal ulong[] GetSnapshotIds(string id) =>
        [.. VolumeNames.GetDataContext(Directory.Pool, id).GetSnapshots().Select(static s => (ulong)s.Id)];

    internal VolumePool OpenPoolById(long pool) => pool != Id && Directory.Pool.OpenPool(pool) is var other
        ? new VolumePool(other, Cluster.WithPool(other), Time)
        : this;

    /// <summary>
    /// Shrinks a volume and removes the data beyond the new end, which would otherwise reappear when the volume grows again.
    /// </summary>
    private async Task ShrinkAsync(string name, long size, CancellationToken cancellationToken)
    {
        StoredVolume stored = await Directory.GetAsync(name, cancellationToken).NoContext();
        stored.EnsureUsable();
        RequireNotInUse(name, stored.Record.Id, "shrunk");
        await using Volume volume = new(
            stored.ToInfo(Name), GetDataContext(stored), Cluster.GetLockProvider(stored.Record.Id), Time, isReadOnly: false,
            static _ => { });
        await volume.AcquireLockAsync(_ => DescribeLockConflict(name, stored.Record.Id, "shrunk")).NoContext();
        VolumeRecord shrunk = await UpdateSizeAsync(
            name,
            record =>
            {
                record.PreviousSize = Math.Max(record.PreviousSize, record.Size);
                record.Size = (ulong)size;
            },
            cancellationToken).NoContext();
        volume.Update(StoredVolume.ToInfo(shrunk, Name));
        // No parent data is visible in that range any more.
        await volume.TrimBeyondEndAsync((long)shrunk.PreviousSize).NoContext();
        await UpdateSizeAsync(name, static record => record.PreviousSize = 0, cancellationToken).NoContext();
    }

    /// <param name="parent">The parent as it was opened with that record.</param>
    /// <returns>The reason why a process that opened the volume with this record must not start writing to it, or null if it may.</returns>
    private async Task<string?> GetReopenReasonAsync(VolumeRecord opened, ParentLayer? parent)
    {
        VolumeRecord? current = (await Directory.FindAsync(opened.Id, CancellationToken.None).NoContext())?.Record;
        if (current is not null && GetActiveParent(current) is null && current.RestoreCount == opened.RestoreCount)
        {
            parent?.Detach(); // It was flattened, for example by the previous host of a virtual machine that migrated during the flatten.
        }

        return current is null ? null // It was removed, and the map determines what is still allowed.
            : current.RestoringSnapshot > 0 || current.RestoreCount != opened.RestoreCount
                ? $"volume '{current.Name}' was restored to a snapshot after this process opened it; reopen the volume"
            : GetActiveParent(current) is { } activeParent && !activeParent.Equals(GetActiveParent(opened))
                ? $"the parent overlap of volume '{current.Name}' was reduced after this process opened it; reopen the volume"
            : null;

        static VolumeParent? GetActiveParent(VolumeRecord record) => record.Parent is { Size: > 0 } parent ? parent : null;
    }

    internal void RequireNotInUse(string name, string id, string action)
    {
        if (DescribeLockConflict(name, id, action) is { } reason)
        {
            throw new VolumeException(ErrorCode.VolumeInUse, reason);
        }
    }

    /// <returns>The error message, or null if no other process is writing to the volume.</returns>
    internal string? DescribeLockConflict(string name, string id, string action) => Cluster.GetLockProvider(id).OtherOwner is { } other
        ? $"volume '{name}' cannot be {action} because it is in use by {other}; run 'cairn volume break-lock' to break the lock"
        : null;

    private static long ValidateAndAlignSize(long size) => size is > 0 and <= MaxSize
        ? (size + BlockBytes - 1) & -BlockBytes
        : throw new VolumeException(ErrorCode.InvalidArgument, $"invalid volume size {size}: it must be between 1 byte and 1 EiB");
}
