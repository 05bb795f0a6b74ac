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
    /// <summary>Disks are read and written in blocks of this size: a volume has a whole number of them.</summary>
    public const int BlockBytes = 4096;

    /// <summary>A volume has at most 1 EiB.</summary>
    private const long SizeMax = 1L << 60;

    /// <summary>Ceph uses the same size. It keeps the objects of a large volume few, and each is still copied quickly.</summary>
    private const int ObjectBytesUsual = 4 << 20;

    private const int ObjectBytesMin = 64 << 10;
    private const int ObjectBytesMax = 32 << 20;

    private readonly OpenVolumes _open;

    internal VolumePool(PoolContext pool, IVolumeCluster cluster, TimeProvider time)
    {
        Directory = new VolumeDirectory(pool);
        _open = new OpenVolumes(Directory, time);
        Cluster = cluster;
        Time = time;
        SnapshotRecords = new SnapshotDirectory(Directory);
        Snapshots = new VolumeSnapshots(this);
        Clones = new VolumeClones(this);
        Trash = new VolumeTrash(this);
    }

    /// <summary>The pool's name.</summary>
    public string Name => Directory.Pool.PoolName;

    /// <summary>Manages the snapshots of the volumes.</summary>
    public VolumeSnapshots Snapshots { get; }

    /// <summary>Manages volumes that begin as a snapshot of another.</summary>
    public VolumeClones Clones { get; }

    /// <summary>Holds the volumes that were removed.</summary>
    public VolumeTrash Trash { get; }

    internal long Id => Directory.Pool.PoolId;

    internal VolumeDirectory Directory { get; }

    internal SnapshotDirectory SnapshotRecords { get; }

    internal IVolumeCluster Cluster { get; }

    internal TimeProvider Time { get; }

    /// <summary>Opens a pool for its volumes.</summary>
    /// <exception cref="PoolNotFoundException">There is none.</exception>
    public static Task<VolumePool> OpenAsync(CairnClient client, string pool, CancellationToken cancellationToken = default) =>
        OpenAsync(client, pool, place: "", cancellationToken);

    /// <param name="place">Where clients of this process look for their volumes when they have lost them; empty: nowhere.</param>
    /// <inheritdoc cref="OpenAsync(CairnClient, string, CancellationToken)"/>
    internal static async Task<VolumePool> OpenAsync(CairnClient client, string pool, string place, CancellationToken cancellationToken)
    {
        PoolContext context = await client.OpenPoolAsync(pool, cancellationToken).ConfigureAwait(false);
        return new VolumePool(context, new VolumeCluster(client, context, place), client.Time);
    }

    /// <summary>Makes a volume. It takes no space until something is written.</summary>
    /// <param name="name">Letters, digits, '-', '_' and '.'.</param>
    /// <param name="size">In bytes, rounded up to whole blocks of 4 KiB.</param>
    /// <param name="objectSize">The size of its objects in bytes, a power of two from 64 KiB to 32 MiB. 0 selects 4 MiB.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be created.</param>
    /// <exception cref="VolumeExistsException">There is one of this name.</exception>
    /// <exception cref="VolumeException">The name or a size is not possible.</exception>
    public async Task<VolumeInfo> CreateAsync(string name, long size, int objectSize = 0, CancellationToken cancellationToken = default)
    {
        VolumeNames.Check(name);
        objectSize = objectSize == 0 ? ObjectBytesUsual : objectSize;
        if (objectSize is < ObjectBytesMin or > ObjectBytesMax || !int.IsPow2(objectSize))
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument, $"a volume's objects have 64 KiB to 32 MiB, a power of two, not {objectSize} bytes");
        }

        VolumeRecord record = new()
        {
            Id = VolumeNames.NewId(),
            Name = name,
            Size = (ulong)RoundSize(size),
            ObjectSize = (uint)objectSize,
            CreatedUnixMs = Time.GetUtcNow().ToUnixTimeMilliseconds(),
        };
        await Directory.AddAsync(record, cancellationToken).ConfigureAwait(false);
        return StoredVolume.ToInfo(record, Name);
    }

    /// <summary>Lists all volumes, in no particular order.</summary>
    public async IAsyncEnumerable<VolumeInfo> ListAsync(
        [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        await foreach (StoredVolume volume in Directory.ListAsync(cancellationToken).ConfigureAwait(false))
        {
            yield return volume.ToInfo(Name);
        }
    }

    /// <summary>Describes a volume.</summary>
    /// <exception cref="VolumeNotFoundException">There is none of this name.</exception>
    public async Task<VolumeInfo> GetAsync(string name, CancellationToken cancellationToken = default) =>
        (await Directory.GetAsync(name, cancellationToken).ConfigureAwait(false)).ToInfo(Name);

    /// <inheritdoc cref="GetAsync"/>
    internal async Task<VolumeInfo> GetByIdAsync(string id, CancellationToken cancellationToken) =>
        (await Directory.ReadAsync([id], cancellationToken).ConfigureAwait(false)).GetValueOrDefault(id)?.ToInfo(Name)
        ?? throw new VolumeNotFoundException($"volume {id} is no more in pool '{Name}'");

    /// <summary>Names the process that writes a volume now, such as "client.host1 on host1". The text is empty if nobody does.</summary>
    public string WriterOf(VolumeInfo volume) => Cluster.WritersOf(volume.Id).OtherWriter ?? "";

    /// <summary>Opens a volume. Only the first write takes it from another writer.</summary>
    /// <exception cref="VolumeNotFoundException">There is none of this name.</exception>
    public Task<Volume> OpenAsync(string name, bool readOnly = false, CancellationToken cancellationToken = default) =>
        OpenAsync(name, readOnly, isShared: false, cancellationToken);

    /// <summary>
    /// Opens a volume to write it together with other processes that open it this way, as a cluster file system does. They see each other's
    /// writes at once, and must agree among themselves who writes what. The first write takes the volume from a writer that does not share
    /// it. A writer that does not share it takes it from all of them.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">There is none of this name.</exception>
    public Task<Volume> OpenSharedAsync(string name, CancellationToken cancellationToken = default) =>
        OpenAsync(name, readOnly: false, isShared: true, cancellationToken);

    internal async Task<Volume> OpenAsync(string name, bool readOnly, bool isShared, CancellationToken cancellationToken)
    {
        StoredVolume stored = await Directory.GetAsync(name, cancellationToken).ConfigureAwait(false);
        stored.RequireUnderstood();
        string id = stored.Record.Id;
        ParentLayer? parent = await Clones.OpenParentAsync(
            stored.Record, stored.Record.Parent?.Size ?? 0, cancellationToken).ConfigureAwait(false);
        if (parent is not null && isShared)
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"volume '{name}' is a clone, and can be shared once it is independent: 'cairn volume flatten {Name}/{name}' makes it so");
        }

        Volume? volume = null;
        volume = new Volume(
            stored.ToInfo(Name),
            VolumeNames.DataOf(Directory.Pool, id),
            new CheckedWriters(
                Cluster.WritersOf(id, isShared), () => FindObjectionAsync(stored.Record, parent), () => volume!.Lose()),
            Time,
            readOnly,
            _open.Remove,
            isShared)
        {
            Parent = parent,
            ParentAt = stored.Record.Parent is null ? null : (snapshot, ct) => Clones.OpenParentAtAsync(id, snapshot, ct),
            Independence = parent is null ? null : new Independence(Time, ct => Clones.LeaveParentAsync(volume!, ct)),
        };
        _open.Add(volume);
        return volume;
    }

    /// <summary>Gives a volume another name. Processes that have it open are not disturbed.</summary>
    /// <exception cref="VolumeExistsException">The new name is another's.</exception>
    /// <exception cref="VolumeNotFoundException">No volume has the old name.</exception>
    public Task RenameAsync(string name, string newName, CancellationToken cancellationToken = default)
    {
        VolumeNames.Check(newName);
        return Directory.RenameAsync(name, newName, cancellationToken);
    }

    /// <summary>Sets how much of the cluster a volume may take. The process that serves it obeys within a second or two.</summary>
    public async Task<VolumeInfo> SetLimitsAsync(string name, VolumeLimits limits, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(limits.OperationsPerSecond);
        ArgumentOutOfRangeException.ThrowIfNegative(limits.BytesPerSecond);
        VolumeRecord changed = await Directory.ChangeAsync(
            name,
            record =>
            {
                record.OperationsPerSecond = (ulong)limits.OperationsPerSecond;
                record.BytesPerSecond = (ulong)limits.BytesPerSecond;
            },
            cancellationToken).ConfigureAwait(false);
        return StoredVolume.ToInfo(changed, Name);
    }

    /// <summary>Changes a volume's size. Processes that have it open may use the added space at once.</summary>
    /// <param name="name">Its name.</param>
    /// <param name="size">In bytes, rounded up to whole blocks of 4 KiB.</param>
    /// <param name="allowShrink">
    /// Whether the volume may shrink, which loses the data beyond the new end. It must not be in use then.
    /// </param>
    /// <param name="cancellationToken">Ends the wait; a volume that was to shrink may be smaller already.</param>
    /// <exception cref="VolumeException">The volume would shrink, and that was not allowed.</exception>
    public async Task<VolumeInfo> ResizeAsync(
        string name, long size, bool allowShrink = false, CancellationToken cancellationToken = default)
    {
        size = RoundSize(size);
        VolumeRecord now = (await Directory.GetAsync(name, cancellationToken).ConfigureAwait(false)).Record;
        if (size < (long)now.Size && !allowShrink)
        {
            throw new VolumeException(
                ErrorCode.ConfirmationRequired,
                $"volume '{name}' has {now.Size} bytes: what lies behind the first {size} would be lost. "
                + "If that is meant, allow it to shrink (--allow-shrink)");
        }

        if (size < (long)now.Size || now.SizeBefore > 0)
        {
            await CutAsync(name, Math.Min(size, (long)now.Size), cancellationToken).ConfigureAwait(false);
        }

        VolumeRecord changed = await ChangeSizeAsync(
            name, record => record.Size = Math.Max(record.Size, (ulong)size), cancellationToken).ConfigureAwait(false);
        return StoredVolume.ToInfo(changed, Name);
    }

    /// <summary>
    /// Puts a volume into the trash. That is quick, whatever its size. The cluster removes the data by itself when the time is over.
    /// </summary>
    /// <param name="name">Its name.</param>
    /// <param name="keep">
    /// Says how long it can be restored, by the cluster's own time. Zero removes it for good. Null means
    /// <see cref="VolumeTrash.TrashTime"/>.
    /// </param>
    /// <param name="cancellationToken">Ends the wait; it may be removed all the same.</param>
    /// <exception cref="VolumeException">Somebody writes it.</exception>
    public Task RemoveAsync(string name, TimeSpan? keep = null, CancellationToken cancellationToken = default) =>
        Trash.AddAsync(name, keep, cancellationToken);

    /// <summary>
    /// Takes a volume from the process that writes it, so that none of its further writes is applied. The next writer gets the volume. If
    /// nobody writes it, clients that once had it may write on, even if nobody can tell whether they know what others have written since.
    /// </summary>
    public async Task ReleaseAsync(string name, CancellationToken cancellationToken = default) =>
        await Cluster.FenceOffAsync(
            (await Directory.GetAsync(name, cancellationToken).ConfigureAwait(false)).Record.Id, cancellationToken).ConfigureAwait(false);

    /// <summary>Tells the open volumes at once what has just changed. Otherwise they learn it within a second.</summary>
    internal Task UpdateAsync() => _open.UpdateAsync(CancellationToken.None);

    /// <summary>Changes a volume's size in its record: snapshots keep the one that they have.</summary>
    internal async Task<VolumeRecord> ChangeSizeAsync(string name, Action<VolumeRecord> change, CancellationToken cancellationToken)
    {
        await Directory.Pool.RefreshAsync(cancellationToken).ConfigureAwait(false);
        return await Directory.ChangeAsync(
            name,
            record => SizeHistory.Change(record, SnapshotsOf(record.Id), r =>
            {
                change(r);
                if (r.Parent is { } parent)
                {
                    parent.Size = Math.Min(parent.Size, r.Size); // What is cut off does not come back when it grows.
                }
            }),
            cancellationToken).ConfigureAwait(false);
    }

    internal PoolContext DataOf(StoredVolume volume) => VolumeNames.DataOf(Directory.Pool, volume.Record.Id);

    /// <summary>Returns the numbers of a volume's snapshots in ascending order, as far as this client has heard.</summary>
    internal ulong[] SnapshotsOf(string id) => [.. VolumeNames.DataOf(Directory.Pool, id).GetSnapshots().Select(static s => (ulong)s.Id)];

    internal VolumePool InPool(long pool) => pool != Id && Directory.Pool.InPool(pool) is var other
        ? new VolumePool(other, Cluster.InPool(other), Time)
        : this;

    /// <summary>
    /// Makes a volume end earlier, and removes the data behind the new end. Otherwise that data would show when it grows again.
    /// </summary>
    private async Task CutAsync(string name, long size, CancellationToken cancellationToken)
    {
        StoredVolume stored = await Directory.GetAsync(name, cancellationToken).ConfigureAwait(false);
        stored.RequireUnderstood();
        RequireUnused(name, stored.Record.Id, "made smaller");
        await using Volume volume = new(
            stored.ToInfo(Name), DataOf(stored), Cluster.WritersOf(stored.Record.Id), Time, isReadOnly: false, static _ => { });
        await volume.TakeAsync(_ => FindUse(name, stored.Record.Id, "made smaller")).ConfigureAwait(false);
        VolumeRecord cut = await ChangeSizeAsync(
            name,
            record =>
            {
                record.SizeBefore = Math.Max(record.SizeBefore, record.Size);
                record.Size = (ulong)size;
            },
            cancellationToken).ConfigureAwait(false);
        volume.Update(StoredVolume.ToInfo(cut, Name));
        await volume.ClearBehindAsync((long)cut.SizeBefore).ConfigureAwait(false); // Of a parent nothing shows there any more.
        await ChangeSizeAsync(name, static record => record.SizeBefore = 0, cancellationToken).ConfigureAwait(false);
    }

    /// <param name="parent">The parent as it was opened with that record.</param>
    /// <returns>The reason why a process that opened the volume by this record must not begin to write it, or null if it may.</returns>
    private async Task<string?> FindObjectionAsync(VolumeRecord opened, ParentLayer? parent)
    {
        VolumeRecord? now = (await Directory.FindAsync(opened.Id, CancellationToken.None).ConfigureAwait(false))?.Record;
        if (now is not null && ShownParent(now) is null && now.Restores == opened.Restores)
        {
            parent?.Leave(); // It became independent, as when a machine moves to another host while it is copied.
        }

        return now is null ? null // It was removed: what may be done then the map says.
            : now.Restoring > 0 || now.Restores != opened.Restores
                ? $"volume '{now.Name}' was restored to a snapshot since it was opened here: open it anew"
            : ShownParent(now) is { } shown && !shown.Equals(ShownParent(opened))
                ? $"volume '{now.Name}' shows less of its parent than when it was opened here: open it anew"
            : null;

        static VolumeParent? ShownParent(VolumeRecord record) => record.Parent is { Size: > 0 } parent ? parent : null;
    }

    internal void RequireUnused(string name, string id, string what)
    {
        if (FindUse(name, id, what) is { } why)
        {
            throw new VolumeException(ErrorCode.VolumeInUse, why);
        }
    }

    /// <returns>Null if nobody else writes the volume.</returns>
    internal string? FindUse(string name, string id, string what) => Cluster.WritersOf(id).OtherWriter is { } other
        ? $"volume '{name}' is in use by {other}, and can't be {what}: 'cairn volume release' takes it from there"
        : null;

    private static long RoundSize(long size) => size is > 0 and <= SizeMax
        ? (size + BlockBytes - 1) & -BlockBytes
        : throw new VolumeException(ErrorCode.InvalidArgument, $"a volume has 1 byte to 1 EiB, not {size} bytes");
}
