using System.Diagnostics.CodeAnalysis;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Volumes;
using Cairn.Nbd.Protocol;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Exports volumes under the name POOL/VOLUME. A volume is opened when the first client connects and closed when the
/// last one disconnects.
/// </summary>
/// <remarks>
/// Clients that use the same volume in the same mode share one reference-counted <see cref="Export"/>. An export whose
/// count has reached zero stays in the table until its volume is closed, so that a new client waits for that before it
/// opens the volume again.
/// </remarks>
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
    private readonly Dictionary<ExportKey, Export> _open = [];
    private readonly ExportResolver _resolver = new(client, allowedExports, isReadOnly, isShared);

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
        ResolvedExport found = await _resolver
            .FindAsync(name, caller, resumed, cancellationToken)
            .ConfigureAwait(false);
        VolumeInfo info = found.Info;

        IReadOnlyList<VolumeSnapshot> snapshots = [];
        if (includeSnapshots)
        {
            snapshots = await found.Pool.Snapshots.ListAsync(info, cancellationToken).ConfigureAwait(false);
        }

        // If the export is a snapshot, only those before it are included. The live volume gets all of them.
        IEnumerable<VolumeSnapshot> earlier = snapshots.TakeWhile(snapshot => snapshot.Id != info.SnapshotId);
        return new ExportInfo(info.ToString(), info.Size, _resolver.IsReadOnly(info, caller))
        {
            Snapshots = [.. earlier.Select(static snapshot => KeyValuePair.Create(snapshot.Label, snapshot.Id))],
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
        // For a client that is reconnecting, resumed is what it had open under this name. Otherwise it is null.
        ResolvedExport found = await _resolver
            .FindAsync(name, caller, resumed, cancellationToken)
            .ConfigureAwait(false);

        // This is the name that the client is expected to ask for if it reconnects later.
        string path = GetReconnectName(name, found.Info, isResuming: resumed is not null);
        VolumeMode mode = GetMode(_resolver.IsReadOnly(found.Info, caller), found.IsShared);
        OpenRequest request = new(found.Pool, found.Info, path, mode, isNewClient);
        Export export = await ReuseOrCreateExportAsync(request, cancellationToken).ConfigureAwait(false);

        Invariant.Require(
            mode != VolumeMode.Read || export.Volume.IsReadOnly,
            $"a client that may only read '{name}' was given a writable export"
        );

        // The caller also needs access to a clone's ancestors, which are known only now that the volume is open.
        if (!IsAuthorized(export.Volume, caller))
        {
            await CloseAsync(export).ConfigureAwait(false);
            throw ExportResolver.CreateAccessDeniedException($"the parent of '{name}'", caller);
        }

        // A reconnecting client is refused if the volume has changed in a way that invalidates what it had open.
        string? invalidationReason = GetInvalidationReason(export, resumed);
        if (invalidationReason is not null)
        {
            await CloseAsync(export).ConfigureAwait(false);
            throw new VolumeException(ErrorCode.VolumeInvalidated, $"{invalidationReason}; restart this client");
        }

        return export;
    }

    /// <summary>
    /// Returns the name that a client is expected to ask for when it reconnects. That is the name it has requested,
    /// even one from before a move. For a client that is resuming, the volume's current name is used instead.
    /// </summary>
    private static string GetReconnectName(string name, VolumeInfo info, bool isResuming)
    {
        ExportName? requestedName = isResuming ? null : ExportName.Parse(name);
        return requestedName?.ToString() ?? info.ToString();
    }

    /// <summary>
    /// Opens the volume of a device that an earlier process has served, regardless of its current name.
    /// </summary>
    /// <param name="poolId">The ID of the volume's pool.</param>
    /// <param name="id">The volume's ID.</param>
    /// <param name="snapshot">The snapshot ID, or 0 for the live volume.</param>
    /// <param name="shares">Whether other hosts may write to the volume at the same time.</param>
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
        (VolumePool pool, VolumeInfo info) = await _resolver
            .FindByIdAsync(poolId, id, snapshot, cancellationToken)
            .ConfigureAwait(false);
        try
        {
            // A device does not have a client: it uses this server's capabilities (a null caller), has no name to
            // reconnect under (an empty path), and never counts as a new client.
            VolumeMode mode = GetMode(_resolver.IsReadOnly(info, caller: null), shares);
            OpenRequest request = new(pool, info, Path: "", mode, IsNewClient: null);
            return await ReuseOrCreateExportAsync(request, cancellationToken).ConfigureAwait(false);
        }
        catch (VolumeException e) when (PreventsResume(e.Reason))
        {
            // The device can no longer use the volume, which the caller treats like a deleted one.
            throw new VolumeNotFoundException(e.Message, e.Reason);
        }
    }

    /// <summary>Drops a reference to an export, and closes its volume if that was the last one.</summary>
    /// <param name="mayReconnect">Whether the client may reconnect to this server and resume.</param>
    public async Task CloseAsync(Export export, bool mayReconnect = false)
    {
        lock (_lock)
        {
            Invariant.Require(
                export.ReferenceCount > 0,
                $"the export of volume {export.Volume.Info} is closed more often than it was opened"
            );
            export.ReferenceCount--;
            if (export.ReferenceCount > 0)
            {
                return;
            }
        }

        // Closing the volume releases its lock. A client that wrote to it may reconnect with cached data, so the flag
        // has the monitors record whether another writer makes that data stale in the meantime.
        Volume volume = export.Volume;
        volume.ClientsMayReconnect =
            mayReconnect || (OwnsLock(volume) && WriterAdmissionPolicy.HasRecordedWriter(volume));
        try
        {
            await volume.DisposeAsync().ConfigureAwait(false);
        }
        finally
        {
            RemoveClosedExport(export);
            export.SetClosed();
        }
    }

    /// <inheritdoc cref="ExportResolver.ListAsync"/>
    public IAsyncEnumerable<string[]> ListAsync(ClientPermissions? caller, CancellationToken cancellationToken) =>
        _resolver.ListAsync(caller, cancellationToken);

    /// <inheritdoc cref="ExportResolver.IsAuthorized"/>
    public bool IsAuthorized(Volume volume, ClientPermissions? caller) => _resolver.IsAuthorized(volume, caller);

    /// <summary>
    /// Returns the handles that are open for writing on an export's volume now, in all other processes.
    /// </summary>
    public async Task<VolumeHandle[]> ListWritableHandlesAsync(Export export, CancellationToken cancellationToken)
    {
        VolumeInfo info = export.Volume.Info;
        VolumeTarget target = new() { Pool = info.PoolId, Id = info.Id };
        VolumeCommand describe = new() { Volumes = { target }, Describe = new() };
        VolumeReply reply = await export
            .Volume.Handle!.Catalog.SendAsync(describe, cancellationToken)
            .ConfigureAwait(false);
        return [.. reply.Volumes[0].Handles.Where(handle => handle.Writable && handle.Client.Id != client.Id)];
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

    private static ExportKey GetKey(VolumeInfo info, VolumeMode mode) =>
        new(info.Identity.Pool, info.Identity.Id, info.SnapshotId, mode);

    private static VolumeMode GetMode(bool readOnly, bool shares)
    {
        if (readOnly)
        {
            return VolumeMode.Read;
        }

        return shares ? VolumeMode.Write | VolumeMode.Shared : VolumeMode.Write;
    }

    private static bool OwnsLock(Volume volume) => volume.ExclusiveLock.AcquiredEpoch > 0 && !volume.Lost.IsCompleted;

    /// <summary>Whether a failure to open a device's volume is treated as if the volume no longer existed.</summary>
    private static bool PreventsResume(ErrorCode reason) =>
        reason
            is ErrorCode.VolumeInvalidated
                or ErrorCode.VolumeRestoring
                or ErrorCode.VolumeIncomplete
                or ErrorCode.VolumeReadOnly;

    /// <summary>
    /// Returns why a reconnecting client can no longer use the live volume that it had open, or null if it can.
    /// </summary>
    private string? GetInvalidationReason(Export export, ExportBinding? resumed)
    {
        if (resumed is null || resumed.Snapshot != 0)
        {
            return null;
        }

        return export.Volume.Handle!.Record.GetInvalidationReason(resumed.Version, client.Entity, client.HostName);
    }

    /// <summary>
    /// Returns an export with one reference for the caller. It shares an open export if there is one, waits for one
    /// that is being closed, and otherwise opens the volume.
    /// </summary>
    private async Task<Export> ReuseOrCreateExportAsync(OpenRequest request, CancellationToken cancellationToken)
    {
        ExportKey key = GetKey(request.Info, request.Mode);
        while (true)
        {
            if (TryAddReference(key, out Export? existing, out Export? closing))
            {
                bool isUsable = await TryReuseExportAsync(existing, request).ConfigureAwait(false);
                if (isUsable)
                {
                    return existing;
                }

                // The export's handle has become invalid, and the reference has been dropped again.
                continue;
            }

            if (closing is not null)
            {
                // The volume's lock belongs to the whole process. If the volume were opened now, the close in progress
                // would release the new export's lock too.
                await closing.Closed.WaitAsync(cancellationToken).ConfigureAwait(false);
                continue;
            }

            Export opened = await CreateExportAsync(request, cancellationToken).ConfigureAwait(false);
            if (TryRegister(key, opened))
            {
                return opened;
            }

            // Another client has opened the volume at the same time, so the next iteration finds its export.
            await opened.Volume.DisposeAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Adds an export to the table, unless another one already has its key.</summary>
    private bool TryRegister(ExportKey key, Export export)
    {
        lock (_lock)
        {
            return _open.TryAdd(key, export);
        }
    }

    /// <summary>
    /// Refreshes an open export for another client, for which the caller has already added a reference. If the client
    /// cannot use the export, that reference is dropped.
    /// </summary>
    /// <returns>False if the export's handle has become invalid, so that the volume has to be opened again.</returns>
    private async Task<bool> TryReuseExportAsync(Export export, OpenRequest request)
    {
        // ResumeRefusal is set if the volume's content was replaced while clients of an earlier server may have had it
        // open. Only a new client, which cannot have seen the old content, may then use the export.
        VolumeException? refusal = export.ResumeRefusal;
        if (refusal is not null && !request.IsFromNewClient())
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
    private async Task<Export> CreateExportAsync(OpenRequest request, CancellationToken cancellationToken)
    {
        try
        {
            Volume volume = await OpenVolumeAsync(request, isResuming: true, cancellationToken).ConfigureAwait(false);
            return new Export(volume) { ReferenceCount = 1 };
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.VolumeInvalidated && request.IsFromNewClient())
        {
            // This client has not seen the old content, but the export must still refuse clients that may have.
            Volume volume = await OpenVolumeAsync(request, isResuming: false, cancellationToken).ConfigureAwait(false);
            return new Export(volume) { ReferenceCount = 1, ResumeRefusal = e };
        }
    }

    /// <param name="isResuming">See <see cref="VolumeOpen.Resuming"/>.</param>
    private Task<Volume> OpenVolumeAsync(OpenRequest request, bool isResuming, CancellationToken cancellationToken)
    {
        bool isSnapshot = request.Info.SnapshotId != 0;
        string snapshot = isSnapshot ? $"{request.Info.SnapshotId}" : "";
        VolumeOpen open = new()
        {
            Endpoint = endpointId,
            Resuming = isResuming,
            ExportName = isSnapshot ? "" : request.Path,
        };
        return request.Pool.OpenAsync(request.Info, snapshot, request.Mode, open, cancellationToken);
    }

    /// <summary>
    /// Adds a reference to the export with this key, if it is open and usable. An export without references is being
    /// closed.
    /// </summary>
    /// <param name="export">The export, if a reference was added.</param>
    /// <param name="closing">Otherwise, an export of the same volume that is being closed, if there is one.</param>
    private bool TryAddReference(ExportKey key, [NotNullWhen(true)] out Export? export, out Export? closing)
    {
        export = null;
        closing = null;
        lock (_lock)
        {
            if (_open.TryGetValue(key, out Export? found))
            {
                if (found.ReferenceCount <= 0)
                {
                    closing = found;
                    return false;
                }

                if (!found.Volume.Lost.IsCompleted)
                {
                    found.ReferenceCount++;
                    export = found;
                    return true;
                }

                // The export has lost its lock. Its current users keep it, but a new user reopens the volume and may
                // write to it again.
                _open.Remove(key);
            }

            // The volume's shared and exclusive exports use the same lock, so one in the other mode must finish closing
            // too.
            closing = FindClosingExportInOtherMode(key);
            return false;
        }
    }

    /// <summary>
    /// Returns the volume's exclusive export for a shared key, or the reverse, if that export is being closed. Both use
    /// the same volume lock. The caller holds <see cref="_lock"/>.
    /// </summary>
    private Export? FindClosingExportInOtherMode(ExportKey key)
    {
        ExportKey otherModeKey = key with { Mode = key.Mode ^ VolumeMode.Shared };
        Export? otherMode = _open.GetValueOrDefault(otherModeKey);
        return otherMode?.ReferenceCount == 0 ? otherMode : null;
    }

    /// <summary>Removes an export from the table, unless a newer one has taken its place.</summary>
    private void RemoveClosedExport(Export export)
    {
        lock (_lock)
        {
            VolumeMode mode = GetMode(export.Volume.IsReadOnly, export.Volume.IsShared);
            ExportKey key = GetKey(export.Volume.Info, mode);
            if (_open.GetValueOrDefault(key) == export)
            {
                _open.Remove(key);
            }
        }
    }

    /// <summary>
    /// Each mode has its own export, so that no client inherits the mode of another. Only one of them can own the lock.
    /// </summary>
    private readonly record struct ExportKey(long Pool, string Id, long Snapshot, VolumeMode Mode);

    /// <summary>What a client or a device wants to open.</summary>
    /// <param name="Path">See <see cref="VolumeOpen.ExportName"/>.</param>
    /// <param name="IsNewClient">Null for a device that is resumed, which refers to its volume by ID.</param>
    private readonly record struct OpenRequest(
        VolumePool Pool,
        VolumeInfo Info,
        string Path,
        VolumeMode Mode,
        Func<bool>? IsNewClient
    )
    {
        /// <summary>
        /// Whether the client is certain not to have used an earlier server. This is expensive to find out.
        /// </summary>
        public bool IsFromNewClient() => IsNewClient is not null && IsNewClient();
    }
}
