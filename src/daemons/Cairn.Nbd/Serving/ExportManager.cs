using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Nbd.Protocol;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Exports volumes under the name POOL/VOLUME. A volume is opened when the first client connects and closed when the
/// last one disconnects.
/// </summary>
/// <param name="client">The cluster client that serves all exports.</param>
/// <param name="allowedExports">The volumes to export. If the list is empty, all are exported.</param>
/// <param name="isReadOnly">Whether all exports are read-only.</param>
/// <param name="isShared">
/// Whether other hosts may write concurrently to all volumes, not only to those that a client opens as shared.
/// </param>
/// <param name="endpointId">
/// The identifier of the endpoint at which clients reach this server and reached its predecessor.
/// </param>
/// <param name="writers">The writers in this process.</param>
internal sealed class ExportManager(
    CairnClient client,
    IReadOnlyList<ExportName> allowedExports,
    bool isReadOnly,
    bool isShared,
    string endpointId,
    LocalWriterRegistry writers,
    ILogger logger
)
{
    private readonly Lock _lock = new();
    private readonly SemaphoreSlim _listGate = new(1, 1);
    private readonly Dictionary<(long Pool, string Id, long Snapshot, VolumeMode Mode), Export> _open = [];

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
    /// <param name="resumed">What the client had open under this name, if it is reconnecting.</param>
    /// <exception cref="ExportException">The caller is not allowed to use this export.</exception>
    public async Task<ExportInfo> GetExportInfoAsync(
        string name,
        ClientPermissions? caller,
        bool includeSnapshots,
        ExportBinding? resumed,
        CancellationToken cancellationToken
    )
    {
        (VolumePool pool, VolumeInfo info, _) = await FindAsync(name, caller, resumed, cancellationToken)
            .ConfigureAwait(false);
        IReadOnlyList<VolumeSnapshot> snapshots = includeSnapshots
            ? await pool.Snapshots.ListAsync(info, cancellationToken).ConfigureAwait(false)
            : [];
        return new ExportInfo(info.ToString(), info.Size, IsReadOnly(info, caller))
        {
            Snapshots =
            [
                .. snapshots
                    .TakeWhile(s => s.Id != info.SnapshotId)
                    .Select(static s => KeyValuePair.Create(s.Label, s.Id)),
            ],
        };
    }

    /// <summary>
    /// Opens an export, or adds a reference if it is already open. Pass the result to <see cref="CloseAsync"/> when
    /// done.
    /// </summary>
    /// <param name="isNewClient">
    /// Whether the client is certain not to have used an earlier server. This is expensive to find out.
    /// </param>
    /// <inheritdoc cref="GetExportInfoAsync"/>
    public async Task<Export> OpenAsync(
        string name,
        ClientPermissions? caller,
        Func<bool> isNewClient,
        ExportBinding? resumed,
        CancellationToken cancellationToken
    )
    {
        (VolumePool pool, VolumeInfo info, bool shares) = await FindAsync(name, caller, resumed, cancellationToken)
            .ConfigureAwait(false);

        // A client asks for the same name when it reconnects, even if that is one from before a move.
        string path = resumed is null && ExportName.Parse(name) is { } given ? $"{given}" : $"{info}";
        Export export = await OpenAsync(
                pool,
                info,
                path,
                GetMode(IsReadOnly(info, caller), shares),
                isNewClient,
                cancellationToken
            )
            .ConfigureAwait(false);
        if (!IsAuthorized(export.Volume, caller))
        {
            await CloseAsync(export).ConfigureAwait(false);
            throw CreateAccessDeniedException($"the parent of '{name}'", caller);
        }

        if (
            resumed is { Snapshot: 0 }
            && export.Volume.Handle!.Record.GetInvalidationReason(resumed.Version, client.Entity, client.HostName)
                is { } reason
        )
        {
            await CloseAsync(export).ConfigureAwait(false);
            throw new VolumeException(ErrorCode.VolumeInvalidated, $"{reason}; restart this client");
        }

        return export;
    }

    /// <summary>
    /// Opens the volume of a device that an earlier process has served, regardless of its current name.
    /// </summary>
    /// <param name="snapshot">The snapshot ID, or 0 for the live volume.</param>
    /// <exception cref="VolumeNotFoundException">
    /// The volume or the snapshot no longer exists, or its content has been replaced.
    /// </exception>
    public async Task<Export> OpenAsync(
        long poolId,
        string id,
        long snapshot,
        bool shares,
        CancellationToken cancellationToken
    )
    {
        (VolumePool pool, VolumeInfo info) = await FindByIdAsync(poolId, id, snapshot, cancellationToken)
            .ConfigureAwait(false);
        try
        {
            VolumeMode mode = GetMode(IsReadOnly(info, null), shares);
            return await OpenAsync(pool, info, path: "", mode, isNewClient: null, cancellationToken)
                .ConfigureAwait(false);
        }
        catch (VolumeException e)
            when (e.Reason
                    is ErrorCode.VolumeInvalidated
                        or ErrorCode.VolumeRestoring
                        or ErrorCode.VolumeIncomplete
                        or ErrorCode.VolumeReadOnly
            )
        {
            throw new VolumeNotFoundException(e.Message, e.Reason);
        }
    }

    /// <param name="mayReconnect">Whether the client may reconnect to this server and resume.</param>
    public async Task CloseAsync(Export export, bool mayReconnect = false)
    {
        lock (_lock)
        {
            if (--export.ReferenceCount > 0)
            {
                return;
            }
        }

        // If the lock is released while a writer may still return, the monitors have to record whether another writer
        // intervenes.
        export.Volume.ClientsMayReconnect =
            mayReconnect
            || (
                export.Volume is { ExclusiveLock.AcquiredEpoch: > 0, Lost.IsCompleted: false }
                && WriterAdmissionPolicy.HasRecordedWriter(export.Volume)
            );
        try
        {
            await export.Volume.DisposeAsync().ConfigureAwait(false);
        }
        finally
        {
            lock (_lock)
            {
                var key = GetKey(export.Volume.Info, GetMode(export.Volume.IsReadOnly, export.Volume.IsShared));
                if (_open.GetValueOrDefault(key) == export)
                {
                    _open.Remove(key);
                }
            }

            export.SetClosed();
        }
    }

    /// <summary>
    /// Lists the exports that this client may use, in pages that are not empty. A page is fetched when it is needed.
    /// </summary>
    public async IAsyncEnumerable<string[]> ListAsync(
        ClientPermissions? caller,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        foreach (
            string pool in allowedExports.Count > 0
                ? allowedExports.Select(static n => n.Pool).Distinct()
                : client.Map.Pools.Values.Select(static p => p.Name)
        )
        {
            string after = "";
            do
            {
                (string[] names, after) = await ListPageAsync(pool, after, caller, cancellationToken)
                    .ConfigureAwait(false);
                if (names.Length > 0)
                {
                    yield return names;
                }
            } while (after.Length > 0);
        }
    }

    /// <summary>
    /// Whether the client may still use the volume according to the newest map. The server reads the ancestors of a
    /// clone with its own capabilities, so the client needs access to them too.
    /// </summary>
    public bool IsAuthorized(Volume volume, ClientPermissions? caller) =>
        caller is null
        || (
            Allows(caller, volume.Info, volume.IsReadOnly ? Access.Read : Access.Read | Access.Write)
            && volume.Ancestors.All(ancestor => Allows(caller, ancestor, Access.Read))
        );

    /// <summary>
    /// Returns the handles that are open for writing on an export's volume now, in all other processes.
    /// </summary>
    public async Task<VolumeHandle[]> ListWritableHandlesAsync(Export export, CancellationToken cancellationToken)
    {
        VolumeInfo info = export.Volume.Info;
        VolumeCommand describe = new()
        {
            Volumes =
            {
                new VolumeTarget { Pool = info.PoolId, Id = info.Id },
            },
            Describe = new(),
        };
        VolumeReply reply = await export
            .Volume.Handle!.Catalog.SendAsync(describe, cancellationToken)
            .ConfigureAwait(false);
        return [.. reply.Volumes[0].Handles.Where(h => h.Writable && h.Client.Id != client.Id)];
    }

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

    /// <summary>
    /// Each mode has its own export, so that no client inherits the mode of another. Only one of them can own the lock.
    /// </summary>
    private static (long, string, long, VolumeMode) GetKey(VolumeInfo info, VolumeMode mode) =>
        (info.Identity.Pool, info.Identity.Id, info.SnapshotId, mode);

    private static VolumeMode GetMode(bool readOnly, bool shares) =>
        readOnly ? VolumeMode.Read
        : shares ? VolumeMode.Write | VolumeMode.Shared
        : VolumeMode.Write;

    private static async Task<(VolumePool, VolumeInfo)> AtSnapshotAsync(
        Task<(VolumePool, VolumeInfo)> finding,
        string? snapshot,
        CancellationToken cancellationToken
    )
    {
        (VolumePool pool, VolumeInfo info) = await finding.ConfigureAwait(false);
        info = snapshot is null
            ? info
            : (await pool.Snapshots.GetAsync(info, snapshot, cancellationToken).ConfigureAwait(false)).Volume;
        return (pool, info);
    }

    private static ExportException CreateAccessDeniedException(string what, ClientPermissions? caller) =>
        new(
            OptionReplyType.Policy,
            $"{caller?.Entity} is not allowed to use {what}; check its capabilities with 'cairn auth get {caller?.Entity}'"
        );

    /// <param name="path">See <see cref="VolumeOpen.ExportName"/>.</param>
    /// <param name="isNewClient">Null for a device that is resumed, which refers to its volume by ID.</param>
    private async Task<Export> OpenAsync(
        VolumePool pool,
        VolumeInfo info,
        string path,
        VolumeMode mode,
        Func<bool>? isNewClient,
        CancellationToken cancellationToken
    )
    {
        while (true)
        {
            if (TryAddReference(GetKey(info, mode), out Export? existing))
            {
                if (await TryReuseExportAsync(existing!, isNewClient).ConfigureAwait(false))
                {
                    return existing!;
                }

                continue;
            }

            if (existing is not null)
            {
                // A process owns a volume's lock only once, so the close in progress would also release it for the new
                // user.
                await existing.Closed.WaitAsync(cancellationToken).ConfigureAwait(false);
                continue;
            }

            Export opened = await CreateExportAsync(pool, info, path, mode, isNewClient, cancellationToken)
                .ConfigureAwait(false);
            lock (_lock)
            {
                if (_open.TryAdd(GetKey(info, mode), opened))
                {
                    return opened;
                }
            }

            await opened.Volume.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Brings an open export up to date for a new client. If the client cannot use it, its reference is dropped.
    /// </summary>
    /// <returns>False if the export's handle has become invalid, so that the volume has to be opened again.</returns>
    private async Task<bool> TryReuseExportAsync(Export export, Func<bool>? isNewClient)
    {
        if (export.ResumeRefusal is { } refusal && isNewClient?.Invoke() != true)
        {
            await CloseAsync(export).ConfigureAwait(false);
            throw new VolumeException(refusal.Reason, refusal.Message);
        }

        try
        {
            await export.Volume.RefreshAsync().ConfigureAwait(false);
            return true;
        }
        catch (Exception e)
        {
            await CloseAsync(export).ConfigureAwait(false);
            if (e is VolumeException { Reason: ErrorCode.VolumeInvalidated })
            {
                return false;
            }

            throw;
        }
    }

    /// <summary>
    /// Opens a volume, unless its content was replaced while the client may have had it open through an earlier server.
    /// </summary>
    private async Task<Export> CreateExportAsync(
        VolumePool pool,
        VolumeInfo info,
        string path,
        VolumeMode mode,
        Func<bool>? isNewClient,
        CancellationToken cancellationToken
    )
    {
        string name = info.SnapshotId == 0 ? path : "";
        Task<Volume> TryOpenAsync(bool isResuming) =>
            pool.OpenAsync(
                info,
                info.SnapshotId == 0 ? "" : $"{info.SnapshotId}",
                mode,
                new VolumeOpen
                {
                    Endpoint = endpointId,
                    Resuming = isResuming,
                    ExportName = name,
                },
                cancellationToken
            );
        try
        {
            return new Export(await TryOpenAsync(isResuming: true).ConfigureAwait(false)) { ReferenceCount = 1 };
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.VolumeInvalidated && isNewClient?.Invoke() == true)
        {
            return new Export(await TryOpenAsync(isResuming: false).ConfigureAwait(false))
            {
                ReferenceCount = 1,
                ResumeRefusal = e,
            };
        }
    }

    /// <summary>
    /// Fetches one page at a time for all clients, and keeps only its names, because a client may never read them.
    /// </summary>
    private async Task<(string[] Names, string NextId)> ListPageAsync(
        string pool,
        string afterId,
        ClientPermissions? caller,
        CancellationToken cancellationToken
    )
    {
        await _listGate.WaitAsync(cancellationToken).ConfigureAwait(false);
        try
        {
            VolumePool volumes = await VolumePool.OpenAsync(client, pool, cancellationToken).ConfigureAwait(false);
            VolumeCommand list = new() { List = new VolumeList { AfterId = afterId } };
            VolumeReply page = await volumes.SendAsync(default, list, cancellationToken).ConfigureAwait(false);
            IEnumerable<string> names = page
                .Volumes.Select(v => VolumeInfo.From(volumes.Context, v.Record))
                .Where(v => Allows(caller, v, Access.Read))
                .Select(static v => v.ToString());
            return (
                [.. names.Where(name => allowedExports.Count == 0 || allowedExports.Any(n => n.ToString() == name))],
                page.NextId
            );
        }
        catch (CairnException e) when (e.Status is CairnStatus.PermissionDenied or CairnStatus.NoSuchPool)
        {
            return ([], ""); // The pool no longer exists, or this server has no access to it.
        }
        finally
        {
            _listGate.Release();
        }
    }

    /// <returns>
    /// Whether a reference was added. If not, the result is an export of the volume that is being closed, or null.
    /// </returns>
    private bool TryAddReference((long, string, long, VolumeMode Mode) key, out Export? export)
    {
        lock (_lock)
        {
            if (_open.TryGetValue(key, out export) && export.ReferenceCount > 0 && export.Volume.Lost.IsCompleted)
            {
                // Its current users keep it. A new user reopens the volume and may write to it again.
                _open.Remove(key);
                export = null;
            }

            Export? otherMode = _open.GetValueOrDefault(key with { Mode = key.Mode ^ VolumeMode.Shared });
            export ??= otherMode?.ReferenceCount == 0 ? otherMode : null;
            bool isOpen = export?.ReferenceCount > 0;
            if (isOpen)
            {
                export!.ReferenceCount++;
            }

            return isOpen;
        }
    }

    /// <summary>Resolves an export's name. A caller without access does not learn whether it exists.</summary>
    private async Task<(VolumePool Pool, VolumeInfo Info, bool Shares)> FindAsync(
        string name,
        ClientPermissions? caller,
        ExportBinding? resumed,
        CancellationToken cancellationToken
    )
    {
        ExportName? wanted = name.Length == 0 && allowedExports.Count == 1 ? allowedExports[0] : ExportName.Parse(name);
        string? volume = wanted?.ToString().Split('@')[0]; // Access to a volume includes its snapshots.
        ExportName[] offered = [.. allowedExports.Where(n => n.ToString() == volume || n == wanted)];
        if (wanted is not { } found || (allowedExports.Count > 0 && offered.Length == 0))
        {
            throw new ExportException(
                OptionReplyType.Unknown,
                $"export '{name}' does not exist; export names have the form POOL/NAME or POOL/NAME:shared"
            );
        }

        try
        {
            (VolumePool pool, VolumeInfo info) = await ResolveAsync(found, resumed, cancellationToken)
                .ConfigureAwait(false);
            return Allows(caller, info, Access.Read)
                ? (pool, info, isShared || found.IsShared || offered.Any(static n => n.IsShared))
                : throw CreateAccessDeniedException($"'{name}'", caller);
        }
        catch (CairnException)
            when (caller?.GetCaps(client.Map).Allows(Access.Read, found.Pool, VolumeNamespace.Prefix, "") == false)
        {
            throw CreateAccessDeniedException($"'{name}'", caller);
        }
    }

    /// <summary>
    /// A client that reconnects follows its volume through a rename. If another volume has taken the name, it is
    /// unknown which of the two the client means, since it might be opening a new disk.
    /// </summary>
    private async Task<(VolumePool, VolumeInfo)> ResolveAsync(
        ExportName name,
        ExportBinding? resumed,
        CancellationToken cancellationToken
    )
    {
        try
        {
            string[] parts = name.Volume.Split('@', 2);
            (VolumePool pool, VolumeInfo info) = await AtSnapshotAsync(
                    FindByNameAsync(name.Pool, parts[0], cancellationToken),
                    parts.ElementAtOrDefault(1),
                    cancellationToken
                )
                .ConfigureAwait(false);
            return resumed is null || (info.Identity, info.SnapshotId) == ((resumed.Pool, resumed.Id), resumed.Snapshot)
                ? (pool, info)
                : throw new VolumeException(
                    ErrorCode.VolumeInvalidated,
                    $"'{name}' no longer refers to the volume or snapshot that this client opened; restart this client"
                );
        }
        catch (CairnException e) when (resumed is not null && e is VolumeNotFoundException or PoolNotFoundException)
        {
            return await FindByIdAsync(resumed.Pool, resumed.Id, resumed.Snapshot, cancellationToken)
                .ConfigureAwait(false);
        }
    }

    /// <summary>
    /// A name also refers to the volume that had it before a move, even if its pool has been removed since.
    /// </summary>
    private async Task<(VolumePool, VolumeInfo)> FindByNameAsync(
        string pool,
        string name,
        CancellationToken cancellationToken
    )
    {
        Task<PoolContext> opening = client.OpenPoolAsync(pool, cancellationToken);
        await ((Task)opening).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        long id =
            opening.Exception?.InnerException is PoolNotFoundException
                ? -1
                : (await opening.ConfigureAwait(false)).PoolId;
        try
        {
            return await VolumePool
                .FindAsync(client, new VolumeTarget { Pool = id, Name = name }, $"{pool}/{name}", cancellationToken)
                .ConfigureAwait(false);
        }
        catch (PoolNotFoundException)
        {
            throw new PoolNotFoundException($"pool '{pool}' does not exist");
        }
    }

    private async Task<(VolumePool, VolumeInfo)> FindByIdAsync(
        long poolId,
        string id,
        long snapshot,
        CancellationToken cancellationToken
    )
    {
        try
        {
            return await AtSnapshotAsync(
                    VolumePool.FindAsync(client, poolId, id, cancellationToken),
                    snapshot == 0 ? null : $"{snapshot}",
                    cancellationToken
                )
                .ConfigureAwait(false);
        }
        catch (PoolNotFoundException)
        {
            throw new VolumeNotFoundException($"pool {poolId} of volume {id} no longer exists", ErrorCode.PoolNotFound);
        }
    }

    private bool IsReadOnly(VolumeInfo volume, ClientPermissions? caller) =>
        isReadOnly || volume.SnapshotId != 0 || !Allows(caller, volume, Access.Write);

    private bool Allows(ClientPermissions? caller, VolumeInfo volume, Access needed) =>
        caller is null
        || (
            client.Map is OsdMap map
            && !caller.IsBlocklisted(map, 0)
            && map.Pools.TryGetValue(volume.PoolId, out Pool? pool)
            && caller.GetCaps(map).Allows(needed, pool.Name, VolumeNamespace.GetName(volume.Id), "")
        );
}
