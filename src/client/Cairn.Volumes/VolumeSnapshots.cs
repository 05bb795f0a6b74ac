using System.Globalization;
using Cairn.Client;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Messaging;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Mirroring;

namespace Cairn.Volumes;

/// <summary>Creates, finds, opens, restores and removes the snapshots of a pool's volumes. It is thread-safe.</summary>
/// <remarks>Methods accept either the name or the ID of a snapshot.</remarks>
public sealed partial class VolumeSnapshots
{
    private static readonly TimeSpan PropagationTimeout = TimeSpan.FromSeconds(5);

    private readonly VolumePool _pool;

    internal VolumeSnapshots(VolumePool pool) => _pool = pool;

    /// <summary>
    /// Creates a crash-consistent group snapshot of several volumes. If several hosts are writing to them, their writes
    /// pause for a few milliseconds.
    /// </summary>
    /// <param name="volumes">Up to 1,000 volumes with their pools. All pools must belong to the same client.</param>
    /// <param name="name">
    /// The name of the snapshots, which may contain letters, digits, '-', '_', '.', '+' and ':'. If null, they have
    /// only an ID. The prefix "cairn-mirror-" is reserved.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait. The snapshots may still be created.</param>
    /// <returns>
    /// The snapshots, in the order of the volumes. They contain every write that was acknowledged before the call. If
    /// they contain a write, they also contain every write that was acknowledged, on any host, before that write was
    /// sent.
    /// </returns>
    /// <exception cref="VolumeNotFoundException">A volume does not exist. No snapshot was created.</exception>
    /// <exception cref="VolumeExistsException">A volume already has a snapshot with this name.</exception>
    public static async Task<IReadOnlyList<VolumeSnapshot>> CreateGroupAsync(
        IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes,
        string? name = null,
        CancellationToken cancellationToken = default
    ) =>
        MirrorCopy.IsReserved(name)
            ? throw new VolumeException(
                ErrorCode.InvalidName,
                $"names that start with '{MirrorCopy.SnapshotPrefix}' are reserved"
            )
            : await CreateAndCommitAsync(volumes, name, cancellationToken).NoContext();

    /// <summary>Creates a snapshot of a volume.</summary>
    /// <inheritdoc cref="CreateGroupAsync" path="/exception"/>
    public async Task<VolumeSnapshot> CreateAsync(
        VolumeReference volume,
        string? name = null,
        CancellationToken cancellationToken = default
    ) => (await CreateGroupAsync([(_pool, volume)], name, cancellationToken).NoContext())[0];

    /// <summary>Lists the snapshots of a volume, oldest first.</summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<IReadOnlyList<VolumeSnapshot>> ListAsync(
        VolumeReference volume,
        CancellationToken cancellationToken = default
    )
    {
        VolumeDescription found = await DescribeAsync(volume, cancellationToken).NoContext();
        return [.. found.Snapshots.Select(s => ToSnapshot(_pool, found, s))];
    }

    /// <summary>
    /// Lists the named snapshots of all volumes in the pool. The monitors look at every volume for this.
    /// </summary>
    /// <param name="name">The name to look for, or an empty string for any.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    public IAsyncEnumerable<VolumeSnapshot> ListNamedAsync(
        string name = "",
        CancellationToken cancellationToken = default
    ) =>
        _pool
            .ListAsync(new VolumeList { SnapshotName = name }, cancellationToken)
            .SelectMany(volume => volume.Snapshots.Select(s => ToSnapshot(_pool, volume, s)));

    /// <summary>Finds a snapshot of a volume.</summary>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public async Task<VolumeSnapshot> GetAsync(
        VolumeReference volume,
        string snapshot,
        CancellationToken cancellationToken = default
    )
    {
        VolumeDescription found = await DescribeAsync(volume, cancellationToken).NoContext();
        _ = ulong.TryParse(snapshot, NumberStyles.None, CultureInfo.InvariantCulture, out ulong id);
        return ToSnapshot(
            _pool,
            found,
            found.Snapshots.FirstOrDefault(s => s.Id == id || (s.Name == snapshot && snapshot.Length > 0))
                ?? throw new VolumeNotFoundException(
                    $"volume '{found.Record.Name}' has no snapshot '{snapshot}'",
                    ErrorCode.SnapshotNotFound
                )
        );
    }

    /// <summary>Finds the newest snapshot of a volume that was created at or before a given time.</summary>
    /// <exception cref="VolumeNotFoundException">No snapshot is that old.</exception>
    public async Task<VolumeSnapshot> FindAsync(
        VolumeReference volume,
        DateTimeOffset at,
        CancellationToken cancellationToken = default
    )
    {
        IReadOnlyList<VolumeSnapshot> all = await ListAsync(volume, cancellationToken).NoContext();

        // A snapshot that was created while the clock was behind must not hide the ones before it.
        return all.Where(s => s.Created <= at).MaxBy(static s => (s.Created, s.Id))
            ?? throw new VolumeNotFoundException(
                $"volume '{volume}' has no snapshot taken at or before {at.ToLocalTime():yyyy-MM-ddTHH:mm:sszzz}"
                    + (
                        all.Count > 0
                            ? $"; the oldest was created at {all[0].Created.ToLocalTime():yyyy-MM-ddTHH:mm:sszzz}"
                            : ""
                    ),
                ErrorCode.SnapshotNotFound
            );
    }

    /// <summary>
    /// Opens a snapshot of a volume for reading. It cannot be removed while it is open, except by force.
    /// </summary>
    /// <inheritdoc cref="GetAsync" path="/exception"/>
    public Task<Volume> OpenAsync(
        VolumeReference volume,
        string snapshot,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentException.ThrowIfNullOrEmpty(snapshot);
        return _pool.OpenAsync(volume, snapshot, VolumeMode.Read, new VolumeOpen(), cancellationToken);
    }

    /// <summary>
    /// Opens a point-in-time view of a volume by creating a hidden temporary snapshot. The snapshot is removed when the
    /// result is disposed, or within a minute of this process's death.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<Volume> OpenTemporaryAsync(VolumeReference volume, CancellationToken cancellationToken = default)
    {
        OpenHandle handle = await CreateTemporaryAsync(
                [(_pool, volume)],
                new VolumeSnapshotCreate { ReadOnly = true },
                cancellationToken
            )
            .NoContext();
        return await Volume.OpenAsync(_pool.Context, handle, VolumeMode.Read).NoContext();
    }

    /// <summary>
    /// Removes snapshots. It returns immediately, and the cluster trims the unreferenced data in the background.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="snapshots">Up to 10,000 snapshots. If one cannot be removed, none is.</param>
    /// <param name="force">Whether to remove them even if they are open.</param>
    /// <param name="cancellationToken">Cancels the wait. The snapshots may still be removed.</param>
    /// <exception cref="VolumeException">One of the snapshots is open, or cloned volumes depend on it.</exception>
    /// <exception cref="VolumeNotFoundException">The volume or one of the snapshots does not exist.</exception>
    public Task RemoveAsync(
        VolumeReference volume,
        IReadOnlyCollection<string> snapshots,
        bool force = false,
        CancellationToken cancellationToken = default
    ) =>
        _pool.SendAsync(
            volume,
            new()
            {
                SnapshotRemove = new VolumeSnapshotRemove { Snapshots = { snapshots } },
                Force = force,
            },
            cancellationToken
        );

    /// <summary>
    /// Rolls a volume back to a snapshot. If that is interrupted, it must be repeated before the volume can be opened.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="snapshot">
    /// The snapshot to roll back to. An empty string undoes an unfinished restore or import of a diff.
    /// </param>
    /// <param name="force">Whether to restore the volume even if it is open.</param>
    /// <param name="progress">Receives the number of bytes restored.</param>
    /// <param name="cancellationToken">Interrupts the restore.</param>
    /// <returns>
    /// A snapshot of the volume's previous content, which can be used to undo the restore, or null if none was needed.
    /// </returns>
    /// <exception cref="VolumeException">The volume is open.</exception>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public async Task<VolumeSnapshot?> RestoreAsync(
        VolumeReference volume,
        string snapshot,
        bool force = false,
        IProgress<long>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        VolumeCommand begin = new()
        {
            BeginJob = new VolumeBeginJob { Kind = VolumeJobKind.Restore },
            Snapshot = snapshot,
            Force = force,
        };
        RunningJob job = await _pool.BeginJobAsync(volume, begin, cancellationToken).NoContext();
        await using (job.NoContext())
        {
            await job
                .Volume.Changes.RestoreObjectsAsync((long)job.Job.Snapshot, progress, cancellationToken)
                .WaitAsync(cancellationToken)
                .NoContext();
            VolumeDescription restored = VolumePool.GetDescription(
                await job.FinishAsync(cancellationToken).NoContext()
            );
            return restored.Snapshots is [var undo] ? ToSnapshot(_pool, restored, undo) : null;
        }
    }

    /// <summary>Returns the schedule by which the monitors create and remove snapshots of a volume.</summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<IReadOnlyList<SnapshotRule>> GetRulesAsync(
        VolumeReference volume,
        CancellationToken cancellationToken = default
    ) =>
        ObjectNames
            .GetContext(_pool.Context, (await _pool.GetAsync(volume, cancellationToken).NoContext()).Id)
            .GetSnapshotRules();

    /// <summary>
    /// Sets the schedule by which the monitors create and remove snapshots of a volume. No client needs to be running.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="rules">
    /// The rules. An empty list stops the schedule, whose snapshots are then kept until a new one expires them.
    /// </param>
    /// <param name="cancellationToken">Cancels the wait. The change may still be applied.</param>
    /// <returns>
    /// The number of existing snapshots that the new rules do not retain, and that the next run removes.
    /// </returns>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<int> SetRulesAsync(
        VolumeReference volume,
        IEnumerable<SnapshotRule> rules,
        CancellationToken cancellationToken = default
    )
    {
        IEnumerable<RetentionRule> parsed = rules.Select(static r =>
            RetentionRule.TryParse($"{r}", out RetentionRule p) ? p : default
        );
        VolumeSnapshotSchedule schedule = new()
        {
            Rules = { parsed.Select(static r => SnapshotScheduleCodec.ToWire(r)) },
        };
        return (int)
            (
                await _pool.SendAsync(volume, new() { SnapshotSchedule = schedule }, cancellationToken).NoContext()
            ).Expired;
    }

    private static VolumeSnapshot ToSnapshot(VolumePool pool, VolumeDescription volume, SnapshotDescription snapshot) =>
        new()
        {
            Id = (long)snapshot.Id,
            OriginalId = (long)(snapshot.Original == 0 ? snapshot.Id : snapshot.Original),
            Name = snapshot.Name,
            Created = DateTimeOffset.FromUnixTimeMilliseconds(snapshot.CreatedUnixMs),
            Clones = (int)snapshot.Clones,
            IsScheduled = snapshot.Scheduled,
            IsDiffBase = snapshot.DiffBase,
            Volume = VolumeInfo.From(pool.Context, volume.Record, snapshot.Id, snapshot.Name),
        };

    internal static async Task<IReadOnlyList<VolumeSnapshot>> CreateAndCommitAsync(
        IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes,
        string? name,
        CancellationToken cancellationToken
    )
    {
        ArgumentOutOfRangeException.ThrowIfZero(volumes.Count);
        if (name is not null && VolumeNames.ValidateSnapshot(name) is { } error)
        {
            throw new VolumeException(ErrorCode.InvalidName, error);
        }

        OpenHandle handle = await CreateTemporaryAsync(
                volumes,
                new VolumeSnapshotCreate { Name = name ?? "" },
                cancellationToken
            )
            .NoContext();
        VolumeCommand commit = handle.CreateCommand();
        commit.SnapshotCommit = new VolumeSnapshotCommit { Name = name ?? "" };
        VolumeReply reply;
        try
        {
            reply = await handle.CloseWithAsync(commit, cancellationToken).NoContext();
        }
        catch
        {
            await handle.CloseAsync().NoContext();
            throw;
        }

        return reply.Volumes.Count == commit.Volumes.Count && reply.Volumes.All(static v => v.Snapshots.Count == 1)
            ?
            [
                .. reply.Volumes.Select(v =>
                    ToSnapshot(volumes.First(p => p.Pool.Context.PoolId == v.Pool).Pool, v, v.Snapshots[0])
                ),
            ]
            : throw new VolumeNotFoundException(
                "the snapshot was created, but has already been removed",
                ErrorCode.SnapshotNotFound
            );
    }

    /// <summary>Creates a temporary snapshot that is consistent across all writers.</summary>
    /// <returns>The handle that owns it.</returns>
    internal static async Task<OpenHandle> CreateTemporaryAsync(
        IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes,
        VolumeSnapshotCreate create,
        CancellationToken cancellationToken
    )
    {
        CatalogClient catalog = volumes[0].Pool.Catalog;
        volumes = [.. volumes.DistinctBy(static v => v.Pool.GetTarget(v.Volume))];
        VolumeCommand describe = new()
        {
            Volumes = { volumes.Select(static v => v.Pool.GetTarget(v.Volume)) },
            Describe = new(),
        };
        VolumeReply found = await catalog.SendAsync(describe, cancellationToken).NoContext();
        VolumeTarget[] targets =
        [
            .. found.Volumes.Select(static v => new VolumeTarget { Pool = v.Pool, Id = v.Record.Id }),
        ];
        PoolContext[] contexts =
        [
            .. volumes.Zip(found.Volumes, static (v, d) => ObjectNames.GetContext(v.Pool.Context, d.Record.Id)),
        ];
        OpenHandle? handle = null;
        try
        {
            await catalog
                .Client.CoordinateSnapshotAsync(
                    contexts,
                    async token =>
                    {
                        handle = (
                            await catalog
                                .OpenAsync(new() { Volumes = { targets }, SnapshotCreate = create }, token)
                                .NoContext()
                        ).Handle;
                        return (long)handle.Snapshot;
                    },
                    (_, _) => handle!.CloseAsync(),
                    cancellationToken
                )
                .NoContext();
            await Task.WhenAll(
                    contexts
                        .DistinctBy(static c => c.PoolId)
                        .Select(c => WaitForPrimariesAsync(catalog, c, cancellationToken))
                )
                .NoContext();
            return handle!;
        }
        catch
        {
            await (handle?.CloseAsync() ?? Task.CompletedTask).NoContext();
            throw;
        }
    }

    /// <summary>
    /// Waits until every primary of the pool knows about the newest snapshot, so that no later write is included in it.
    /// A PG that does not respond cannot be written to either, and will know about the snapshot by the time it can.
    /// </summary>
    private static async Task WaitForPrimariesAsync(
        CatalogClient catalog,
        PoolContext objects,
        CancellationToken cancellationToken
    )
    {
        using TimeoutSource timeout = new(PropagationTimeout, catalog.Time, cancellationToken);
        while (!timeout.Token.IsCancellationRequested)
        {
            try
            {
                await objects.FindObjectsAsync([], timeout.Token).NoContext();
                return;
            }
            catch (Exception e) when (e is FencedException or OperationCanceledException)
            {
                // A concurrent change fenced the query, or the wait timed out. The snapshot has been created
                // regardless.
            }
        }

        cancellationToken.ThrowIfCancellationRequested();
    }

    internal async Task<VolumeDescription> DescribeAsync(VolumeReference volume, CancellationToken cancellationToken) =>
        VolumePool.GetDescription(
            await _pool
                .SendAsync(volume, new() { Describe = new VolumeDescribe { Snapshots = true } }, cancellationToken)
                .NoContext()
        );
}
