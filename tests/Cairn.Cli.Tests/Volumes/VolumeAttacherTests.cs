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

    private static async Task AssertFailsAsync(ErrorCode expected, Task call, string mention)
    {
        VolumeException error = await Assert.ThrowsAsync<VolumeException>(() => call);
        ErrorAssert.Is(expected, ErrorCodes.FromName(error.Code), error.Message, mention);
    }

    internal sealed class FakeService : HostVolumes.HostVolumesBase
    {
        public override Task<AttachedVolume> Attach(AttachRequest request, ServerCallContext context) =>
            Task.FromResult(new AttachedVolume { Volume = request.Volume, ReadOnly = request.ReadOnly });

        public override Task<ListAttachedReply> ListAttached(ListAttachedRequest request, ServerCallContext context) =>
            Task.FromResult(new ListAttachedReply());

        public override Task<DetachReply> Detach(DetachRequest request, ServerCallContext context) =>
            throw new RpcException(
                new Grpc.Core.Status(StatusCode.FailedPrecondition, $"{request.Volume} is mounted"),
                ErrorCode.VolumeMounted.ToTrailers()
            );
    }
}
