using System.Net;
using Cairn.Common;
using Cairn.Crush;
using Cairn.Hosting.Listening;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Tests;
using Cairn.Messaging.Tests.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Maps;
using Cairn.Osd.Shards;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Osd.Tests;

public sealed class DataPlaneEndpointTests : IDisposable
{
    private readonly TestCluster _cluster = new();

    public void Dispose() => _cluster.Dispose();

    /// <summary>The client's capability may be so new that the OSD does not have the map that grants it.</summary>
    [Fact]
    public async Task A_large_request_with_a_future_map_epoch_is_retried_instead_of_denied()
    {
        OsdMap map = new()
        {
            Fsid = _cluster.Fsid,
            Epoch = new Epoch(5),
            Crush = CrushMap.CreateDefault(),
        };
        SharedMapCache maps = new();
        maps.Initialize([map]);
        ClientCapsCache clients = new();
        List<Epoch> wanted = [];
        DataPlaneEndpoint endpoint = new(
            new OsdId(3),
            null!,
            maps,
            clients,
            null!,
            null!,
            wanted.Add,
            NullLogger.Instance
        );
        await using DataListener listener = new(
            _cluster.CreateOptions(EntityName.Osd(3)) with
            {
                HasCapabilities = entity => !clients.Get(entity).HasNoAccess(maps.Newest),
            },
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => endpoint,
            _ => new ReceiveBudget(1 << 20, 100, TimeProvider.System),
            NullLogger.Instance
        );
        RecordingHandler client = new();
        DataConnection connection = await new DataConnector(
            _cluster.CreateOptions(EntityName.Client("new"))
        ).ConnectAsync(listener.Address, null, client, CancellationToken.None);
        void Write(uint epoch) =>
            connection.Send(
                new OsdOpFrame(
                    new OsdOp(
                        new RequestId(7, epoch),
                        new PgId(1, 0),
                        new ObjectId(1, "", "o"),
                        new Epoch(epoch),
                        [new WriteFullOp(new byte[1 << 20])]
                    )
                )
            );

        Write(epoch: 6);
        OpRejectedFrame rejected = Assert.IsType<OpRejectedFrame>((await client.NextAsync()).Frame);
        Assert.Equal((new Epoch(6), new Epoch(5)), (rejected.OpEpoch, rejected.Epoch));
        Assert.Equal([new Epoch(6)], wanted);

        maps.Initialize([map with { Epoch = new Epoch(6) }]);
        Write(epoch: 6);
        OsdOpReply refused = Assert.IsType<OsdOpReplyFrame>((await client.NextAsync()).Frame).Reply;
        Assert.Equal(OpStatus.PermissionDenied, refused.Status);
        connection.Close();
    }
}
