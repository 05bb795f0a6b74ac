using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes;

/// <summary>Manages the volumes of a pool. It is thread-safe, and one instance is enough for a process.</summary>
/// <remarks>
/// The monitors check and apply each change in one step. A method that would destroy data fails while the volume is
/// open, unless <c>force</c> is set. After a forced change, all further operations on previously opened handles fail.
/// A change that takes long is listed by <c>cairn operation ls</c> while it runs. If it is canceled there, it throws a
/// <see cref="VolumeException"/> with the code OPERATION_CANCELED.
/// </remarks>
public sealed class VolumePool
{
    /// <summary>The block size for disk I/O. A volume's size is a multiple of it.</summary>
    public const int BlockBytes = VolumeNames.BlockBytes;

    private VolumePool(CairnClient client, PoolContext pool)
    {
        Catalog = CatalogClient.For(client);
        Context = pool;
        Snapshots = new VolumeSnapshots(this);
        Clones = new VolumeClones(this);
        Trash = new VolumeTrash(this);
        Provisioning = new VolumeProvisioning(this);
        Transfer = new VolumeTransfer(this);
        Mirrors = new VolumeMirrors(this);
        Space = new VolumeSpace(this);
        Operations = new VolumeOperations(this);
    }

    /// <summary>The pool name.</summary>
    public string Name => Context.PoolName;

    /// <summary>Manages the snapshots of the volumes.</summary>
    public VolumeSnapshots Snapshots { get; }

    /// <summary>Manages cloned volumes.</summary>
    public VolumeClones Clones { get; }

    /// <summary>Manages removed volumes.</summary>
    public VolumeTrash Trash { get; }

    /// <summary>Manages volumes for a container orchestrator, and publishes them to its hosts.</summary>
    public VolumeProvisioning Provisioning { get; }

    /// <summary>Exports and imports volumes.</summary>
    public VolumeTransfer Transfer { get; }

    /// <summary>Mirrors volumes to another cluster.</summary>
    public VolumeMirrors Mirrors { get; }

    /// <summary>Reports the space that volumes and snapshots use.</summary>
    public VolumeSpace Space { get; }

    internal CatalogClient Catalog { get; }

    internal PoolContext Context { get; }

    internal VolumeOperations Operations { get; }

    /// <summary>Opens a pool for volume operations.</summary>
    /// <exception cref="PoolNotFoundException">The pool does not exist.</exception>
    public static async Task<VolumePool> OpenAsync(
        CairnClient client,
        string pool,
        CancellationToken cancellationToken = default
    )
    {
        PoolContext context = await client.OpenPoolAsync(pool, cancellationToken).NoContext();
        return new VolumePool(client, context);
    }

    /// <summary>
    /// Finds a volume by a pool and an ID that it has, or had before it was moved. That pool need not exist any longer.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    /// <exception cref="PoolNotFoundException">Neither the volume nor the pool exists.</exception>
    public static Task<(VolumePool Pool, VolumeInfo Volume)> FindAsync(
        CairnClient client,
        long pool,
        string id,
        CancellationToken cancellationToken = default
    ) => FindAsync(client, new VolumeTarget { Pool = pool, Id = id }, formerPath: "", cancellationToken);

    /// <summary>Creates a thin-provisioned volume. It uses no space until data is written.</summary>
    /// <param name="name">The name, which may contain letters, digits, '-', '_' and '.'.</param>
    /// <param name="size">The size in bytes, up to 1 EiB. It is rounded up to a multiple of 4 KiB.</param>
    /// <param name="objectSize">
    /// The object size in bytes, a power of two from 64 KiB to 32 MiB. 0 selects 4 MiB.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be created.</param>
    /// <exception cref="VolumeExistsException">A volume with this name already exists.</exception>
    /// <exception cref="VolumeException">The name, size or object size is invalid.</exception>
    public Task<VolumeInfo> CreateAsync(
        string name,
        long size,
        int objectSize = 0,
        CancellationToken cancellationToken = default
    )
    {
        VolumeCreate create = new() { Size = (ulong)size, ObjectSize = (uint)objectSize };
        return ChangeAsync(name, new VolumeCommand { Create = create }, cancellationToken);
    }

    /// <summary>Lists the volumes that the client may read, in no particular order.</summary>
    public async IAsyncEnumerable<VolumeInfo> ListAsync(
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        await foreach (VolumeDescription volume in ListAsync(new VolumeList(), cancellationToken).NoContext())
        {
            yield return VolumeInfo.From(Context, volume);
        }
    }

    /// <summary>Returns a volume's metadata, including the processes that have it open.</summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public Task<VolumeInfo> GetAsync(VolumeReference volume, CancellationToken cancellationToken = default) =>
        ChangeAsync(volume, new() { Describe = new VolumeDescribe() }, cancellationToken);

    /// <summary>
    /// Returns the processes that own a volume's exclusive lock, according to the client's map. They may have died.
    /// </summary>
    public IReadOnlyList<NamespaceLockOwner> GetLockOwners(VolumeInfo volume) =>
        ObjectNames.GetContext(Context, volume.Id).GetLock().Owners;

    /// <summary>
    /// Opens a volume. The exclusive lock is acquired, if necessary from another process, only on the first write.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    /// <exception cref="VolumeException">An import or a restore of the volume is unfinished.</exception>
    public Task<Volume> OpenAsync(
        VolumeReference volume,
        bool readOnly = false,
        CancellationToken cancellationToken = default
    )
    {
        VolumeMode mode = readOnly ? VolumeMode.Read : VolumeMode.Write;
        return OpenAsync(volume, snapshot: "", mode, new VolumeOpen(), cancellationToken);
    }

    /// <summary>
    /// Opens a volume for writing concurrently with other processes that open it this way, as a cluster file system
    /// does. They see each other's writes immediately and must coordinate their writes themselves. The first write
    /// takes over the lock from an exclusive owner, and an exclusive writer takes it over from all shared writers. A
    /// clone must be flattened first.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public Task<Volume> OpenSharedAsync(VolumeReference volume, CancellationToken cancellationToken = default) =>
        OpenAsync(volume, snapshot: "", VolumeMode.Write | VolumeMode.Shared, new VolumeOpen(), cancellationToken);

    /// <summary>Renames a volume. Processes that have it open are not interrupted.</summary>
    /// <exception cref="VolumeExistsException">A volume with the new name already exists.</exception>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public Task<VolumeInfo> RenameAsync(
        VolumeReference volume,
        string newName,
        CancellationToken cancellationToken = default
    ) => ChangeAsync(volume, new() { Update = new VolumeUpdate { Name = newName } }, cancellationToken);

    /// <summary>
    /// Moves a volume to another pool, with its snapshots and settings, while it is in use. Open handles follow it.
    /// Their I/O pauses at the end, normally for about a second, and is slowed down before that if they write faster
    /// than the data can be copied.
    /// </summary>
    /// <remarks>
    /// The volume and its snapshots get new IDs, and a clone is flattened. The move waits while a snapshot is open. It
    /// requires the profile volumes-admin for both pools.
    /// </remarks>
    /// <param name="into">The destination, opened by the same client.</param>
    /// <param name="cancellationToken">Stops the work in this process. The cluster continues the move.</param>
    /// <exception cref="VolumeException">
    /// The volume has clones or is published, or a client would lose access to it.
    /// </exception>
    public async Task<VolumeInfo> MoveAsync(
        VolumeReference volume,
        VolumePool into,
        VolumeMoveOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        options ??= new VolumeMoveOptions();
        BegunOperation move = await VolumeMover.BeginAsync(this, volume, into, options, cancellationToken).NoContext();
        VolumeReply reply = await move.RunAsync(options.Progress, cancellationToken).NoContext();
        return into.ToInfo(reply);
    }

    /// <summary>
    /// Changes a volume's limits, lock mode or labels. The process that serves the volume applies them within seconds.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public Task<VolumeInfo> UpdateAsync(
        VolumeReference volume,
        VolumeSettings settings,
        CancellationToken cancellationToken = default
    ) => ChangeAsync(volume, new() { Update = settings.ToWire() }, cancellationToken);

    /// <summary>
    /// Resizes a volume. This client's open handles can use the added space immediately. Other clients see it within a
    /// few seconds, or after <see cref="Volume.RefreshAsync"/>.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="size">The new size in bytes, rounded up to a multiple of 4 KiB.</param>
    /// <param name="allowShrink">Whether the volume may shrink, which discards the data beyond the new end.</param>
    /// <param name="force">Whether to shrink it even if it is open.</param>
    /// <param name="cancellationToken">Stops a shrink in this process. The cluster continues it.</param>
    /// <exception cref="VolumeException">The volume would shrink, and that was not allowed or it is open.</exception>
    public async Task<VolumeInfo> ResizeAsync(
        VolumeReference volume,
        long size,
        bool allowShrink = false,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        VolumeInfo current = await GetAsync(volume, cancellationToken).NoContext();

        bool isShrink = WouldShrink(current, size);
        if (isShrink && !allowShrink)
        {
            // This call is meant to throw: the monitors refuse a smaller size, and their error is the one to report.
            return await RequestSizeAsync(current, size, cancellationToken).NoContext();
        }

        if (isShrink)
        {
            current = await ShrinkAsync(current, (ulong)size, force, cancellationToken).NoContext();

            // If another process has made the volume even smaller in the meantime, it is grown again below.
            bool hasReachedSize = current.Size >= size;
            if (hasReachedSize)
            {
                return current;
            }
        }
        else if (IsShrinkUnfinished(current))
        {
            // An interrupted shrink may have left data beyond the end, which would reappear if the volume grew.
            current = await FinishShrinkAsync(current, force, cancellationToken).NoContext();
        }

        // No shrink is pending at this point, so the request only grows the volume or leaves its size as it is.
        return await RequestSizeAsync(current, size, cancellationToken).NoContext();
    }

    /// <summary>
    /// Adds space to a volume, like <see cref="ResizeAsync"/>. The increments of concurrent calls add up.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="increment">The number of bytes to add, rounded up to a multiple of 4 KiB.</param>
    /// <param name="force">Whether to complete an interrupted shrink even if the volume is open.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still grow.</param>
    /// <exception cref="VolumeException">The volume would exceed the maximum size.</exception>
    public async Task<VolumeInfo> GrowAsync(
        VolumeReference volume,
        long increment,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentOutOfRangeException.ThrowIfNegative(increment);
        VolumeInfo current = await GetAsync(volume, cancellationToken).NoContext();
        if (IsShrinkUnfinished(current))
        {
            await FinishShrinkAsync(current, force, cancellationToken).NoContext();
        }

        VolumeUpdate update = new() { SizeIncrement = (ulong)increment };
        return await GrowAsync(current, update, cancellationToken).NoContext();
    }

    /// <summary>
    /// Moves a volume to the trash. This is fast regardless of its size. The cluster removes the data automatically
    /// when the retention period expires.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="retention">
    /// How long the volume can be restored, by the cluster's clock. Zero removes it permanently, and null selects
    /// <see cref="VolumeTrash.DefaultRetention"/>.
    /// </param>
    /// <param name="force">Whether to remove it even if it is open.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be removed.</param>
    /// <exception cref="VolumeException">
    /// The volume or one of its snapshots is open, or clones depend on it.
    /// </exception>
    public Task RemoveAsync(
        VolumeReference volume,
        TimeSpan? retention = null,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        TimeSpan retentionPeriod = retention ?? VolumeTrash.DefaultRetention;
        ArgumentOutOfRangeException.ThrowIfLessThan(retentionPeriod, TimeSpan.Zero, nameof(retention));

        VolumeRemove remove = new() { RetentionMs = (ulong)retentionPeriod.TotalMilliseconds };
        VolumeCommand command = new() { Remove = remove, Force = force };
        if (force)
        {
            return SendFenceAsync(volume, command, cancellationToken);
        }

        return SendAsync(volume, command, cancellationToken);
    }

    /// <summary>
    /// Breaks a volume's exclusive lock, so that no further write from its owner is applied.
    /// </summary>
    /// <remarks>
    /// The task completes when every PG that responds within a few seconds rejects the former owner. Any other PG
    /// rejects it before it serves the next one.
    /// </remarks>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public Task BreakLockAsync(VolumeReference volume, CancellationToken cancellationToken = default) =>
        SendFenceAsync(volume, new() { BreakLock = new VolumeBreakLock() }, cancellationToken);

    /// <summary>
    /// Lets remote or named NBD clients use a volume again after they have lost its lock, or after its content or its
    /// name has been replaced. Stop them first, because one that is still running would continue with a stale cache.
    /// This also forgets revoked devices and the fenced devices of silent hosts, which prevent live migrations.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="confirm">Whether they have all been stopped. If not, the error's message names them.</param>
    /// <param name="cancellationToken">Cancels the wait. The clients may still be readmitted.</param>
    /// <returns>The number of readmitted clients.</returns>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    /// <exception cref="VolumeException">
    /// The confirmation is missing, or such a client is known to be connected, or has the lock on the volume that had
    /// this name before.
    /// </exception>
    public async Task<int> ReadmitAsync(
        VolumeReference volume,
        bool confirm,
        CancellationToken cancellationToken = default
    )
    {
        VolumeCommand command = new() { Readmit = new VolumeReadmit { Confirm = confirm } };
        VolumeReply reply = await SendAsync(volume, command, cancellationToken).NoContext();
        return (int)reply.Readmitted;
    }

    /// <summary>
    /// Invalidates every handle that one host has on a volume, and leaves those of other hosts alone.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="host">
    /// The host name, or an entity name such as "client.host1". The host can open the volume again.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait. The host may still be fenced.</param>
    /// <returns>
    /// The number of handles that were known to be open. Those of a suspended process are invalidated too.
    /// </returns>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<int> FenceAsync(
        VolumeReference volume,
        string host,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentException.ThrowIfNullOrEmpty(host);
        VolumeCommand fence = new() { BreakLock = new VolumeBreakLock { Host = host } };
        VolumeReply reply = await SendFenceAsync(volume, fence, cancellationToken).NoContext();
        return (int)reply.Evicted;
    }

    /// <exception cref="PoolNotFoundException">The pool does not exist.</exception>
    internal static VolumePool Open(CairnClient client, long pool) => new(client, client.OpenPool(pool));

    /// <param name="formerPath">See <see cref="VolumeDescribe.FormerPath"/>.</param>
    internal static async Task<(VolumePool Pool, VolumeInfo Volume)> FindAsync(
        CairnClient client,
        VolumeTarget target,
        string formerPath,
        CancellationToken cancellationToken
    )
    {
        VolumeCommand find = new()
        {
            Volumes = { target },
            Describe = new() { FollowMoves = true, FormerPath = formerPath },
        };
        VolumeReply reply = await CatalogClient.For(client).SendAsync(find, cancellationToken).NoContext();

        VolumeDescription found = GetDescription(reply);
        VolumePool pool = Open(client, found.Pool);
        return (pool, VolumeInfo.From(pool.Context, found));
    }

    /// <param name="snapshot">The snapshot's name or ID, or an empty string for the live volume.</param>
    internal Task<Volume> OpenAsync(
        VolumeReference volume,
        string snapshot,
        VolumeMode mode,
        VolumeOpen open,
        CancellationToken cancellationToken
    )
    {
        open.Writable = mode.HasFlag(VolumeMode.Write);
        open.Shared = mode.HasFlag(VolumeMode.Shared);
        VolumeCommand command = new()
        {
            Volumes = { GetTarget(volume) },
            Snapshot = snapshot,
            Open = open,
        };
        return OpenAsync(command, mode, cancellationToken);
    }

    /// <param name="command">A command that opens a handle.</param>
    internal async Task<Volume> OpenAsync(VolumeCommand command, VolumeMode mode, CancellationToken cancellationToken)
    {
        (OpenHandle handle, _) = await Catalog.OpenAsync(command, cancellationToken).NoContext();
        return await Volume.OpenAsync(Context, handle, mode).NoContext();
    }

    /// <summary>Begins a job with this volume as the first target of its command.</summary>
    internal Task<RunningJob> BeginJobAsync(
        VolumeReference volume,
        VolumeCommand command,
        CancellationToken cancellationToken
    )
    {
        command.Volumes.Insert(0, GetTarget(volume));
        return RunningJob.BeginAsync(this, command, cancellationToken);
    }

    /// <exception cref="PoolNotFoundException">The pool has been removed, and another may have its ID.</exception>
    internal VolumeTarget GetTarget(VolumeReference volume)
    {
        if (!Context.PoolExists)
        {
            throw new PoolNotFoundException($"pool '{Name}' no longer exists");
        }

        return volume.ToTarget(Context.PoolId);
    }

    /// <summary>Sends a command with this volume as its first target.</summary>
    internal async Task<VolumeReply> SendAsync(
        VolumeReference volume,
        VolumeCommand command,
        CancellationToken cancellationToken
    )
    {
        command.Volumes.Insert(0, GetTarget(volume));
        return await Catalog.SendAsync(command, cancellationToken).NoContext();
    }

    /// <summary>Sends a command, and returns the volume as it is afterward.</summary>
    internal async Task<VolumeInfo> ChangeAsync(
        VolumeReference volume,
        VolumeCommand command,
        CancellationToken cancellationToken
    )
    {
        VolumeReply reply = await SendAsync(volume, command, cancellationToken).NoContext();
        return ToInfo(reply);
    }

    internal VolumeInfo ToInfo(VolumeReply reply) => VolumeInfo.From(Context, GetDescription(reply));

    internal static VolumeDescription GetDescription(VolumeReply reply) =>
        reply.Volumes.FirstOrDefault()
        ?? throw new VolumeNotFoundException("the command succeeded, but the volume has since been removed");

    /// <summary>Whether the monitors know the pool's volumes. After their recovery, other calls wait until they do.</summary>
    internal async Task<bool> IsCatalogLoadedAsync(CancellationToken cancellationToken)
    {
        VolumeCommand list = new() { Volumes = { GetTarget(volume: default) }, List = new VolumeList() };
        CommandResult result = await Catalog.SubmitAsync(list, cancellationToken).NoContext();
        return result.Code != ErrorCode.VolumeCatalogLoading;
    }

    /// <summary>Lists the volumes that match a filter, and fetches them from the monitors page by page.</summary>
    internal async IAsyncEnumerable<VolumeDescription> ListAsync(
        VolumeList filter,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        string afterId = "";
        do
        {
            VolumeCommand list = new() { List = new VolumeList(filter) { AfterId = afterId } };
            VolumeReply page = await SendAsync(volume: default, list, cancellationToken).NoContext();
            foreach (VolumeDescription volume in page.Volumes)
            {
                yield return volume;
            }

            afterId = page.NextId;
        } while (afterId.Length > 0);
    }

    /// <summary>Waits until every PG that replies in time enforces the result of a command.</summary>
    internal async Task WaitForFenceAsync(VolumeReply reply, TimeSpan timeout, CancellationToken cancellationToken)
    {
        while (true)
        {
            try
            {
                // A query for no objects is a barrier that involves every PG.
                PoolContext objects = ObjectNames.GetContext(Context, reply.Id);
                await objects.FindObjectsAsync([], timeout, cancellationToken).NoContext();
                return;
            }
            catch (FencedException)
            {
                // A later change has fenced the query itself, so it is repeated.
            }
        }
    }

    /// <summary>Whether there may be data beyond the end, which would reappear if the volume grew.</summary>
    private static bool IsShrinkUnfinished(VolumeInfo volume) =>
        volume.DataEnd > volume.Size || volume.Operation == VolumeOperation.Shrink;

    /// <summary>Reduces the size to at most <paramref name="size"/>, and removes the data beyond the end.</summary>
    private async Task<VolumeInfo> ShrinkAsync(
        VolumeInfo volume,
        ulong size,
        bool force,
        CancellationToken cancellationToken
    )
    {
        BegunOperation shrink = await Operations.BeginShrinkAsync(volume, size, force, cancellationToken).NoContext();
        VolumeReply reply = await shrink.RunAsync(progress: null, cancellationToken).NoContext();
        return ToInfo(reply);
    }

    /// <summary>Completes an interrupted shrink, without reducing the size any further.</summary>
    internal Task<VolumeInfo> FinishShrinkAsync(VolumeInfo volume, bool force, CancellationToken cancellationToken) =>
        ShrinkAsync(volume, VolumeNames.MaxSize, force, cancellationToken);

    /// <summary>Whether a size is less than the volume's, even after it is rounded up to whole blocks.</summary>
    internal static bool WouldShrink(VolumeInfo volume, long size) => size <= volume.Size - BlockBytes;

    /// <summary>Asks the monitors to set the size. They refuse to reduce it.</summary>
    private Task<VolumeInfo> RequestSizeAsync(VolumeInfo volume, long size, CancellationToken cancellationToken) =>
        GrowAsync(volume, new VolumeUpdate { Size = (ulong)size }, cancellationToken);

    /// <summary>Sends the new size to the monitors, and applies it to this client's open handles.</summary>
    private async Task<VolumeInfo> GrowAsync(
        VolumeInfo volume,
        VolumeUpdate update,
        CancellationToken cancellationToken
    )
    {
        VolumeInfo grown = await ChangeAsync(volume, new() { Update = update }, cancellationToken).NoContext();
        await Catalog.RefreshHandlesAsync(grown).WaitAsync(cancellationToken).NoContext();
        return grown;
    }

    /// <summary>
    /// Sends a command that fences handles, and waits until every PG that responds enforces that.
    /// </summary>
    private async Task<VolumeReply> SendFenceAsync(
        VolumeReference volume,
        VolumeCommand command,
        CancellationToken cancellationToken
    )
    {
        VolumeReply reply = await SendAsync(volume, command, cancellationToken).NoContext();
        await WaitForFenceAsync(reply, ObjectBitmap.QueryTimeout, cancellationToken).NoContext();
        return reply;
    }
}
