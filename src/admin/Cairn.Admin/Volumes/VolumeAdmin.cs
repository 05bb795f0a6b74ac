using Cairn.Admin.Connection;
using Cairn.Admin.Operations;
using Cairn.Admin.Status;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Messaging;
using Cairn.Transfer;
using Cairn.Volumes;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;

namespace Cairn.Admin.Volumes;

/// <summary>
/// The volume workflows that involve several pools, the cluster's state or local files. All others are methods of
/// <see cref="VolumePool"/>.
/// </summary>
public sealed class VolumeAdmin
{
    private static readonly TimeSpan OutageTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan UsageTimeout = TimeSpan.FromSeconds(15);

    /// <summary>How long to wait for the usage of a pool whose I/O is blocked. A full pool still answers.</summary>
    private static readonly TimeSpan BlockedUsageTimeout = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan ScanTimeout = TimeSpan.FromSeconds(30);

    /// <summary>
    /// The <see cref="VolumeMoveOptions.QuotaDelay"/> for a pool with a quota. It is longer than the largest
    /// osd_mon_report_interval.
    /// </summary>
    private static readonly TimeSpan QuotaDelay = TimeSpan.FromSeconds(12);

    private readonly MonitorConnection _monitors;

    internal VolumeAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>Opens a pool's volumes. The result is valid until the <see cref="CairnAdmin"/> is disposed.</summary>
    public async Task<VolumePool> OpenPoolAsync(string pool, CancellationToken cancellationToken = default)
    {
        CairnClient client = await _monitors.GetOperationClientAsync(cancellationToken);
        return await VolumePool.OpenAsync(client, pool, cancellationToken);
    }

    /// <summary>Opens a pool's volumes by <see cref="VolumeInfo.PoolId"/>, which a rename does not change.</summary>
    /// <exception cref="PoolNotFoundException">The pool does not exist.</exception>
    public async Task<VolumePool> OpenPoolAsync(long pool, CancellationToken cancellationToken = default)
    {
        string name = await _monitors.GetPoolNameAsync(pool, cancellationToken);
        return await OpenPoolAsync(name, cancellationToken);
    }

    /// <summary>
    /// Attaches a volume to this host. If there is a passphrase and the volume is empty, it gets a LUKS header first.
    /// </summary>
    /// <remarks>Only that step connects to the cluster from this process.</remarks>
    public async Task<VolumeAttachment> AttachAsync(
        VolumePath path,
        VolumeAttachOptions options,
        CancellationToken cancellationToken = default
    )
    {
        VolumeAttacher attacher = new();
        bool isWritable = !options.IsReadOnly && path.Snapshot is null;
        try
        {
            return await attacher.AttachAsync($"{path}", options, cancellationToken);
        }
        catch (VolumeException e) when (e.Code == ErrorCode.NotEncrypted.GetName() && isWritable)
        {
            // The volume has no LUKS header yet, so it is formatted, and then attached again.
            await FormatLuksIfEmptyAsync(path, options, cancellationToken);
        }

        return await attacher.AttachAsync($"{path}", options, cancellationToken);
    }

    private async Task FormatLuksIfEmptyAsync(
        VolumePath path,
        VolumeAttachOptions options,
        CancellationToken cancellationToken
    )
    {
        VolumePool pool = await OpenPoolAsync(path.Pool, cancellationToken);

        // The suffix is an option for attaching, and is not part of the name.
        string name = path.Name.Replace(":shared", "");
        await using Volume volume = await pool.OpenAsync(name, cancellationToken: cancellationToken);
        bool wasFormatted = await volume.FormatLuksAsync(options.Passphrase, cancellationToken);
        if (wasFormatted)
        {
            _monitors.Notify($"volume {path} was empty, and is now encrypted with this key");
        }
    }

    /// <summary>Lists volumes by pool and name.</summary>
    /// <param name="pool">The pool, or null for all pools that this client can access.</param>
    public async Task<IReadOnlyList<VolumeReport>> ListAsync(
        string? pool = null,
        CancellationToken cancellationToken = default
    )
    {
        OsdMap map = await GetClientMapAsync(cancellationToken);
        IEnumerable<string> poolNames = pool is null
            ? map.Pools.Values.Select(static p => p.Name).Order(StringComparer.Ordinal)
            : [pool];

        List<VolumeReport> all = [];
        foreach (string name in poolNames)
        {
            VolumePool volumes = await OpenPoolAsync(name, cancellationToken);
            try
            {
                List<VolumeReport> reports = await ListPoolAsync(volumes, name, map, cancellationToken);
                all.AddRange(reports);
            }
            catch (CairnException e) when (e.Status == CairnStatus.PermissionDenied && pool is null)
            {
                // A listing of all pools skips those to which the client has no access.
            }
        }

        return all;
    }

    /// <summary>
    /// Lists volumes like <see cref="ListAsync"/>, each with the space that it uses, if that is known.
    /// </summary>
    /// <inheritdoc cref="ListAsync"/>
    public async Task<IReadOnlyList<VolumeReport>> ListWithUsageAsync(
        string? pool = null,
        CancellationToken cancellationToken = default
    )
    {
        IReadOnlyList<VolumeReport> reports = await ListAsync(pool, cancellationToken);
        IEnumerable<Task<VolumeReport[]>> queries = reports
            .GroupBy(static report => report.Volume.Pool)
            .Select(inPool => AddUsageAsync([.. inPool], cancellationToken));
        VolumeReport[][] byPool = await Task.WhenAll(queries);
        return [.. byPool.SelectMany(static inPool => inPool)];
    }

    /// <param name="reports">The volumes of one pool. There must be at least one.</param>
    private async Task<VolumeReport[]> AddUsageAsync(VolumeReport[] reports, CancellationToken cancellationToken)
    {
        VolumePool pool = await OpenPoolAsync(reports[0].Volume.Pool, cancellationToken);
        VolumeInfo[] volumes = [.. reports.Select(static report => report.Volume)];
        IReadOnlyList<long>? totals = await TryGetUsageAsync(
            pool.Space.GetTotalsAsync(volumes, GetUsageTimeout(reports[0]), cancellationToken)
        );
        return [.. reports.Select((report, i) => report with { UsedBytes = totals?[i] })];
    }

    /// <summary>Lists the volumes of one pool by name, each with the reason why its I/O is blocked, if any.</summary>
    private async Task<List<VolumeReport>> ListPoolAsync(
        VolumePool volumes,
        string pool,
        OsdMap map,
        CancellationToken cancellationToken
    )
    {
        // Finding the reason is expensive, so it is done only on demand: many pools have no volumes.
        Lazy<string?> blockedReason = new(() => GetBlockedIoReason(map, pool));

        Task<List<VolumeInfo>> listing = volumes.ListAsync(cancellationToken).ToListAsync(cancellationToken).AsTask();
        List<VolumeInfo> found = await WaitUnlessPoolIsBlockedAsync(pool, blockedReason, listing, cancellationToken);
        IEnumerable<VolumeInfo> sorted = found.OrderBy(static v => v.Name, StringComparer.Ordinal);
        return [.. sorted.Select(volume => new VolumeReport(volume, blockedReason.Value))];
    }

    /// <summary>Gets a volume with its lock owners, snapshots and schedule.</summary>
    /// <param name="countSpace">
    /// Whether to ask the OSDs for the space that is used. If that fails, the figures are null.
    /// </param>
    public async Task<VolumeReport> GetAsync(
        VolumePath path,
        bool countSpace = false,
        CancellationToken cancellationToken = default
    )
    {
        VolumePool volumes = await OpenPoolAsync(path.Pool, cancellationToken);
        OsdMap map = await GetClientMapAsync(cancellationToken);
        string? blockedReason = GetBlockedIoReason(map, path.Pool);
        VolumeInfo volume = await WaitUnlessPoolIsBlockedAsync(
            path.Pool,
            new Lazy<string?>(blockedReason),
            volumes.GetAsync(path.Name, cancellationToken),
            cancellationToken
        );
        VolumeReport report = new(volume, blockedReason) { LockOwners = [.. volumes.GetLockOwners(volume)] };

        IReadOnlyList<SnapshotRule> schedule = await volumes.Snapshots.GetRulesAsync(volume, cancellationToken);
        IReadOnlyList<VolumeSnapshot> snapshots = await volumes.Snapshots.ListAsync(volume, cancellationToken);

        NamespaceUsage? usage = null;
        if (countSpace)
        {
            usage = await TryGetUsageAsync(volumes.Space.GetAsync(volume, GetUsageTimeout(report), cancellationToken));
        }

        return report with
        {
            UsedBytes = usage?.TotalBytes,
            WrittenBytes = usage?.CurrentBytes,
            Schedule = schedule,
            Snapshots = [.. snapshots.Select(s => (s, usage?.BytesBySnapshot.GetValueOrDefault(s.Id)))],
        };
    }

    private static TimeSpan GetUsageTimeout(VolumeReport report) =>
        report.PoolProblem is null ? UsageTimeout : BlockedUsageTimeout;

    /// <summary>
    /// Awaits a query for usage. A failure only sends a notice, because a report is useful without it.
    /// </summary>
    private async Task<T?> TryGetUsageAsync<T>(Task<T?> query)
        where T : class
    {
        try
        {
            return await query;
        }
        catch (CairnException e) when (e.Status == CairnStatus.PermissionDenied)
        {
            // A viewer cannot ask the OSDs, which is not a fault. The report shows the usage as unknown.
            return null;
        }
        catch (CairnException e)
        {
            _monitors.Notify($"cannot get the space that is used: {e.Message}");
            return null;
        }
    }

    /// <summary>Creates a snapshot of volumes atomically, even across pools.</summary>
    /// <param name="name">The name of the snapshots, or null to identify them by number.</param>
    /// <param name="freeze">
    /// Whether to flush and briefly freeze the file systems that this host has mounted from the volumes.
    /// </param>
    /// <exception cref="AdminException">
    /// The freeze timed out. The snapshots exist, but are only crash-consistent.
    /// </exception>
    public async Task<IReadOnlyList<VolumeSnapshot>> CreateSnapshotsAsync(
        IReadOnlyCollection<VolumePath> volumes,
        string? name,
        bool freeze = false,
        CancellationToken cancellationToken = default
    )
    {
        Dictionary<string, VolumePool> pools = [];
        foreach (string pool in volumes.Select(static v => v.Pool).Distinct())
        {
            pools[pool] = await OpenPoolAsync(pool, cancellationToken);
        }

        Task<IReadOnlyList<VolumeSnapshot>> CreateAsync() =>
            CreateSnapshotGroupAsync(volumes, pools, name, cancellationToken);

        if (freeze)
        {
            return await CreateWhileFrozenAsync(volumes, CreateAsync, cancellationToken);
        }

        return await CreateAsync();
    }

    /// <summary>Creates a snapshot of each volume, all at the same instant.</summary>
    /// <param name="pools">The pools of the volumes, by name.</param>
    private static async Task<IReadOnlyList<VolumeSnapshot>> CreateSnapshotGroupAsync(
        IReadOnlyCollection<VolumePath> volumes,
        Dictionary<string, VolumePool> pools,
        string? name,
        CancellationToken cancellationToken
    )
    {
        (VolumePool, VolumeReference)[] members =
        [
            .. volumes.Select(v => (pools[v.Pool], VolumeReference.FromName(v.Name))),
        ];
        return await VolumeSnapshots.CreateGroupAsync(members, name, cancellationToken);
    }

    /// <summary>Creates snapshots while the file systems that this host has on the volumes are frozen.</summary>
    private static async Task<IReadOnlyList<VolumeSnapshot>> CreateWhileFrozenAsync(
        IReadOnlyCollection<VolumePath> volumes,
        Func<Task<IReadOnlyList<VolumeSnapshot>>> createSnapshots,
        CancellationToken cancellationToken
    )
    {
        // RunWhileFrozenAsync does not pass on the result of its action, so the action stores it here.
        IReadOnlyList<VolumeSnapshot> created = [];
        async Task CreateAndKeepResultAsync() => created = await createSnapshots();

        bool stayedFrozen = await new VolumeAttacher().RunWhileFrozenAsync(
            volumes.Select(static v => $"{v.Volume}"),
            () => Task.Run(CreateAndKeepResultAsync, cancellationToken),
            cancellationToken
        );
        if (!stayedFrozen)
        {
            throw new AdminException(
                ErrorCode.TimedOut,
                "the snapshot was created, but the freeze timed out and the file systems were thawed early; "
                    + "the snapshot is only crash-consistent, as if it had been taken without --freeze"
            );
        }

        return created;
    }

    /// <summary>Lists the extents that changed between a snapshot and a later one.</summary>
    /// <param name="from">The earlier snapshot. The path must name a snapshot, and not only a volume.</param>
    /// <param name="to">The later snapshot of the same volume, or null for its current contents.</param>
    public async Task<IReadOnlyList<VolumeExtent>> ListChangesAsync(
        VolumePath from,
        string? to,
        CancellationToken cancellationToken = default
    )
    {
        VolumePool volumes = await OpenPoolAsync(from.Pool, cancellationToken);
        VolumeSnapshot since = await volumes.Snapshots.GetAsync(from.Name, from.Snapshot!, cancellationToken);
        if (to is null)
        {
            await using Volume current = await volumes.OpenAsync(since.Volume, readOnly: true, cancellationToken);
            return await ListChangesSinceAsync(current, since, cancellationToken);
        }

        VolumeSnapshot until = await volumes.Snapshots.GetAsync(since.Volume, to, cancellationToken);
        if (since.Id > until.Id)
        {
            throw new AdminException(
                ErrorCode.Usage,
                $"snapshot {since} is newer than {until}; "
                    + $"specify the earlier one first: 'cairn volume diff {until} {since}'"
            );
        }

        if (since.Id == until.Id)
        {
            return [];
        }

        await using Volume later = await volumes.Snapshots.OpenAsync(since.Volume, $"{until.Id}", cancellationToken);
        return await ListChangesSinceAsync(later, since, cancellationToken);
    }

    private static async Task<IReadOnlyList<VolumeExtent>> ListChangesSinceAsync(
        Volume volume,
        VolumeSnapshot since,
        CancellationToken cancellationToken
    ) => await volume.MapChangesAsync(since.Id, 0, volume.Size, cancellationToken).ToListAsync(cancellationToken);

    /// <summary>
    /// Exports a volume or snapshot to a file, device or stream. A file is replaced only when the export is complete.
    /// </summary>
    /// <param name="path">The file or device, which is used if there is no stream.</param>
    /// <param name="isDiff">Whether to write a diff instead of a raw image.</param>
    /// <param name="since">The snapshot that the diff starts from, or null for the entire volume.</param>
    /// <returns>What was exported, and whether an existing file was replaced.</returns>
    public async Task<(VolumeInfo Volume, bool Replaced)> ExportAsync(
        VolumePath source,
        string path,
        Stream? stream,
        bool isDiff,
        string? since,
        TransferCounter count,
        CancellationToken cancellationToken = default
    )
    {
        VolumePool volumes = await OpenPoolAsync(source.Pool, cancellationToken);
        VolumeInfo volume = await GetVolumeOrSnapshotAsync(volumes, source, cancellationToken);
        VolumeExport export = new(volume, path, stream, isDiff, since);
        bool replaced = await new VolumeFileTransfer(_monitors).ExportAsync(export, count, cancellationToken);
        return (volume, replaced);
    }

    /// <summary>Creates a volume from a raw image. The size of a block device is detected.</summary>
    public Task<VolumeInfo> ImportAsync(
        VolumePath path,
        Stream input,
        VolumeImportOptions options,
        TransferCounter count,
        CancellationToken cancellationToken = default
    ) => new VolumeFileTransfer(_monitors).ImportAsync(path, input, options, count, cancellationToken);

    /// <summary>Applies a diff to a volume. See <see cref="VolumeTransfer.ImportDiffAsync"/>.</summary>
    public Task<DiffImportResult> ImportDiffAsync(
        VolumePath path,
        Stream input,
        bool force,
        TransferCounter count,
        CancellationToken cancellationToken = default
    ) => new VolumeFileTransfer(_monitors).ImportDiffAsync(path, input, force, count, cancellationToken);

    /// <summary>Begins to restore a volume to a snapshot. See <see cref="VolumeSnapshots.RestoreAsync"/>.</summary>
    public async Task<StartedOperation<VolumeSnapshot?>> BeginRestoreAsync(
        VolumeSnapshot snapshot,
        bool force,
        CancellationToken cancellationToken = default
    )
    {
        VolumePool pool = await OpenPoolAsync(snapshot.Volume.PoolId, cancellationToken);
        BegunOperation restore = await pool.Operations.BeginRestoreAsync(
            snapshot.Volume,
            $"{snapshot.Id}",
            force,
            cancellationToken
        );
        return new(restore.Id, RunAsync, restore.LeaveToClusterAsync);

        async Task<VolumeSnapshot?> RunAsync(TransferCounter count, CancellationToken token)
        {
            VolumeReply reply = await restore.RunAsync(count.CountData(), token);
            return pool.Snapshots.GetUndoSnapshot(reply);
        }
    }

    /// <summary>
    /// Sets a volume's size, and begins to free the data beyond its new end. If the size is not smaller than before,
    /// nothing is left to do. See <see cref="VolumePool.ResizeAsync"/>.
    /// </summary>
    public async Task<StartedOperation<VolumeInfo>> BeginShrinkAsync(
        VolumeInfo volume,
        long size,
        bool force,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentOutOfRangeException.ThrowIfNegative(size);
        VolumePool pool = await OpenPoolAsync(volume.PoolId, cancellationToken);
        if (!VolumePool.WouldShrink(volume, size))
        {
            VolumeInfo resized = await pool.ResizeAsync(volume, size, allowShrink: true, force, cancellationToken);
            return new(id: 0, (_, _) => Task.FromResult(resized), static () => Task.CompletedTask);
        }

        BegunOperation shrink = await pool.Operations.BeginShrinkAsync(volume, (ulong)size, force, cancellationToken);
        return new(shrink.Id, RunAsync, shrink.LeaveToClusterAsync);

        async Task<VolumeInfo> RunAsync(TransferCounter count, CancellationToken token)
        {
            VolumeReply reply = await shrink.RunAsync(count.CountData(), token);
            VolumeInfo shrunk = pool.ToInfo(reply);
            if (shrunk.Size >= size)
            {
                return shrunk;
            }

            // Another process has made the volume even smaller since it was looked up.
            return await pool.ResizeAsync(shrunk, size, cancellationToken: token);
        }
    }

    /// <summary>Begins to flatten a clone. See <see cref="VolumeClones.FlattenAsync"/>.</summary>
    public async Task<StartedOperation<VolumeInfo>> BeginFlattenAsync(
        VolumeInfo clone,
        CancellationToken cancellationToken = default
    )
    {
        VolumePool pool = await OpenPoolAsync(clone.PoolId, cancellationToken);
        BegunOperation flatten = await pool.Operations.BeginFlattenAsync(clone, cancellationToken);
        return new(flatten.Id, RunAsync, flatten.LeaveToClusterAsync);

        async Task<VolumeInfo> RunAsync(TransferCounter count, CancellationToken token)
        {
            VolumeUser? writer = clone.Users.FirstOrDefault(static user => user.OwnsLock && !user.RunsOperation);
            if (writer is not null && clone.CloneDepth > 0)
            {
                _monitors.Notify(
                    $"waiting for {writer.Process} on {writer.Host}, which has {clone} open, to flatten it; "
                        + "that continues if this command is interrupted"
                );
            }

            await flatten.RunAsync(count.CountData(), token);
            return await pool.GetAsync(clone, token);
        }
    }

    /// <summary>
    /// Begins to copy a snapshot, or this instant of a volume, to a new volume that does not depend on it.
    /// </summary>
    /// <remarks>
    /// The copy cannot be opened until it is complete. Holes stay holes. Snapshots, labels and limits are not copied.
    /// </remarks>
    public async Task<StartedOperation<VolumeInfo>> BeginCopyAsync(
        VolumePath from,
        VolumePath to,
        CancellationToken cancellationToken = default
    )
    {
        VolumePool volumes = await OpenPoolAsync(from.Pool, cancellationToken);
        VolumePool destination = await OpenPoolAsync(to.Pool, cancellationToken);
        Volume source = from.Snapshot is null
            ? await volumes.Snapshots.OpenTemporaryAsync(from.Name, cancellationToken)
            : await volumes.Snapshots.OpenAsync(from.Name, from.Snapshot, cancellationToken);

        BegunOperation copy;
        try
        {
            copy = await destination.Operations.BeginCopyAsync(to.Name, source, cancellationToken);
        }
        catch
        {
            await source.DisposeAsync();
            throw;
        }

        return new(copy.Id, RunAsync, LeaveAsync);

        async Task<VolumeInfo> RunAsync(TransferCounter count, CancellationToken token)
        {
            await using (source)
            {
                VolumeReply reply = await copy.RunAsync(count.CountData(), token);
                return destination.ToInfo(reply);
            }
        }

        async Task LeaveAsync()
        {
            await using (source)
            {
                await copy.LeaveToClusterAsync();
            }
        }
    }

    /// <summary>Begins to move a volume to another pool. See <see cref="VolumePool.MoveAsync"/>.</summary>
    /// <exception cref="AdminException">The volume does not fit.</exception>
    public async Task<StartedOperation<VolumeInfo>> BeginMoveAsync(
        VolumePath from,
        VolumePath to,
        bool force,
        CancellationToken cancellationToken = default
    )
    {
        VolumePool destination = await OpenPoolAsync(to.Pool, cancellationToken);
        VolumeReport source = await GetAsync(from, countSpace: true, cancellationToken);

        OsdMap map = await GetClientMapAsync(cancellationToken);
        ulong quota = map.FindPool(to.Pool)?.QuotaMaxBytes ?? 0;
        bool hasQuota = quota > 0;
        long availableBytes = await GetAvailableBytesAsync(to.Pool, quota, cancellationToken);
        VolumePool origin = await OpenPoolAsync(from.Pool, cancellationToken);
        long neededBytes = await GetBytesToMoveAsync(origin, source, cancellationToken);
        ThrowIfTooLarge(from, to, neededBytes, availableBytes);

        VolumeInfo afterward = source.Volume with { Pool = to.Pool, Name = to.Name };
        await new BackupAdmin(_monitors).AnnounceMoveAsync(source.Volume, afterward, cancellationToken);

        // A quota is enforced from the OSDs' periodic usage reports, so QuotaDelay allows time for the next report.
        VolumeMoveOptions options = new()
        {
            NewName = to.Name,
            Force = force,
            Notices = new NoticeForwarder(_monitors),
            QuotaDelay = hasQuota ? QuotaDelay : TimeSpan.Zero,
        };
        BegunOperation move = await VolumeMover.BeginAsync(
            origin,
            source.Volume,
            destination,
            options,
            cancellationToken
        );
        return new(move.Id, RunAsync, move.LeaveToClusterAsync);

        async Task<VolumeInfo> RunAsync(TransferCounter count, CancellationToken token)
        {
            VolumeReply reply = await move.RunAsync(count.CountData(), token);
            return destination.ToInfo(reply);
        }
    }

    /// <summary>
    /// Refuses to move a volume that does not fit into the destination pool with its snapshots.
    /// </summary>
    private static void ThrowIfTooLarge(VolumePath from, VolumePath to, long neededBytes, long availableBytes)
    {
        bool changesPool = from.Pool != to.Pool;
        if (changesPool && neededBytes > availableBytes)
        {
            throw new AdminException(
                ErrorCode.QuotaExceeded,
                $"cannot move volume {from}: it needs {UnitFormatter.FormatBytes(neededBytes)}, "
                    + $"but pool '{to.Pool}' has room for {UnitFormatter.FormatBytes(availableBytes)}; "
                    + "raise its quota, add disks, or cancel an unfinished move (see 'cairn operation ls')"
            );
        }
    }

    /// <summary>Returns the map that the shared client has now, without asking the monitors for a newer one.</summary>
    private async Task<OsdMap> GetClientMapAsync(CancellationToken cancellationToken)
    {
        CairnClient client = await _monitors.GetClientAsync(cancellationToken);
        return client.Map;
    }

    private static async Task<VolumeInfo> GetVolumeOrSnapshotAsync(
        VolumePool volumes,
        VolumePath path,
        CancellationToken cancellationToken
    )
    {
        if (path.Snapshot is null)
        {
            return await volumes.GetAsync(path.Name, cancellationToken);
        }

        VolumeSnapshot snapshot = await volumes.Snapshots.GetAsync(path.Name, path.Snapshot, cancellationToken);
        return snapshot.Volume;
    }

    /// <summary>Returns the reason why I/O to a pool is blocked, or null if it is not.</summary>
    private static string? GetBlockedIoReason(OsdMap map, string name)
    {
        if (map.Flags.HasFlag(OsdMapFlags.Pause))
        {
            return "I/O blocked: the cluster is paused";
        }

        Pool? pool = map.FindPool(name);
        if (pool is not null)
        {
            // The barrier PGs are simply all placement groups (PGs) of the pool.
            IEnumerable<PgId> poolPgs = TakeoverProtocol.GetBarrierPgs(map, pool.Id);
            int unavailablePgs = poolPgs.Count(pg => IsUnavailable(map.MapPg(pg), pool));
            if (unavailablePgs > 0)
            {
                return $"I/O blocked: {unavailablePgs} of {pool.PgNum} PGs are below min_size "
                    + "(see 'cairn health detail')";
            }

            if (pool.Flags.HasFlag(PoolFlags.Full))
            {
                return "writes blocked: the pool is full";
            }
        }

        if (map.Flags.HasFlag(OsdMapFlags.Full))
        {
            return "writes blocked: the cluster is full";
        }

        return null;
    }

    private static bool IsUnavailable(PgMapping mapping, Pool pool) =>
        !mapping.ActingPrimary.IsValid || mapping.Acting.Count(static osd => osd.IsValid) < pool.MinSize;

    /// <summary>Returns the space that a volume needs in another pool. What is unknown is taken as 0.</summary>
    private async Task<long> GetBytesToMoveAsync(VolumePool pool, VolumeReport source, CancellationToken token)
    {
        long usedBytes = source.UsedBytes ?? 0;
        bool isUsageKnown = source.UsedBytes is not null;
        if (!isUsageKnown)
        {
            _monitors.Notify($"cannot check whether the snapshots of {source.Volume} fit: their usage is unknown");
        }

        // A move flattens a clone, and only a scan shows how much of its parent's data the clone still reads.
        bool needsScan = !isUsageKnown || source.Volume.CloneDepth > 0;
        if (!needsScan || !source.IsReadable)
        {
            return usedBytes;
        }

        using TimeoutSource limit = new(ScanTimeout, _monitors.Time, token);
        try
        {
            long snapshotBytes = usedBytes - (source.WrittenBytes ?? 0);
            return snapshotBytes + await ScanDataBytesAsync(pool, source.Volume, limit.Token);
        }
        catch (Exception e) when (IsFailureOrTimeout(e, token))
        {
            _monitors.Notify($"cannot check whether all data of {source.Volume} fits");
            return usedBytes;
        }
    }

    private static async Task<long> ScanDataBytesAsync(
        VolumePool volumes,
        VolumeInfo info,
        CancellationToken cancellationToken
    )
    {
        await using Volume volume = await volumes.OpenAsync(info, readOnly: true, cancellationToken);
        ValueTask<long> dataBytes = volume
            .MapAsync(0, volume.Size, cancellationToken)
            .AggregateAsync(0L, static (sum, extent) => sum + (extent.IsData ? extent.Length : 0), cancellationToken);
        return await dataBytes.AsTask().WaitAsync(cancellationToken);
    }

    /// <summary>
    /// Returns the room in a pool, limited by its free space and by its quota. A pool whose usage is unknown counts as
    /// empty, with unlimited free space.
    /// </summary>
    /// <param name="quota">The pool's quota in bytes, or 0 if it has none.</param>
    private async Task<long> GetAvailableBytesAsync(string pool, ulong quota, CancellationToken cancellationToken)
    {
        Status.PoolUsage? usage = await TryGetPoolUsageAsync(pool, cancellationToken);
        ulong used = usage?.Bytes ?? 0;
        ulong available = usage?.AvailableBytes ?? (ulong)long.MaxValue;
        if (quota == 0)
        {
            return (long)available;
        }

        ulong remainingQuota = used < quota ? quota - used : 0;
        return (long)Math.Min(available, remainingQuota);
    }

    /// <returns>Null if the pool's free space is unknown, or if this client is not allowed to read it.</returns>
    private async Task<Status.PoolUsage?> TryGetPoolUsageAsync(string pool, CancellationToken cancellationToken)
    {
        try
        {
            SpaceUsage space = await new ClusterAdmin(_monitors).GetSpaceUsageAsync(cancellationToken);
            Status.PoolUsage? usage = space.Pools.FirstOrDefault(p => p.Name == pool);

            // The cluster reports the free space as 0 while it is unknown. If the pool is really full, a move waits.
            return usage is { AvailableBytes: > 0 } ? usage : null;
        }
        catch (AdminException e) when (e.Reason == ErrorCode.PermissionDenied)
        {
            _monitors.Notify($"cannot check the free space of pool '{pool}': {e.Message}");
            return null;
        }
    }

    /// <summary>Whether a call has failed or timed out, as opposed to being canceled by the caller.</summary>
    private static bool IsFailureOrTimeout(Exception error, CancellationToken callerToken) =>
        (error is CairnException or OperationCanceledException) && !callerToken.IsCancellationRequested;

    /// <summary>
    /// Awaits a read from a pool. During an outage the wait has a timeout, so that the user finds out what is wrong.
    /// </summary>
    /// <param name="problem">
    /// Why I/O to the pool is blocked, or null if it is not. It is evaluated only if the read is slow.
    /// </param>
    private async Task<T> WaitUnlessPoolIsBlockedAsync<T>(
        string pool,
        Lazy<string?> problem,
        Task<T> reading,
        CancellationToken token
    )
    {
        try
        {
            return await reading.WaitAsync(OutageTimeout, _monitors.Time, token);
        }
        catch (TimeoutException)
        {
            if (problem.Value is not null)
            {
                throw new AdminException(
                    ErrorCode.PgUnavailable,
                    $"cannot list the volumes in pool '{pool}': {problem.Value}"
                );
            }

            // The pool has no known problem, so the read is merely slow.
            return await reading.WaitAsync(token);
        }
    }

    private sealed class NoticeForwarder(MonitorConnection monitors) : IProgress<string>
    {
        public void Report(string value) => monitors.Notify(value);
    }
}
