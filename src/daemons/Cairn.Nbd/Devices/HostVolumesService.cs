using Cairn.Client;
using Cairn.Hosting.Wire;
using Cairn.Messaging.ControlPlane;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Grpc.Core;

namespace Cairn.Nbd.Devices;

/// <summary>Serves <c>cairn volume attach</c> and related commands.</summary>
internal sealed partial class HostVolumesService(AttachedDevices devices, TimeProvider time) : HostVolumes.HostVolumesBase
{
    public override Task<AttachedVolume> Attach(AttachRequest request, ServerCallContext context) => TellingWhyAsync(
        async () => ToWire(await devices.AttachAsync(request.Volume, request.ReadOnly, request.Take, context.CancellationToken)));

    public override Task<DetachReply> Detach(DetachRequest request, ServerCallContext context) => TellingWhyAsync(async () =>
    {
        await devices.DetachAsync(request.Volume, request.Force);
        return new DetachReply();
    });

    public override Task<ListAttachedReply> ListAttached(ListAttachedRequest request, ServerCallContext context) =>
        TellingWhyAsync(() => Task.FromResult(new ListAttachedReply { Volumes = { devices.List().Select(ToWire) } }));

    private static async Task<T> TellingWhyAsync<T>(Func<Task<T>> call)
    {
        try
        {
            return await call();
        }
        catch (Exception e) when (e is AttachException or ExportException or VolumeException or CairnException or IOException)
        {
            throw new RpcException(new Status(StatusCode.FailedPrecondition, e.Message), CairnException.CodeOf(e).ToTrailers());
        }
    }

    private static AttachedVolume ToWire(AttachedState state) => new()
    {
        Volume = state.Backend.Volume,
        Device = DeviceLinks.TargetOf(state.Number),
        Path = state.Path,
        Size = (ulong)state.Size,
        ReadOnly = state.Backend.IsReadOnly,
        Shared = state.Backend.IsShared,
        Trouble = state.Trouble,
        ErrorNumber = (uint)(state.Code ?? 0),
    };
}
