using Cairn.Daemons;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Volumes;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;

namespace Cairn.Cli.Tests.Volumes;

public sealed class VolumeAttacherTests
{
    [Fact]
    public async Task Requests_reach_the_service_and_its_errors_keep_their_codes()
    {
        using TestDirectory directory = new();
        string socket = Path.Combine(directory.Path, "control");
        VolumeAttacher attacher = new(socket);
        await AssertFailsAsync(ErrorCode.Unavailable, attacher.ListAsync(), "systemctl start");

        await using WebApplication service = ServerBuilder.CreateLocalGrpc(socket, TimeProvider.System).Build();
        service.MapGrpcService<FakeService>();
        await service.StartAsync();
        VolumeAttachment attached = await attacher.AttachAsync(
            "vms/db",
            new VolumeAttachOptions { IsShared = true, IsReadOnly = true }
        );
        Assert.Equal(("vms/db:shared", true), (attached.Volume, attached.IsReadOnly));
        await AssertFailsAsync(ErrorCode.VolumeMounted, attacher.DetachAsync("vms/db"), "vms/db");
    }

    /// <summary>The fake service reports the name of the virtual machine as the device.</summary>
    [Theory]
    [InlineData("vms/db", "/dev/sda")]
    [InlineData("vms/db", "/dev/nbd0/../sda")]
    [InlineData("../sda", "/dev/nbd0")]
    public async Task A_compromised_service_cannot_pass_off_another_disk_as_a_volume(string volume, string device)
    {
        using TestDirectory directory = new();
        string socket = Path.Combine(directory.Path, "control");
        await using WebApplication service = ServerBuilder.CreateLocalGrpc(socket, TimeProvider.System).Build();
        service.MapGrpcService<FakeService>();
        await service.StartAsync();

        Task attaching = new VolumeAttacher(socket).AttachAsync(volume, new() { VirtualMachine = device });

        await AssertFailsAsync(ErrorCode.IoError, attaching, "not paths of a volume");
    }

    private static async Task AssertFailsAsync(ErrorCode expected, Task call, string mention)
    {
        VolumeException error = await Assert.ThrowsAsync<VolumeException>(() => call);
        ErrorAssert.Is(expected, ErrorCodes.FromName(error.Code), error.Message, mention);
    }

    internal sealed class FakeService : HostVolumes.HostVolumesBase
    {
        public override Task<AttachedVolume> Attach(AttachRequest request, ServerCallContext context) =>
            Task.FromResult(
                new AttachedVolume
                {
                    Volume = request.Volume,
                    ReadOnly = request.ReadOnly,
                    Device = request.Vm.Length > 0 ? request.Vm : "/dev/nbd0",
                    Path = $"/dev/cairn/{request.Volume}",
                }
            );

        public override Task<ListAttachedReply> ListAttached(ListAttachedRequest request, ServerCallContext context) =>
            Task.FromResult(new ListAttachedReply());

        public override Task<DetachReply> Detach(DetachRequest request, ServerCallContext context) =>
            throw new RpcException(
                new Grpc.Core.Status(StatusCode.FailedPrecondition, $"{request.Volume} is mounted"),
                ErrorCode.VolumeMounted.ToTrailers()
            );
    }
}
