using Cairn.Client;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Grpc.Core;

namespace Cairn.Nbd.Devices;

/// <summary>Serves <c>cairn volume attach</c> and related commands.</summary>
internal sealed partial class HostVolumesService(DeviceManager devices, TimeProvider time) : HostVolumes.HostVolumesBase
{
    public override Task<AttachedVolume> Attach(AttachRequest request, ServerCallContext context) =>
        TranslateErrorsAsync(async () =>
            ToWire(
                await devices.AttachAsync(
                    request.Volume,
                    request.ReadOnly,
                    request.TakeOver,
                    context.CancellationToken,
                    request.Vm.Length > 0 ? new Guest(request.Vm, request.Incoming, request.ExpectedId) : null
                )
            )
        );

    public override Task<DetachReply> Detach(DetachRequest request, ServerCallContext context) =>
        TranslateErrorsAsync(async () =>
        {
            await (
                request.Vm.Length > 0
                    ? devices.ReleaseAsync(request.Vm, request.Volume)
                    : devices.DetachAsync(request.Volume, request.Force, request.Id, context.CancellationToken)
            );
            return new DetachReply();
        });

    public override Task<ListAttachedReply> ListAttached(ListAttachedRequest request, ServerCallContext context) =>
        TranslateErrorsAsync(() =>
            Task.FromResult(new ListAttachedReply { Volumes = { devices.List().Select(ToWire) } })
        );

    private static async Task<T> TranslateErrorsAsync<T>(Func<Task<T>> call)
    {
        try
        {
            return await call();
        }
        catch (Exception e)
            when (e is AttachException or ExportException or VolumeException or CairnException or IOException)
        {
            throw new RpcException(
                new Status(StatusCode.FailedPrecondition, e.Message),
                CairnException.GetErrorCode(e).ToTrailers()
            );
        }
    }

    private AttachedVolume ToWire(DeviceStatus state) =>
        new()
        {
            Volume = state.Backend.Volume,
            Id = state.Id,
            Vms = { devices.GetGuests(state.Number) },
            Device = DeviceSymlinkManager.GetDevicePath(state.Number),
            Path = state.Path,
            Size = (ulong)state.Size,
            ReadOnly = state.Backend.IsReadOnly,
            Shared = state.Backend.IsShared,
            Problem = state.Problem,
            ErrorNumber = (uint)(state.Code ?? 0),
        };
}
