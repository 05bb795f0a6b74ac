using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Nbd.Protocol;
using Cairn.Objects.Operations;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Exports volumes under the name POOL/VOLUME. A volume is opened when the first client connects and closed when the last one disconnects.
/// </summary>
/// <param name="client">The cluster client that serves all exports.</param>
/// <param name="allowedExports">The volumes to export. If the list is empty, all are exported.</param>
/// <param name="isReadOnly">Whether all exports are read-only.</param>
/// <param name="isShared">
/// Whether other hosts may write concurrently to all volumes, not only to those that a client opens as shared.
/// </param>
/// <param name="endpointId">The identifier of the endpoint at which clients reach this server and reached its predecessor.</param>
/// <param name="writers">The writers in this process.</param>
internal sealed class ExportManager(
    CairnClient client, IReadOnlyList<ExportName> allowedExports, bool isReadOnly, bool isShared, string endpointId,
    LocalWriterRegistry writers, ILogger logger)
{
    private readonly ConcurrentDictionary<long, VolumePool> _pools = [];
    private readonly Lock _lock = new();
    private readonly Dictionary<string, Export> _open = [];

    /// <summary>Determines which clients may write.</summary>
    public WriterAdmissionPolicy WriterAdmissionPolicy { get; } = new(endpointId, writers);

    /// <summary>The exports that are in use.</summary>
    public IReadOnlyList<Export> Open
    {
        get
        {
            lock (_lock)
            {
                return [.. _open.Values];
            }
        }
    }

    /// <summary>Describes an export without opening it.</summary>
    /// <param name="caller">The authenticated client, or null for a local client.</param>
    /// <param name="includeSnapshots">See <see cref="ExportInfo.Snapshots"/>.</param>
    /// <exception cref="ExportException">The caller is not allowed to use this export.</exception>
    public async Task<ExportInfo> GetExportInfoAsync(
        string name, ClientPermissions? caller, bool includeSnapshots, CancellationToken cancellationToken)
    {
        (VolumePool pool, string volume, _) = await ResolveExportAsync(name, cancellationToken).ConfigureAwait(false);
        VolumeInfo info = await GetVolumeInfoAsync(pool, volume, cancellationToken).ConfigureAwait(false);
        return !IsAuthorized(info, caller)
            ? throw CreateAccessDeniedException(name, caller)
            : new ExportInfo(info.ToString(), info.Size, IsReadOnly(info))
        {
            Snapshots = includeSnapshots ? await ListEarlierSnapshotsAsync(pool, info, cancellationToken).ConfigureAwait(false) : [],
        };
    }

    /// <summary>
    /// Opens an export, or adds a reference if it is already open. Pass the result to <see cref="CloseAsync"/> when done.
    /// </summary>
    /// <inheritdoc cref="GetExportInfoAsync" path="/exception"/>
    public async Task<Export> OpenAsync(string name, ClientPermissions? caller, CancellationToken cancellationToken)
    {
        (VolumePool pool, string volume, bool shares) = await ResolveExportAsync(name, cancellationToken).ConfigureAwait(false);
        return await OpenAsync(
            pool, () => GetVolumeInfoAsync(pool, volume, cancellationToken), shares, caller, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Opens a volume by its ID for a local user, regardless of its current name.</summary>
    /// <param name="snapshot">The snapshot ID, or 0 for the live volume.</param>
    /// <exception cref="VolumeNotFoundException">The volume or the snapshot no longer exists.</exception>
    public async Task<Export> OpenAsync(long poolId, string id, long snapshot, bool shares, CancellationToken cancellationToken)
    {
        string name = client.Map.Pools.GetValueOrDefault(poolId)?.Name
            ?? throw new VolumeNotFoundException($"pool {poolId} of volume {id} no longer exists", ErrorCode.PoolNotFound);
        VolumePool pool = await GetPoolAsync(name, cancellationToken).ConfigureAwait(false);
        return await OpenAsync(pool, FindAsync, shares, caller: null, cancellationToken).ConfigureAwait(false);

        async Task<VolumeInfo> FindAsync()
        {
            VolumeInfo live = await pool.GetByIdAsync(id, cancellationToken).ConfigureAwait(false);
            return snapshot == 0
                ? live
                : await GetVolumeInfoAsync(pool, $"{live.Name}@{snapshot}", cancellationToken).ConfigureAwait(false);
        }
    }

    /// <param name="mayReconnect">Whether the client may reconnect to this server and resume.</param>
    public async Task CloseAsync(Export export, bool mayReconnect = false)
    {
        lock (_lock)
        {
            export.Volume.ClientsMayReconnect = mayReconnect; // The last client to disconnect determines this.
            if (--export.ReferenceCount > 0)
            {
                return;
            }
        }

        try
        {
            await export.Volume.DisposeAsync().ConfigureAwait(false);
        }
        finally
        {
            lock (_lock)
            {
                if (_open.GetValueOrDefault(export.Volume.Info.Key) == export)
                {
                    _open.Remove(export.Volume.Info.Key);
                }
            }

            export.SetClosed();
        }
    }

    /// <summary>Lists the exports that this client may use.</summary>
    public async Task<IReadOnlyList<string>> ListAsync(ClientPermissions? caller, CancellationToken cancellationToken)
    {
        List<string> names = [];
        foreach (string pool in allowedExports.Count > 0
            ? allowedExports.Select(static n => n.Pool).Distinct()
            : client.Map.Pools.Values.Select(static p => p.Name))
        {
            try
            {
                VolumePool volumes = await GetPoolAsync(pool, cancellationToken).ConfigureAwait(false);
                await foreach (VolumeInfo volume in volumes.ListAsync(cancellationToken).ConfigureAwait(false))
                {
                    if (IsAuthorized(volume, caller)
                        && (allowedExports.Count == 0 || allowedExports.Any(n => n.ToString() == volume.ToString())))
                    {
                        names.Add(volume.ToString());
                    }
                }
            }
            catch (CairnException e) when (e.Status is CairnStatus.PermissionDenied or CairnStatus.NoSuchPool)
            {
                // The pool no longer exists, or this server has no access to it.
            }
        }

        return names;
    }

    /// <summary>
    /// Whether the client may still use the volume according to the newest map. Revoking capabilities also affects connected clients.
    /// </summary>
    public bool IsAuthorized(VolumeInfo volume, ClientPermissions? caller) =>
        caller is null || (client.Map is var map && !caller.IsBlocklisted(map, 0)
            && caller.GetCaps(map).Allows(
                IsReadOnly(volume) ? Access.Read : Access.Read | Access.Write, volume.Pool, volume.Namespace, ""));

    /// <summary>Logs when volumes become blocked or resume.</summary>
    public void LogBlockedVolumes()
    {
        foreach (Export export in Open)
        {
            string? reason = export.Volume.WaitReason;
            if (reason is not null && export.LoggedWaitReason is null)
            {
                logger.VolumeBlocked(export.Volume.Info.ToString(), reason);
            }
            else if (reason is null && export.LoggedWaitReason is not null)
            {
                logger.VolumeResumed(export.Volume.Info.ToString());
            }

            export.LoggedWaitReason = reason;
        }
    }

    private async Task<Export> OpenAsync(
        VolumePool pool, Func<Task<VolumeInfo>> find, bool shares, ClientPermissions? caller, CancellationToken cancellationToken)
    {
        while (true)
        {
            VolumeInfo info = await find().ConfigureAwait(false);
            if (!IsAuthorized(info, caller))
            {
                throw CreateAccessDeniedException(info.ToString(), caller);
            }

            bool openShared = shares && !IsReadOnly(info);
            if (TryAddReference(info.Key, out Export? shared))
            {
                if (!openShared || shared!.Volume.IsShared)
                {
                    return shared!;
                }

                await CloseAsync(shared).ConfigureAwait(false);
                throw new ExportException(
                    OptionReplyType.Policy, $"volume {info} is already open on this server in exclusive mode and cannot be shared");
            }

            if (shared is not null)
            {
                // Wait for the close to finish. A process owns a volume's lock only once, so the close would also release it for the new
                // user.
                await shared.Closed.WaitAsync(cancellationToken).ConfigureAwait(false);
                continue;
            }

            Volume volume = await (info.Snapshot.Length > 0
                ? pool.Snapshots.OpenAsync(info.Name, info.Snapshot, cancellationToken)
                : pool.OpenAsync(info.Name, isReadOnly, openShared, cancellationToken)).ConfigureAwait(false);
            Export opened = new(pool, volume) { ReferenceCount = 1 };
            lock (_lock)
            {
                if (_open.TryAdd(info.Key, opened))
                {
                    return opened;
                }
            }

            await opened.Volume.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <returns>Whether a reference was added. If not, the export is being closed or is not open.</returns>
    private bool TryAddReference(string key, out Export? export)
    {
        lock (_lock)
        {
            if (_open.TryGetValue(key, out export) && export.ReferenceCount > 0 && export.Volume.Lost.IsCompleted)
            {
                // Its current users may still read. A new user reopens the volume and may write to it again.
                _open.Remove(key);
                export = null;
            }

            bool isShared = export?.ReferenceCount > 0;
            if (isShared)
            {
                export!.ReferenceCount++;
            }

            return isShared;
        }
    }

    private async Task<(VolumePool Pool, string Volume, bool Shares)> ResolveExportAsync(string name, CancellationToken cancellationToken)
    {
        ExportName? wanted = name.Length == 0 && allowedExports.Count == 1 ? allowedExports[0] : ExportName.Parse(name);
        string? volume = wanted?.ToString().Split('@')[0]; // Access to a volume includes its snapshots.
        ExportName[] offered = [.. allowedExports.Where(n => n.ToString() == volume || n == wanted)];
        if (wanted is not { } found || (allowedExports.Count > 0 && offered.Length == 0))
        {
            throw new ExportException(
                OptionReplyType.Unknown, $"export '{name}' does not exist; export names have the form POOL/NAME or POOL/NAME:shared");
        }

        bool shares = isShared || found.IsShared || offered.Any(static n => n.IsShared);
        return (await GetPoolAsync(found.Pool, cancellationToken).ConfigureAwait(false), found.Volume, shares);
    }

    private async Task<VolumePool> GetPoolAsync(string name, CancellationToken cancellationToken)
    {
        long? id = client.Map.FindPool(name)?.Id;
        if (id is { } poolId && _pools.TryGetValue(poolId, out VolumePool? pool))
        {
            return pool;
        }

        pool = await VolumePool.OpenAsync(client, name, endpointId, cancellationToken).ConfigureAwait(false);
        return _pools.GetOrAdd(pool.Id, pool);
    }

    private bool IsReadOnly(VolumeInfo volume) => isReadOnly || volume.Snapshot.Length > 0;

    /// <param name="volume">The volume's name, optionally followed by "@" and a snapshot's name.</param>
    private static async Task<VolumeInfo> GetVolumeInfoAsync(VolumePool pool, string volume, CancellationToken cancellationToken) =>
        volume.Split('@', 2) is [var name, var snapshot]
            ? (await pool.Snapshots.GetAsync(name, snapshot, cancellationToken).ConfigureAwait(false)).Volume
            : await pool.GetAsync(volume, cancellationToken).ConfigureAwait(false);

    private static async Task<IReadOnlyList<KeyValuePair<string, long>>> ListEarlierSnapshotsAsync(
        VolumePool pool, VolumeInfo volume, CancellationToken cancellationToken) =>
        [
            .. (await pool.Snapshots.ListAsync(volume.Name, cancellationToken).ConfigureAwait(false))
                .TakeWhile(s => s.Label != volume.Snapshot).Select(static s => KeyValuePair.Create(s.Label, s.Id)),
        ];

    private static ExportException CreateAccessDeniedException(string name, ClientPermissions? caller) =>
        new(OptionReplyType.Policy,
            $"{caller?.Entity} is not allowed to use '{name}'; check its capabilities with 'cairn auth get {caller?.Entity}'");
}
