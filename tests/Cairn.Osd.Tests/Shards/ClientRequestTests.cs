using Cairn.Common;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Gateway;
using Cairn.Osd.Shards;
using Cairn.Security;

namespace Cairn.Osd.Tests.Shards;

public sealed class ClientRequestTests
{
    private const int MiB = 1 << 20;
    private static readonly byte[] OneByte = [1];

    [Fact]
    public void Scattered_bytes_are_a_load_of_one_block_each()
    {
        ObjectOp[] steps = [.. Enumerable.Range(0, 64).Select(static i => new WriteOp((ulong)i * 65536, OneByte))];

        Assert.Equal(64 * 4096, CreateRequest(steps).GetLoadBytes(replyBytes: 0));
    }

    [Fact]
    public void A_repeated_pattern_is_a_load_of_its_whole_length()
    {
        ClientRequest request = CreateRequest(new WriteSameOp(Offset: 0, Length: 4 * MiB, OneByte));

        Assert.Equal(4 * MiB, request.GetLoadBytes(replyBytes: 0));
    }

    [Fact]
    public void A_read_is_a_load_of_what_it_returns_and_not_of_what_it_asks_for()
    {
        ClientRequest request = CreateRequest(new ReadOp(0, 4 * MiB));

        Assert.Equal(100, request.GetLoadBytes(replyBytes: 100));
    }

    private static ClientRequest CreateRequest(params ObjectOp[] steps)
    {
        OsdOp op = new(new RequestId(1, 1), new PgId(1, 0), new ObjectId(1, "", "o"), new Epoch(1), steps);
        GrpcReplySink connection = new(new Credential(EntityName.Client("a")), host: "", CancellationToken.None);
        return new ClientRequest(op, connection, PooledBuffer.Empty, arrivedUs: 0);
    }
}
