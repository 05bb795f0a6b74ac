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
        VolumeCommand command = new()
        {
            Provision = new()
            {
                Create = new() { Size = (ulong)size },
                Update = settings.ToWire(),
            },
        };
        OpenHandle? temporary = source is { Snapshot: null }
            ? await VolumeSnapshots
                .CreateTemporaryAsync([(source.Pool, source.Volume)], new(), cancellationToken)
                .NoContext()
            : null;
        try
        {
            if (source is not null)
            {
                command.Volumes.Add(temporary?.CreateCommand().Volumes[0] ?? source.Pool.GetTarget(source.Volume));
                (command.Snapshot, command.Handle, command.Provision.Update.Size) = (
                    source.Snapshot ?? "",
                    temporary?.Number ?? 0,
                    (ulong)size
                );
            }

            return await _pool.ChangeAsync(name, command, cancellationToken).NoContext();
        }
        finally
        {
            await (temporary?.CloseAsync() ?? Task.CompletedTask).NoContext();
        }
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
        return _pool.SendAsync(
            volume,
            new() { RemoveDeferred = new() { RetentionMs = (ulong)retention.TotalMilliseconds } },
            cancellationToken
        );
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
    ) =>
        _pool.SendAsync(
            volume,
            new() { SnapshotRemoveDeferred = new() { Snapshots = { snapshot } } },
            cancellationToken
        );

    /// <summary>
    /// Gives a host access to a volume, and for a clone, to the snapshots that it depends on. No other client can then
    /// acquire its lock. Repeating the call has no effect.
    /// </summary>
    /// <exception cref="VolumeExistsException">The volume is published to this host in another mode.</exception>
    /// <exception cref="VolumeException">
    /// It is published to another host, or this client is not a volume host.
    /// </exception>
    public async Task<VolumeInfo> PublishAsync(
        VolumeReference volume,
        VolumePublication to,
        CancellationToken cancellationToken = default
    ) =>
        _pool.ToInfo(
            await SendForCurrentVersionAsync(
                    volume,
                    version =>
                        new()
                        {
                            Publish = new()
                            {
                                Entity = to.Host,
                                ReadOnly = to.IsReadOnly,
                                Shared = to.IsShared,
                                Version = version,
                            },
                        },
                    cancellationToken
                )
                .NoContext()
        );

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
        VolumeReply reply = await SendForCurrentVersionAsync(
                volume,
                version =>
                    new()
                    {
                        Unpublish = new() { Entity = host ?? "", Version = version },
                    },
                cancellationToken
            )
            .NoContext();
        await _pool.WaitForFenceAsync(reply, ObjectBitmap.QueryTimeout, cancellationToken).NoContext();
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

    private async Task<VolumeReply> SendForCurrentVersionAsync(
        VolumeReference volume,
        Func<ulong, VolumeCommand> create,
        CancellationToken cancellationToken
    )
    {
        while (true)
        {
            VolumeReply found = await _pool
                .SendAsync(volume, new() { Describe = new() }, cancellationToken)
                .NoContext();
            volume = _pool.ToInfo(found);
            try
            {
                return await _pool
                    .SendAsync(volume, create(found.Volumes[0].Record.Version), cancellationToken)
                    .NoContext();
            }
            catch (VolumeException e) when (e.Reason == ErrorCode.ConcurrentChange)
            {
                // The next attempt uses the new version.
            }
        }
    }
}
