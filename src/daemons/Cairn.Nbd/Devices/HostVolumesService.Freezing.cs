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

    public override async Task Freeze(
        IAsyncStreamReader<FreezeRequest> requestStream,
        IServerStreamWriter<FreezeReply> responseStream,
        ServerCallContext context
    )
    {
        if (!await requestStream.MoveNext(context.CancellationToken))
        {
            return;
        }

        IReadOnlyList<string> volumes = requestStream.Current.Volumes;
        await FreezeGate.WaitAsync(context.CancellationToken);
        try
        {
            List<string> mountPoints = await TranslateErrorsAsync(() => Task.FromResult(FindMounts(volumes)));
            using FreezeSession frozen = await TranslateErrorsAsync(() =>
                AttachedDevice.RunBlockingAsync(() => FreezeSession.Freeze(mountPoints, AttachServer.FrozenPath, time))
            );
            await responseStream.WriteAsync(new FreezeReply { MountPoints = { mountPoints } });

            // Completes when the caller is done or has disconnected.
            await requestStream.MoveNext(context.CancellationToken);
            await responseStream.WriteAsync(new FreezeReply { StayedFrozen = frozen.Thaw() });
        }
        finally
        {
            FreezeGate.Release();
        }
    }

    private List<string> FindMounts(IEnumerable<string> volumes)
    {
        MountTable table = MountTable.Read();
        List<string> all = [];
        foreach (string volume in volumes)
        {
            DeviceStatus state = devices.List().FirstOrDefault(d => d.Backend.Volume == volume)
                ?? throw new AttachException(
                    ErrorCode.VolumeNotAttached,
                    $"cannot freeze {volume}: it is not attached to this host; freeze it where it is in use, "
                        + "for example with the virtual machine's guest agent"
                );
            IReadOnlyList<string> mounts = table.FindMounts(
                Path.GetFileName(DeviceSymlinkManager.GetDevicePath(state.Number))
            );
            all.AddRange(
                mounts.Count > 0
                    ? mounts
                    : throw new AttachException(
                        ErrorCode.VolumeNotMounted,
                        $"cannot freeze {volume}: it has no mounted file system on this host"
                    )
            );
        }

        return all;
    }
}
