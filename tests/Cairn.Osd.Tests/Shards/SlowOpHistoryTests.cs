using Cairn.Common;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Osd.Gateway;
using Cairn.Osd.Shards;
using Cairn.Security;

namespace Cairn.Osd.Tests.Shards;

public sealed class SlowOpHistoryTests
{
    private readonly SlowOpHistory _history = new();

    [Fact]
    public void A_fast_operation_is_not_recorded()
    {
        CompleteOp(tookMs: 999);
        Assert.Empty(_history.List());
    }

    [Fact]
    public void A_flood_of_slow_operations_does_not_hide_the_worst()
    {
        CompleteOp(tookMs: 60_000);
        for (int i = 0; i < 1000; i++)
        {
            CompleteOp(tookMs: 2000 - i);
        }

        var recorded = _history.List();
        Assert.Equal(SlowOpHistory.MaxNewest + SlowOpHistory.MaxSlowest, recorded.Count);
        Assert.Contains(recorded, static op => op is { AgeMs: 60_000, QueuedMs: 300, Client: "client.a", State: "Ok" });
        Assert.Contains(recorded, static op => op.AgeMs == 1001);
    }

    private void CompleteOp(long tookMs)
    {
        using GrpcReplySink client = new(new Credential(EntityName.Client("a")), "", CancellationToken.None);
        OsdOp op = new(new RequestId(1, 1), new PgId(1, 0), null, new Epoch(1), []);
        ClientRequest request = new(op, client, PooledBuffer.Empty, arrivedUs: 0) { StartedUs = 300_000 };
        _history.Record(request, OpStatus.Ok, tookMs * 1000, new OsdClock(TimeProvider.System));
    }
}
