using Cairn.Client;
using Cairn.Common;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Messaging;
using Cairn.Nbd.Protocol;
using Cairn.Volumes;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd.Serving;

/// <summary>
/// Gives NBD clients the volumes that they ask for by name. A client also reconnects by name, which may refer to other
/// content by then, so it gets either what it had open or an error.
/// </summary>
internal sealed class ExportManager(ExportResolver resolver, GuestTable guests, ILogger logger)
{
    public ExportResolver Resolver => resolver;

    public GuestTable Guests => guests;

    /// <summary>
    /// Waits until this process serves the volume's block device, if the previous one has left one. Until then, the
    /// monitors would take the device for that of a failed server, and let a client take its lock.
    /// </summary>
    public Func<VolumeInfo, Task> WaitForDeviceAsync { get; init; } = static _ => Task.CompletedTask;

    /// <summary>Describes an open export for the handshake.</summary>
    public static ExportInfo Describe(Export export)
    {
        VolumeMode mode = ExportRequest.GetMode(export.Volume.IsReadOnly, export.Volume.IsShared);
        return Describe(export.Guest, export.Volume.Info, mode);
    }

    /// <summary>Describes an export without opening it.</summary>
    /// <param name="includeSnapshots">See <see cref="ExportInfo.Snapshots"/>.</param>
    /// <exception cref="ExportException">The peer is not allowed to use this export.</exception>
    /// <exception cref="CairnException">The volume does not exist, or the peer cannot reconnect to it.</exception>
    public async Task<ExportInfo> GetExportInfoAsync(
        string name,
        NbdPeer peer,
        bool includeSnapshots,
        CancellationToken cancellationToken
    )
    {
        ExportRequest request = await ResolveAsync(name, peer, cancellationToken).NoContext();
        VolumeInfo info = request.Info;

        IReadOnlyList<VolumeSnapshot> snapshots = [];
        if (includeSnapshots)
        {
            snapshots = await request.Pool.Snapshots.ListAsync(info, cancellationToken).NoContext();
        }

        // If the export is a snapshot, only those before it are included. The live volume gets all of them.
        IEnumerable<VolumeSnapshot> earlier = snapshots.TakeWhile(snapshot => snapshot.Id != info.SnapshotId);
        return Describe(request.Guest, info, request.Mode) with
        {
            Snapshots = [.. earlier.Select(static snapshot => KeyValuePair.Create(snapshot.Label, snapshot.Id))],
        };
    }

    /// <summary>Opens an export for one connection, as <see cref="GuestTable.ConnectAsync"/> does.</summary>
    /// <inheritdoc cref="GetExportInfoAsync" path="/exception"/>
    public async Task<Export> OpenAsync(string name, NbdPeer peer, CancellationToken cancellationToken)
    {
        ExportRequest request = await ResolveAsync(name, peer, cancellationToken).NoContext();
        await WaitForDeviceAsync(request.Info).WaitAsync(cancellationToken).NoContext();

        Export export = await guests.ConnectAsync(request, cancellationToken).NoContext();
        Invariant.Require(
            request.Mode != VolumeMode.Read || export.Volume.IsReadOnly,
            $"a client that may only read '{name}' was given a writable export"
        );

        // The caller also needs access to a clone's ancestors, which are known only now that the volume is open.
        if (!resolver.IsAuthorized(export.Volume, peer.Caller))
        {
            await CloseUnusedAsync(export).NoContext();
            throw ExportResolver.CreateAccessDeniedException($"the parent of '{name}'", peer.Caller);
        }

        // A guest that reconnects during or after its migration still has the option in its export name. One that is
        // fenced must be refused now, while its source can still continue. A reader was checked when it was opened.
        if (request.IsIncoming && !export.Volume.IsReadOnly && !export.Volume.ExclusiveLock.HasRightToLock)
        {
            await ExpectHandoverAsync(export, cancellationToken).NoContext();
        }

        return export;
    }

    /// <summary>
    /// Closes an export whose handshake was not completed. A guest that is entitled to the lock, or is fenced, will try
    /// again, and must then still be recognized.
    /// </summary>
    public Task CloseUnusedAsync(Export export)
    {
        bool mustBeRemembered = export.Volume.ExclusiveLock.HasRightToLock || export.Volume.RequiredHandle.IsFenced;
        return mustBeRemembered ? guests.InterruptAsync(export) : guests.DisconnectAsync(export);
    }

    /// <summary>Logs when volumes become blocked or resume.</summary>
    public void LogBlockedVolumes()
    {
        foreach (Export export in guests.Exports)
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

    private static ExportInfo Describe(GuestId guest, VolumeInfo info, VolumeMode mode)
    {
        return new ExportInfo(info.ToString(), info.Size, IsReadOnly: mode == VolumeMode.Read)
        {
            AllowsSeveralConnections = ExportRequest.CanShareAttachment(guest, mode),
        };
    }

    /// <summary>The monitors find the source of a migration by its guest name.</summary>
    private static void RequireGuestName(string name, GuestId guest)
    {
        if (guest.Kind != GuestKind.Named)
        {
            throw new ExportException(
                OptionReplyType.Policy,
                $"'{name}' needs the guest name of its source; add ':guest=NAME'. If the source has none, "
                    + "restart it with one"
            );
        }
    }

    /// <summary>Makes a guest the successor of the lock's owner. If that fails, its export is closed.</summary>
    private async Task ExpectHandoverAsync(Export export, CancellationToken cancellationToken)
    {
        try
        {
            await export.Volume.ExclusiveLock.ExpectHandoverAsync().WaitAsync(cancellationToken).NoContext();
        }
        catch
        {
            await CloseUnusedAsync(export).NoContext();
            throw;
        }
    }

    private async Task<ExportRequest> ResolveAsync(string name, NbdPeer peer, CancellationToken cancellationToken)
    {
        ExportName wanted = resolver.ParseName(name);
        GuestId guest = peer.IdentifyFor(wanted);
        GuestAttachment? resumed = await guests
            .FindInterruptedAsync(guest, wanted.ToString(), cancellationToken)
            .NoContext();
        ResolvedExport found = await resolver.FindAsync(name, peer.Caller, resumed, cancellationToken).NoContext();

        VolumeMode mode = ExportRequest.GetMode(resolver.IsReadOnly(found.Info, peer.Caller), found.IsShared);
        if (wanted.IsIncoming)
        {
            RequireGuestName(name, guest);
        }

        return new ExportRequest(guest, found.Pool, found.Info, mode)
        {
            ExportName = wanted.ToString(),
            IsIncoming = wanted.IsIncoming,
        };
    }
}
