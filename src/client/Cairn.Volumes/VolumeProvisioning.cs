using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Writing;

namespace Cairn.Volumes;

/// <summary>A host's access to a volume.</summary>
/// <param name="Host">
/// The host's client name, such as "client.node1". It needs <c>profile volume-host</c> for mon and osd.
/// </param>
/// <param name="IsReadOnly">Whether the host can only read.</param>
/// <param name="IsShared">
/// Whether the volume can also be published to other hosts, if those publications are shared too.
/// </param>
public sealed record VolumePublication(string Host, bool IsReadOnly = false, bool IsShared = false)
{
    /// <summary>
    /// Whether the volume may be shared only with read-only hosts, because this one caches it, as a file system does.
    /// </summary>
    public bool ExcludesWriters { get; init; }

    /// <summary>Whether other hosts may write while this one does.</summary>
    public bool HasSeveralWriters => IsShared && !IsReadOnly;
}

/// <summary>The initial content of a volume.</summary>
/// <param name="Pool">The pool of the source, opened by the same client.</param>
/// <param name="Volume">The source volume.</param>
/// <param name="Snapshot">
/// The name or ID of its snapshot, or null for its current content, even if it is being written.
/// </param>
public sealed record VolumeSource(VolumePool Pool, VolumeReference Volume, string? Snapshot = null);

/// <summary>
/// Manages volumes the way a container orchestrator expects. Each change is a single step, and volumes, snapshots and
/// clones can be removed in any order. It is thread-safe, and most methods need <c>profile volumes-admin</c>.
/// </summary>
public sealed class VolumeProvisioning
{
    private readonly VolumePool _pool;

    internal VolumeProvisioning(VolumePool pool) => _pool = pool;

    /// <summary>Creates a volume or a clone together with its settings.</summary>
    /// <param name="name">The name of the volume.</param>
    /// <param name="size">The size in bytes, which must not be less than that of the source.</param>
    /// <param name="settings">The limits, lock mode and labels.</param>
    /// <param name="source">What to clone, or null for an empty volume.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be created.</param>
    /// <exception cref="VolumeExistsException">A volume with this name already exists.</exception>
    /// <exception cref="VolumeNotFoundException">The source does not exist.</exception>
    public async Task<VolumeInfo> CreateAsync(
        string name,
        long size,
        VolumeSettings settings,
        VolumeSource? source = null,
        CancellationToken cancellationToken = default
    )
    {
        VolumeCreate create = new() { Size = (ulong)size };
        VolumeCommand command = new()
        {
            Provision = new() { Create = create, Update = settings.ToWire() },
        };

        if (source is null)
        {
            return await _pool.ChangeAsync(name, command, cancellationToken).NoContext();
        }

        // Create.Size applies to an empty volume. A clone starts with the size of its source, so the update grows it.
        command.Provision.Update.Size = (ulong)size;
        if (source.Snapshot is null)
        {
            return await CloneCurrentContentAsync(name, command, source, cancellationToken).NoContext();
        }

        // The command's volume and snapshot identify the parent of the clone.
        command.Volumes.Add(source.Pool.GetTarget(source.Volume));
        command.Snapshot = source.Snapshot;
        return await _pool.ChangeAsync(name, command, cancellationToken).NoContext();
    }

    /// <summary>
    /// Moves a volume to the trash, even if it has clones. Its named snapshots can still be listed, cloned and removed
    /// by its ID. It keeps all of its space until they are gone, and only then does its retention period start.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    /// <exception cref="VolumeException">The volume is published or open.</exception>
    public Task RemoveAsync(VolumeReference volume, TimeSpan retention, CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(retention, TimeSpan.Zero);
        VolumeCommand command = new() { RemoveDeferred = new() { RetentionMs = (ulong)retention.TotalMilliseconds } };
        return _pool.SendAsync(volume, command, cancellationToken);
    }

    /// <summary>
    /// Removes a snapshot, even if it has clones. Its data is kept until they have been flattened or purged.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    /// <exception cref="VolumeException">The snapshot is open.</exception>
    public Task RemoveSnapshotAsync(
        VolumeReference volume,
        string snapshot,
        CancellationToken cancellationToken = default
    )
    {
        VolumeCommand command = new() { SnapshotRemoveDeferred = new() { Snapshots = { snapshot } } };
        return _pool.SendAsync(volume, command, cancellationToken);
    }

    /// <summary>
    /// Gives a host access to a volume, and for a clone, to the snapshots that it depends on. No other client can then
    /// acquire its lock, and an owner that has sent no heartbeat for 40 seconds loses it. Repeating the call has no
    /// effect.
    /// </summary>
    /// <exception cref="VolumeExistsException">The volume is published to this host in another mode.</exception>
    /// <exception cref="VolumeException">
    /// It is published to another host, or this client is not a volume host.
    /// </exception>
    public async Task<VolumeInfo> PublishAsync(
        VolumeReference volume,
        VolumePublication to,
        CancellationToken cancellationToken = default
    )
    {
        VolumeReply reply = await SendForCurrentVersionAsync(volume, CreateCommand, cancellationToken).NoContext();
        return _pool.ToInfo(reply);

        VolumeCommand CreateCommand(ulong version)
        {
            VolumePublish publish = new()
            {
                Entity = to.Host,
                ReadOnly = to.IsReadOnly,
                Shared = to.IsShared,
                ExcludesWriters = to.ExcludesWriters,
                Version = version,
            };
            return new VolumeCommand { Publish = publish };
        }
    }

    /// <summary>
    /// Ends a host's access to a volume, and fences it, even if it is unreachable. Repeating the call has no effect.
    /// </summary>
    /// <remarks>
    /// The task completes when every PG that responds within a few seconds rejects the host. Any other PG rejects it
    /// before it serves the next host.
    /// </remarks>
    /// <param name="volume">The volume.</param>
    /// <param name="host">The host's client name, or null for all hosts.</param>
    /// <param name="cancellationToken">Cancels the wait. The volume may still be unpublished.</param>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task UnpublishAsync(
        VolumeReference volume,
        string? host = null,
        CancellationToken cancellationToken = default
    )
    {
        VolumeReply reply = await SendForCurrentVersionAsync(volume, CreateCommand, cancellationToken).NoContext();
        await _pool.WaitForFenceAsync(reply, ObjectBitmap.QueryTimeout, cancellationToken).NoContext();

        VolumeCommand CreateCommand(ulong version)
        {
            VolumeUnpublish unpublish = new() { Entity = host ?? "", Version = version };
            return new VolumeCommand { Unpublish = unpublish };
        }
    }

    /// <summary>
    /// Records that a file system is being created on a volume that was empty, or that it is complete. If the host is
    /// interrupted, the next one knows that the data on the volume is not a user's. The host that the volume is
    /// published to can call this.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public Task SetFormattingAsync(
        VolumeReference volume,
        bool isFormatting,
        CancellationToken cancellationToken = default
    ) => _pool.SendAsync(volume, new() { MarkFormatting = new() { Formatting = isFormatting } }, cancellationToken);

    /// <summary>
    /// Sends a command that provisions a clone, with a temporary snapshot of the source as its parent.
    /// </summary>
    private async Task<VolumeInfo> CloneCurrentContentAsync(
        string name,
        VolumeCommand provision,
        VolumeSource source,
        CancellationToken cancellationToken
    )
    {
        OpenHandle temporary = await VolumeSnapshots
            .CreateTemporaryAsync([(source.Pool, source.Volume)], new VolumeSnapshotCreate(), cancellationToken)
            .NoContext();
        try
        {
            // A temporary snapshot has no name, so it is identified by its volume and the handle that owns it.
            // CreateCommand is called only to obtain the handle's reference to that volume.
            VolumeTarget parent = temporary.CreateCommand().Volumes[0];
            provision.Volumes.Add(parent);
            provision.Handle = temporary.Number;
            return await _pool.ChangeAsync(name, provision, cancellationToken).NoContext();
        }
        finally
        {
            await temporary.CloseAsync().NoContext();
        }
    }

    /// <summary>
    /// Sends a command that names the version of the volume's record, and repeats it if that has changed.
    /// </summary>
    private async Task<VolumeReply> SendForCurrentVersionAsync(
        VolumeReference volume,
        Func<ulong, VolumeCommand> createCommand,
        CancellationToken cancellationToken
    )
    {
        while (true)
        {
            VolumeCommand describe = new() { Describe = new VolumeDescribe() };
            VolumeReply found = await _pool.SendAsync(volume, describe, cancellationToken).NoContext();

            // From here on, the volume is identified by its ID, even if the caller gave its name.
            volume = _pool.ToInfo(found);
            try
            {
                VolumeCommand command = createCommand(found.Volumes[0].Record.Version);
                return await _pool.SendAsync(volume, command, cancellationToken).NoContext();
            }
            catch (VolumeException e) when (e.Reason == ErrorCode.ConcurrentChange)
            {
                // The record has changed since it was read, so the next attempt reads its new version.
            }
        }
    }
}
