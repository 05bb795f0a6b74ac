using Cairn.Messaging.Wire;
using Cairn.Nbd.Devices.Freezing;
using Grpc.Core;

namespace Cairn.Nbd.Devices;

/// <summary>Serves <c>cairn volume snapshot create --freeze</c>.</summary>
internal sealed partial class HostVolumesService
{
    /// <summary>
    /// Only one freeze runs at a time. Two snapshots of the same device would thaw each other's file systems.
    /// </summary>
    private static readonly SemaphoreSlim FreezeGate = new(1, 1);

    /// <summary>
    /// Freezes the file systems of the volumes in the caller's first message, and thaws them at its second. The second
    /// reply says whether they stayed frozen in between.
    /// </summary>
    public override async Task Freeze(
        IAsyncStreamReader<FreezeRequest> requestStream,
        IServerStreamWriter<FreezeReply> responseStream,
        ServerCallContext context
    )
    {
        bool hasRequest = await requestStream.MoveNext(context.CancellationToken);
        if (!hasRequest)
        {
            return;
        }

        IReadOnlyList<string> volumes = requestStream.Current.Volumes;
        await FreezeGate.WaitAsync(context.CancellationToken);
        try
        {
            await FreezeUntilNextRequestAsync(volumes, requestStream, responseStream, context.CancellationToken);
        }
        finally
        {
            FreezeGate.Release();
        }
    }

    /// <summary>Freezes the volumes' file systems and thaws them again, with one reply after each step.</summary>
    private async Task FreezeUntilNextRequestAsync(
        IReadOnlyList<string> volumes,
        IAsyncStreamReader<FreezeRequest> requestStream,
        IServerStreamWriter<FreezeReply> responseStream,
        CancellationToken cancellationToken
    )
    {
        List<string> mountPoints = await TranslateErrorsAsync(() => Task.FromResult(FindMounts(volumes)));
        using FreezeSession frozen = await TranslateErrorsAsync(() => FreezeAsync(mountPoints));
        await responseStream.WriteAsync(new FreezeReply { MountPoints = { mountPoints } });

        // The file systems stay frozen until the caller is done or has disconnected.
        await requestStream.MoveNext(cancellationToken);
        bool stayedFrozen = frozen.Thaw();
        await responseStream.WriteAsync(new FreezeReply { StayedFrozen = stayedFrozen });
    }

    private Task<FreezeSession> FreezeAsync(List<string> mountPoints) =>
        AttachedDevice.RunBlockingAsync(() => FreezeSession.Freeze(mountPoints, AttachServer.FrozenPath, time));

    /// <summary>Returns the mount points of the file systems on these attached volumes.</summary>
    /// <exception cref="AttachException">A volume is not attached, or has no mounted file system.</exception>
    private List<string> FindMounts(IEnumerable<string> volumes)
    {
        MountTable table = MountTable.Read();
        List<string> mountPoints = [];
        foreach (string volume in volumes)
        {
            string disk = GetAttachedDiskName(volume);
            IReadOnlyList<string> mounts = table.FindMounts(disk);
            if (mounts.Count == 0)
            {
                throw new AttachException(
                    ErrorCode.VolumeNotMounted,
                    $"cannot freeze {volume}: it has no mounted file system on this host"
                );
            }

            mountPoints.AddRange(mounts);
        }

        return mountPoints;
    }

    /// <summary>Returns the name of the device, such as "nbd0", of a volume that is to be frozen.</summary>
    private string GetAttachedDiskName(string volume)
    {
        DeviceStatus? device = devices.List().FirstOrDefault(d => d.Backend.Volume == volume);
        if (device is null)
        {
            throw new AttachException(
                ErrorCode.VolumeNotAttached,
                $"cannot freeze {volume}: it is not attached to this host; freeze it where it is in use, "
                    + "for example with the virtual machine's guest agent"
            );
        }

        return Path.GetFileName(DeviceSymlinkManager.GetDevicePath(device.Number));
    }
}
