using Cairn.Maps.Wire;
using Cairn.Messaging;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Devices;

/// <summary>Opens volumes for this host's block devices, with this server's own capabilities.</summary>
/// <param name="devices">The guest that stands for the devices.</param>
internal sealed class DeviceVolumeProvider(ExportResolver resolver, GuestTable guests, GuestId devices)
{
    /// <summary>Finds a volume or snapshot by its export name.</summary>
    /// <param name="guest">The virtual machine that will use the device, or null.</param>
    public async Task<ExportRequest> FindAsync(
        string name,
        bool isReadOnly,
        Guest? guest,
        CancellationToken cancellationToken
    )
    {
        ExportName wanted = resolver.ParseName(name);
        if (wanted.IsIncoming || wanted.Serial is not null)
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument,
                "':serial=' and ':incoming=' are only for NBD clients; for a device, use --vm, --serial and --incoming"
            );
        }

        ResolvedExport found = await resolver
            .FindAsync(name, caller: null, resumed: null, cancellationToken)
            .NoContext();
        if (guest is not null)
        {
            SerialCheck.Require(found.Info, guest.Serial, guest.IsIncoming);
        }

        VolumeMode mode = ExportRequest.GetMode(
            isReadOnly || resolver.IsReadOnly(found.Info, caller: null),
            found.IsShared
        );
        return new ExportRequest(devices, found.Pool, found.Info, mode);
    }

    /// <summary>Opens a volume for a new device. Pass the result to <see cref="CloseAsync"/> when done.</summary>
    public Task<Export> OpenAsync(ExportRequest request, CancellationToken cancellationToken) =>
        guests.ConnectAsync(request, cancellationToken);

    /// <summary>
    /// Opens the volume of a device that an earlier process has served, regardless of its current name. A writable
    /// device that has not had the lock all the time may have stale data in the kernel, so its volume counts as lost.
    /// </summary>
    /// <exception cref="VolumeNotFoundException">
    /// The volume or the snapshot no longer exists, or its content has been replaced.
    /// </exception>
    public async Task<Export> ResumeAsync(DeviceBackendId backend, CancellationToken cancellationToken)
    {
        (VolumePool pool, VolumeInfo info) = await resolver
            .FindByIdAsync(backend.Pool, backend.Id, backend.Snapshot, cancellationToken)
            .NoContext();
        VolumeMode mode = ExportRequest.GetMode(backend.IsReadOnly, backend.IsShared);
        ExportRequest request = new(devices, pool, info, mode) { IsResuming = true };
        try
        {
            Export export = await guests.ConnectAsync(request, cancellationToken).NoContext();
            if (!backend.IsReadOnly && !export.Volume.RequiredHandle.InheritsLock)
            {
                export.Volume.ExclusiveLock.MarkLost();
            }

            return export;
        }
        catch (VolumeException e) when (PreventsResume(e.Reason))
        {
            // The device can no longer use the volume, which the caller treats like a deleted one.
            throw new VolumeNotFoundException(e.Message, e.Reason);
        }
    }

    /// <summary>Closes the export, which releases its lock.</summary>
    public Task CloseAsync(Export export) => guests.DisconnectAsync(export);

    private static bool PreventsResume(ErrorCode reason) =>
        reason
            is ErrorCode.VolumeInvalidated
                or ErrorCode.VolumeRestoring
                or ErrorCode.VolumeIncomplete
                or ErrorCode.VolumeReadOnly;
}
