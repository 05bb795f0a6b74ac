using Cairn.Common;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Gateway;
using Cairn.Osd.Shards;
using Cairn.Pg.Clients;
using Cairn.Security;

namespace Cairn.Osd.Tests.Shards;

public sealed class InFlightRequestTableTests
{
    private const int MiB = 1 << 20;

    private readonly BufferRegistry _buffers = new();
    private readonly ReceiveBudget _budget = new(64 * MiB, 100, TimeProvider.System);
    private readonly InFlightRequestTable _table;
    private long _nowMs;

    public InFlightRequestTableTests() => _table = new(_buffers, _budget, () => _nowMs);

    [Fact]
    public void Requests_that_need_much_memory_run_one_at_a_time_and_delay_no_other_client()
    {
        long first = Add("greedy");
        long second = Add("greedy");
        Assert.True(_table.TryReserve(first, 100 * MiB));
        _table.Allocate(first, MiB);
        Assert.False(_table.TryReserve(second, MiB));
        Assert.True(_table.TryReserve(second, 4096));
        Assert.True(_table.TryReserve(Add("modest"), 4 * MiB));

        Assert.True(_table.TryRemove(first, out ClientRequest? request));
        _table.Release(request);
        Assert.True(_table.TryReserve(second, 100 * MiB));
        Assert.Equal(0, _buffers.Count);
    }

    [Fact]
    public void Requests_that_need_more_memory_do_not_wait_for_each_other()
    {
        long first = Add("greedy");
        long second = Add("greedy");
        Assert.True(_table.TryReserve(first, 20 * MiB));
        Assert.True(_table.TryReserve(second, 40 * MiB));

        Assert.False(_table.TryReserve(first, 100 * MiB));
        Assert.True(_table.TryReserve(second, 100 * MiB));
    }

    [Fact]
    public void A_stuck_request_loses_its_reservation_but_its_reply_is_charged()
    {
        long stuck = Add("greedy");
        Assert.True(_table.TryReserve(stuck, 100 * MiB));
        _nowMs += 4999;
        _table.EndTimedOutReservations();
        Assert.Equal(100 * MiB, _budget.Bytes);

        _nowMs++;
        _table.EndTimedOutReservations();
        Assert.Equal(0, _budget.Bytes);

        Assert.True(_table.TryRemove(stuck, out ClientRequest? request));
        using MemoryReservation? reply = _table.TakeReservationForReply(request, 90 * MiB);
        _table.Release(request);
        Assert.Equal(90 * MiB, _budget.Bytes);
    }

    [Fact]
    public void A_request_that_waits_for_its_object_holds_no_memory()
    {
        Add("waiting", new OpMemory(DataBytes: 8 * MiB, ValueBytes: 0));

        Assert.Equal(0, _budget.Bytes);
    }

    private long Add(string client, OpMemory memory = default)
    {
        OsdOp op = new(new RequestId(1, 1), new PgId(1, 0), new ObjectId(1, "", "o"), new Epoch(1), [new StatOp()]);
        GrpcReplySink connection = new(new Credential(EntityName.Client(client)), host: "", CancellationToken.None);
        return _table.Add(new ClientRequest(op, connection, PooledBuffer.Empty, 0) { Memory = memory });
    }
}
