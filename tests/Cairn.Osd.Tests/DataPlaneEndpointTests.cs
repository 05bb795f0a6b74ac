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

    /// <summary>Its capability may be a moment old, and the OSD not know the map that has it.</summary>
    [Fact]
    public async Task A_large_request_by_a_map_that_the_OSD_does_not_have_yet_is_sent_again_and_not_refused()
    {
        OsdMap map = new() { Fsid = _cluster.Fsid, Epoch = new Epoch(5), Crush = CrushMap.CreateDefault() };
        RecentMaps maps = new();
        maps.Start([map]);
        ClientDirectory clients = new();
        List<Epoch> wanted = [];
        DataPlaneEndpoint endpoint = new(new OsdId(3), null!, maps, clients, null!, null!, wanted.Add, NullLogger.Instance);
        await using DataListener listener = new(
            _cluster.Options(EntityName.Osd(3)) with { MayAsk = entity => !clients.Of(entity).MayNothing(maps.Newest) },
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => endpoint,
            _ => new ReceiveBudget(1 << 20, 100, TimeProvider.System),
            NullLogger.Instance);
        RecordingHandler client = new();
        DataConnection connection = await new DataConnector(_cluster.Options(EntityName.Client("new")))
            .ConnectAsync(listener.Address, null, client, CancellationToken.None);
        void Write(uint epoch) => connection.Send(new OsdOpFrame(new OsdOp(
            new RequestId(7, epoch), new PgId(1, 0), new ObjectId(1, "", "o"), new Epoch(epoch), [new WriteFullOp(new byte[1 << 20])])));

        Write(epoch: 6);
        OpRejectedFrame rejected = Assert.IsType<OpRejectedFrame>((await client.NextAsync()).Frame);
        Assert.Equal((new Epoch(6), new Epoch(5)), (rejected.OpEpoch, rejected.Epoch));
        Assert.Equal([new Epoch(6)], wanted);

        maps.Start([map with { Epoch = new Epoch(6) }]);
        Write(epoch: 6);
        OsdOpReply refused = Assert.IsType<OsdOpReplyFrame>((await client.NextAsync()).Frame).Reply;
        Assert.Equal(OpStatus.PermissionDenied, refused.Status);
        connection.Close();
    }
}
