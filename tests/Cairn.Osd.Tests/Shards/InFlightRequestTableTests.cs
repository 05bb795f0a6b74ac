using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Shards;

namespace Cairn.Osd.Tests.Shards;

public sealed class InFlightRequestTableTests
{
    private readonly BufferRegistry _buffers = new();

    [Fact]
    public void Small_requests_that_need_much_memory_run_one_at_a_time_and_delay_no_others()
    {
        long nowMs = 0;
        InFlightRequestTable table = new(_buffers, () => nowMs);
        OsdOp op = new(
            new RequestId(1, 1),
            new PgId(1, 0),
            new ObjectId(1, "", "o"),
            new Epoch(1),
            [new ZeroOp(1, 1 << 20)]
        );
        long[] tokens =
        [
            .. Enumerable.Range(0, 3).Select(_ => table.Add(new ClientRequest(op, null!, PooledBuffer.Empty, 0))),
        ];

        Assert.True(table.TryReserve(tokens[0], 100 << 20));
        table.Allocate(tokens[0], 1 << 20);
        Assert.False(table.TryReserve(tokens[1], 1 << 20));
        Assert.True(table.TryReserve(tokens[2], 64 << 10));

        Assert.True(table.TryRemove(tokens[0], out ClientRequest? first));
        table.Release(first);
        Assert.True(table.TryReserve(tokens[1], 1 << 20));
        Assert.Equal(0, _buffers.Count);

        // Only the oldest request can take more than is left, so requests that need more never wait for each other.
        Assert.True(table.TryReserve(tokens[2], 1 << 20));
        Assert.False(table.TryReserve(tokens[2], 100 << 20));
        Assert.True(table.TryReserve(tokens[1], 100 << 20));

        nowMs += 5000; // The holder is stuck.
        Assert.True(table.TryReserve(tokens[2], 100 << 20));
    }
}
