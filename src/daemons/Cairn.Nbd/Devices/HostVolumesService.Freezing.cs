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
        using IFrozenFileSystems frozen = await TranslateErrorsAsync(() => FreezeAsync(volumes));
        await responseStream.WriteAsync(new FreezeReply { MountPoints = { frozen.MountPoints } });

        // The file systems stay frozen until the caller is done or has disconnected.
        await requestStream.MoveNext(cancellationToken);
        bool stayedFrozen = await AttachedDevice.RunBlockingAsync(frozen.Thaw);
        await responseStream.WriteAsync(new FreezeReply { StayedFrozen = stayedFrozen });
    }

    private Task<IFrozenFileSystems> FreezeAsync(IReadOnlyList<string> volumes)
    {
        int[] numbers = [.. volumes.Select(GetDeviceNumber)];
        return AttachedDevice.RunBlockingAsync(() => freezer.Freeze(numbers));
    }

    /// <summary>Returns the device of a volume that is to be frozen.</summary>
    private int GetDeviceNumber(string volume)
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

        return device.Number;
    }
}
