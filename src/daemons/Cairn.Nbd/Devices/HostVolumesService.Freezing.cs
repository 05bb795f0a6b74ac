using Cairn.Hosting.Wire;
using Cairn.Nbd.Devices.Freezing;
using Grpc.Core;

namespace Cairn.Nbd.Devices;

/// <summary>Serves <c>cairn volume snapshot create --freeze</c>.</summary>
internal sealed partial class HostVolumesService
{
    /// <summary>Only one freeze runs at a time. Two snapshots of the same disk would thaw each other's file systems.</summary>
    private static readonly SemaphoreSlim s_freezing = new(1, 1);

    public override async Task Freeze(
        IAsyncStreamReader<FreezeRequest> requestStream, IServerStreamWriter<FreezeReply> responseStream, ServerCallContext context)
    {
        if (!await requestStream.MoveNext(context.CancellationToken))
        {
            return;
        }

        IReadOnlyList<string> volumes = requestStream.Current.Volumes;
        await s_freezing.WaitAsync(context.CancellationToken);
        try
        {
            List<string> mountPoints = await TellingWhyAsync(() => Task.FromResult(FindMountsOf(volumes)));
            using FrozenFileSystems frozen = await TellingWhyAsync(() => AttachedDevice.RunBlockingAsync(
                () => FrozenFileSystems.Freeze(mountPoints, DiskHost.FrozenPath, time)));
            await responseStream.WriteAsync(new FreezeReply { MountPoints = { mountPoints } });
            await requestStream.MoveNext(context.CancellationToken); // Ends when the caller is done, or gone.
            await responseStream.WriteAsync(new FreezeReply { Held = frozen.Thaw() });
        }
        finally
        {
            s_freezing.Release();
        }
    }

    private List<string> FindMountsOf(IEnumerable<string> volumes)
    {
        MountTable table = MountTable.Read();
        List<string> all = [];
        foreach (string volume in volumes)
        {
            AttachedState state = devices.List().FirstOrDefault(d => d.Backend.Volume == volume)
                ?? throw new AttachException(
                    ErrorCode.VolumeNotAttached,
                    $"{volume} is no disk of this host, so nothing of it can be frozen from here: "
                    + "what uses it may do it, as a virtual machine's agent does");
            IReadOnlyList<string> mounts = table.FindMountsOf(Path.GetFileName(DeviceLinks.TargetOf(state.Number)));
            all.AddRange(mounts.Count > 0
                ? mounts
                : throw new AttachException(ErrorCode.VolumeNotMounted, $"no file system of {volume} is mounted on this host"));
        }

        return all;
    }
}
