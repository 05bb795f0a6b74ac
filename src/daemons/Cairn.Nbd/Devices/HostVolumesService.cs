using Cairn.Client;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Nbd.Devices.Freezing;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Grpc.Core;

namespace Cairn.Nbd.Devices;

/// <summary>Serves <c>cairn volume attach</c> and related commands.</summary>
internal sealed partial class HostVolumesService(DeviceManager devices, IFreezer freezer) : HostVolumes.HostVolumesBase
{
    public override Task<AttachedVolume> Attach(AttachRequest request, ServerCallContext context) =>
        TranslateErrorsAsync(() => AttachAsync(request, context.CancellationToken));

    public override Task<DetachReply> Detach(DetachRequest request, ServerCallContext context) =>
        TranslateErrorsAsync(() => DetachAsync(request, context.CancellationToken));

    public override Task<ListAttachedReply> ListAttached(ListAttachedRequest request, ServerCallContext context) =>
        TranslateErrorsAsync(() => Task.FromResult(ListDevices()));

    private async Task<AttachedVolume> AttachAsync(AttachRequest request, CancellationToken cancellationToken)
    {
        string? serial = request.Serial.Length > 0 ? request.Serial : null;
        if (request.Vm.Length == 0 && (serial is not null || request.Incoming))
        {
            throw new AttachException(
                ErrorCode.InvalidArgument,
                $"cannot attach {request.Volume}: a serial or a migration requires the name of a virtual machine"
            );
        }

        Guest? guest = request.Vm.Length > 0 ? new Guest(request.Vm, request.Incoming, serial) : null;
        DeviceStatus status = await devices.AttachAsync(
            request.Volume,
            request.ReadOnly,
            request.TakeOver,
            cancellationToken,
            guest
        );
        return ToWire(status);
    }

    private async Task<DetachReply> DetachAsync(DetachRequest request, CancellationToken cancellationToken)
    {
        if (request.Vm.Length > 0)
        {
            await devices.ReleaseAsync(request.Vm, request.Volume);
        }
        else
        {
            await devices.DetachAsync(request.Volume, request.Force, request.Id, cancellationToken);
        }

        return new DetachReply();
    }

    private ListAttachedReply ListDevices() => new() { Volumes = { devices.List().Select(ToWire) } };

    /// <summary>Runs a call, and turns its expected errors into gRPC errors with their error codes.</summary>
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
