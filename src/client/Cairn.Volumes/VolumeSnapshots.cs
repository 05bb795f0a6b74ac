using System.Globalization;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Messaging;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Extents;
using Cairn.Volumes.Mirroring;
using Cairn.Volumes.Operations;

namespace Cairn.Volumes;

/// <summary>Creates, finds, opens, restores and removes the snapshots of a pool's volumes. It is thread-safe.</summary>
/// <remarks>Methods accept either the name or the ID of a snapshot.</remarks>
public sealed class VolumeSnapshots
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
    )
    {
        if (MirrorCopy.IsReserved(name))
        {
            throw new VolumeException(
                ErrorCode.InvalidName,
                $"names that start with '{MirrorCopy.SnapshotPrefix}' are reserved"
            );
        }

        return await CreateAndCommitAsync(volumes, name, cancellationToken).NoContext();
    }

    /// <summary>Creates a snapshot of a volume.</summary>
    /// <inheritdoc cref="CreateGroupAsync" path="/exception"/>
    public async Task<VolumeSnapshot> CreateAsync(
        VolumeReference volume,
        string? name = null,
        CancellationToken cancellationToken = default
    )
    {
        IReadOnlyList<VolumeSnapshot> group = await CreateGroupAsync([(_pool, volume)], name, cancellationToken)
            .NoContext();
        return group[0];
    }

    /// <summary>Lists the snapshots of a volume, oldest first.</summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<IReadOnlyList<VolumeSnapshot>> ListAsync(
        VolumeReference volume,
        CancellationToken cancellationToken = default
    )
    {
        VolumeDescription found = await DescribeAsync(volume, cancellationToken).NoContext();
        return [.. ToSnapshots(found)];
    }

    /// <summary>
    /// Lists the named snapshots of all volumes in the pool. The monitors look at every volume for this.
    /// </summary>
    /// <param name="name">The name to look for, or an empty string for any.</param>
    /// <param name="cancellationToken">A token that cancels the operation.</param>
    public IAsyncEnumerable<VolumeSnapshot> ListNamedAsync(
        string name = "",
        CancellationToken cancellationToken = default
    )
    {
        VolumeList filter = new() { SnapshotName = name };
        return _pool.ListAsync(filter, cancellationToken).SelectMany(ToSnapshots);
    }

    /// <summary>Finds a snapshot of a volume.</summary>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public async Task<VolumeSnapshot> GetAsync(
        VolumeReference volume,
        string snapshot,
        CancellationToken cancellationToken = default
    )
    {
        VolumeDescription found = await DescribeAsync(volume, cancellationToken).NoContext();
        SnapshotDescription? match = FindByNameOrId(found, snapshot);
        if (match is null)
        {
            throw new VolumeNotFoundException(
                $"volume '{found.Record.Name}' has no snapshot '{snapshot}'",
                ErrorCode.SnapshotNotFound
            );
        }

        return ToSnapshot(_pool, found, match);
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

        // Creation times may be out of order if the clock was set back, so all snapshots are compared. The ID breaks
        // ties.
        VolumeSnapshot? newest = all.Where(s => s.Created <= at).MaxBy(static s => (s.Created, s.Id));
        if (newest is not null)
        {
            return newest;
        }

        string message =
            $"volume '{volume}' has no snapshot taken at or before {at.ToLocalTime():yyyy-MM-ddTHH:mm:sszzz}";
        if (all.Count > 0)
        {
            message += $"; the oldest was created at {all[0].Created.ToLocalTime():yyyy-MM-ddTHH:mm:sszzz}";
        }

        throw new VolumeNotFoundException(message, ErrorCode.SnapshotNotFound);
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
    public Task<Volume> OpenTemporaryAsync(VolumeReference volume, CancellationToken cancellationToken = default) =>
        OpenTemporaryForAttemptAsync(volume, attempt: null, cancellationToken);

    /// <param name="attempt">The attempt at an operation with which the handle ends, or null.</param>
    internal async Task<Volume> OpenTemporaryForAttemptAsync(
        VolumeReference volume,
        OperationAttempt? attempt,
        CancellationToken cancellationToken
    )
    {
        VolumeSnapshotCreate create = new() { ReadOnly = true };
        OpenHandle handle = await CreateTemporaryAsync([(_pool, volume)], create, cancellationToken, attempt)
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
    )
    {
        VolumeSnapshotRemove remove = new() { Snapshots = { snapshots } };
        VolumeCommand command = new() { SnapshotRemove = remove, Force = force };
        return _pool.SendAsync(volume, command, cancellationToken);
    }

    /// <summary>
    /// Rolls a volume back to a snapshot. It cannot be opened until that is complete.
    /// </summary>
    /// <param name="volume">The volume.</param>
    /// <param name="snapshot">
    /// The snapshot to roll back to. An empty string undoes an unfinished restore or import of a diff.
    /// </param>
    /// <param name="force">Whether to restore the volume even if it is open.</param>
    /// <param name="progress">Receives the progress, in which each restored object counts with its full size.</param>
    /// <param name="cancellationToken">Stops the work in this process. The cluster continues the restore.</param>
    /// <returns>
    /// A snapshot of the volume's previous content, which can be used to undo the restore, or null if none was needed.
    /// </returns>
    /// <exception cref="VolumeException">The volume is open.</exception>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot does not exist.</exception>
    public async Task<VolumeSnapshot?> RestoreAsync(
        VolumeReference volume,
        string snapshot,
        bool force = false,
        IProgress<CopyProgress>? progress = null,
        CancellationToken cancellationToken = default
    )
    {
        BegunOperation restore = await _pool
            .Operations.BeginRestoreAsync(volume, snapshot, force, cancellationToken)
            .NoContext();
        VolumeReply reply = await restore.RunAsync(progress, cancellationToken).NoContext();
        return GetUndoSnapshot(reply);
    }

    /// <summary>Returns the schedule by which the monitors create and remove snapshots of a volume.</summary>
    /// <exception cref="VolumeNotFoundException">The volume does not exist.</exception>
    public async Task<IReadOnlyList<SnapshotRule>> GetRulesAsync(
        VolumeReference volume,
        CancellationToken cancellationToken = default
    )
    {
        VolumeInfo info = await _pool.GetAsync(volume, cancellationToken).NoContext();
        return ObjectNames.GetContext(_pool.Context, info.Id).GetSnapshotRules();
    }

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
        IEnumerable<RetentionRule> parsed = rules.Select(ToRetentionRule);
        VolumeSnapshotSchedule schedule = new()
        {
            Rules = { parsed.Select(static r => SnapshotScheduleCodec.ToWire(r)) },
        };

        VolumeCommand command = new() { SnapshotSchedule = schedule };
        VolumeReply reply = await _pool.SendAsync(volume, command, cancellationToken).NoContext();
        return (int)reply.Expired;
    }

    /// <summary>Converts a rule by way of its text. An invalid rule becomes the default value.</summary>
    internal static RetentionRule ToRetentionRule(SnapshotRule rule) =>
        RetentionRule.TryParse($"{rule}", out RetentionRule parsed) ? parsed : default;

    private static SnapshotDescription? FindByNameOrId(VolumeDescription volume, string nameOrId)
    {
        // If the text is not a number, the ID is 0, which denotes the live volume and matches no snapshot.
        _ = ulong.TryParse(nameOrId, NumberStyles.None, CultureInfo.InvariantCulture, out ulong id);
        foreach (SnapshotDescription snapshot in volume.Snapshots)
        {
            bool hasThisName = snapshot.Name == nameOrId && nameOrId.Length > 0;
            if (snapshot.Id == id || hasThisName)
            {
                return snapshot;
            }
        }

        return null;
    }

    private IEnumerable<VolumeSnapshot> ToSnapshots(VolumeDescription volume) =>
        volume.Snapshots.Select(snapshot => ToSnapshot(_pool, volume, snapshot));

    private static VolumeSnapshot ToSnapshot(VolumePool pool, VolumeDescription volume, SnapshotDescription snapshot) =>
        new()
        {
            Id = (long)snapshot.Id,
            OriginalId = (long)(snapshot.Original == 0 ? snapshot.Id : snapshot.Original),
            Name = snapshot.Name,
            Created = Timestamp.FromUnixMs(snapshot.CreatedUnixMs),
            Clones = (int)snapshot.Clones,
            IsScheduled = snapshot.Scheduled,
            IsDiffBase = snapshot.DiffBase,
            Volume = VolumeInfo.From(pool.Context, volume.Record, snapshot.Id, snapshot.Name),
        };

    /// <summary>
    /// Creates a group snapshot, whose name may be a reserved one. The snapshot is temporary until it is known to be
    /// consistent and is committed, so a crash in between leaves no inconsistent snapshot behind.
    /// </summary>
    internal static async Task<IReadOnlyList<VolumeSnapshot>> CreateAndCommitAsync(
        IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes,
        string? name,
        CancellationToken cancellationToken
    )
    {
        ArgumentOutOfRangeException.ThrowIfZero(volumes.Count);
        string? nameError = name is null ? null : VolumeNames.ValidateSnapshot(name);
        if (nameError is not null)
        {
            throw new VolumeException(ErrorCode.InvalidName, nameError);
        }

        VolumeSnapshotCreate create = new() { Name = name ?? "" };
        OpenHandle handle = await CreateTemporaryAsync(volumes, create, cancellationToken).NoContext();

        // The commit makes the snapshot permanent, and closes the handle. Closing it without one removes the snapshot.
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

        return ToCommittedSnapshots(volumes, commit, reply);
    }

    /// <summary>Returns the new snapshot of each volume from the reply to a commit.</summary>
    /// <param name="volumes">The volumes of the group, with their pools.</param>
    private static IReadOnlyList<VolumeSnapshot> ToCommittedSnapshots(
        IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes,
        VolumeCommand commit,
        VolumeReply reply
    )
    {
        // The reply describes the state after the commit, so a volume or its snapshot may be missing from it.
        bool hasAllVolumes = reply.Volumes.Count == commit.Volumes.Count;
        bool hasAllSnapshots = reply.Volumes.All(static v => v.Snapshots.Count == 1);
        if (!hasAllVolumes || !hasAllSnapshots)
        {
            throw new VolumeNotFoundException(
                "the snapshot was created, but has already been removed",
                ErrorCode.SnapshotNotFound
            );
        }

        List<VolumeSnapshot> snapshots = [];
        foreach (VolumeDescription volume in reply.Volumes)
        {
            VolumePool pool = volumes.First(v => v.Pool.Context.PoolId == volume.Pool).Pool;
            snapshots.Add(ToSnapshot(pool, volume, volume.Snapshots[0]));
        }

        return [.. snapshots];
    }

    /// <summary>
    /// Creates a snapshot of the volumes that is consistent across all writers. It is temporary: closing its handle
    /// removes it.
    /// </summary>
    /// <returns>The handle that owns it.</returns>
    internal static async Task<OpenHandle> CreateTemporaryAsync(
        IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes,
        VolumeSnapshotCreate create,
        CancellationToken cancellationToken,
        OperationAttempt? attempt = null
    )
    {
        CatalogClient catalog = volumes[0].Pool.Catalog;
        (VolumeTarget[] targets, PoolContext[] namespaces) = await ResolveAsync(catalog, volumes, cancellationToken)
            .NoContext();

        // The coordinator calls CreateAsync. If the result is inconsistent, it calls DiscardAsync and tries again.
        VolumeCommand command = new()
        {
            Volumes = { targets },
            SnapshotCreate = create,
            Attempt = attempt,
        };
        TemporarySnapshot snapshot = new(catalog, command);
        try
        {
            await catalog
                .Client.CoordinateSnapshotAsync(
                    namespaces,
                    snapshot.CreateAsync,
                    discard: (_, _) => snapshot.DiscardAsync(),
                    cancellationToken
                )
                .NoContext();

            // A primary is the storage daemon that orders an object's writes. It preserves the old data only for
            // snapshots that it knows of, so all primaries must learn of this one before the caller writes again.
            IEnumerable<PoolContext> onePerPool = namespaces.DistinctBy(static c => c.PoolId);
            IEnumerable<Task> waits = onePerPool.Select(c => WaitForPrimariesAsync(catalog, c, cancellationToken));
            await Task.WhenAll(waits).NoContext();
            return snapshot.Handle;
        }
        catch
        {
            await snapshot.DiscardAsync().NoContext();
            throw;
        }
    }

    /// <summary>
    /// Looks up the ID of each distinct volume, and the namespace that holds its objects.
    /// </summary>
    private static async Task<(VolumeTarget[] Targets, PoolContext[] Namespaces)> ResolveAsync(
        CatalogClient catalog,
        IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes,
        CancellationToken cancellationToken
    )
    {
        volumes = [.. volumes.DistinctBy(static v => v.Pool.GetTarget(v.Volume))];
        VolumeCommand describe = new()
        {
            Volumes = { volumes.Select(static v => v.Pool.GetTarget(v.Volume)) },
            Describe = new(),
        };
        VolumeReply found = await catalog.SendAsync(describe, cancellationToken).NoContext();

        // The reply describes the volumes in the order of the request.
        VolumeTarget[] targets =
        [
            .. found.Volumes.Select(static v => new VolumeTarget { Pool = v.Pool, Id = v.Record.Id }),
        ];
        PoolContext[] namespaces =
        [
            .. volumes.Zip(found.Volumes, static (requested, described) =>
                ObjectNames.GetContext(requested.Pool.Context, described.Record.Id)
            ),
        ];
        return (targets, namespaces);
    }

    /// <summary>
    /// Waits until every placement group (PG, a partition of the pool) knows about the newest snapshot, so that later
    /// writes cannot end up in it.
    /// </summary>
    private static async Task WaitForPrimariesAsync(
        CatalogClient catalog,
        PoolContext objects,
        CancellationToken cancellationToken
    )
    {
        // A timeout is harmless. A PG that does not reply is not accepting writes, and learns of the snapshot first
        // when it resumes.
        using TimeoutSource timeout = new(PropagationTimeout, catalog.Time, cancellationToken);
        while (!timeout.Token.IsCancellationRequested)
        {
            try
            {
                // The empty query is a barrier. It reaches every PG, and each replies only once it has this client's
                // cluster map, which includes the snapshot.
                await objects.FindObjectsAsync([], timeout.Token).NoContext();
                return;
            }
            catch (FencedException)
            {
                // A concurrent change to the volume has made a PG reject the query, so it is repeated.
            }
            catch (OperationCanceledException)
            {
                // The timeout or the caller's cancellation ends the loop. Only the latter is reported, below.
            }
        }

        cancellationToken.ThrowIfCancellationRequested();
    }

    /// <summary>The latest attempt to create a temporary snapshot, which exists while its handle is open.</summary>
    private sealed class TemporarySnapshot(CatalogClient catalog, VolumeCommand command)
    {
        private OpenHandle? _handle;

        public OpenHandle Handle => _handle ?? throw new InvalidOperationException("the snapshot was not created");

        /// <returns>The ID of the new snapshot.</returns>
        public async Task<long> CreateAsync(CancellationToken token)
        {
            (OpenHandle opened, _) = await catalog.OpenAsync(command.Clone(), token).NoContext();
            _handle = opened;
            return (long)opened.Snapshot;
        }

        /// <summary>Removes the snapshot, if one has been created.</summary>
        public Task DiscardAsync() => _handle?.CloseAsync() ?? Task.CompletedTask;
    }

    /// <summary>Returns the description of a volume, including its snapshots.</summary>
    internal async Task<VolumeDescription> DescribeAsync(VolumeReference volume, CancellationToken cancellationToken)
    {
        VolumeCommand describe = new() { Describe = new VolumeDescribe { Snapshots = true } };
        VolumeReply reply = await _pool.SendAsync(volume, describe, cancellationToken).NoContext();
        return VolumePool.GetDescription(reply);
    }

    /// <summary>Returns the snapshot of the content before a restore, or null if none was taken.</summary>
    /// <param name="reply">The reply that has completed the restore, which lists no other snapshot.</param>
    internal VolumeSnapshot? GetUndoSnapshot(VolumeReply reply)
    {
        VolumeDescription restored = VolumePool.GetDescription(reply);
        return restored.Snapshots.Count == 1 ? ToSnapshot(_pool, restored, restored.Snapshots[0]) : null;
    }
}
