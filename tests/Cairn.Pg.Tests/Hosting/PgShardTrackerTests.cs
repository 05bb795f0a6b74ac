using Cairn.Maps;
using Cairn.Pg.Hosting;

namespace Cairn.Pg.Tests.Hosting;

public sealed class PgShardTrackerTests
{
    private readonly PgShardTracker _shards = new(3);

    [Fact]
    public void An_epoch_is_reached_when_the_last_shard_has_delivered_it()
    {
        _shards.RecordProgress(0, new Epoch(7), adopted: 0);
        _shards.RecordProgress(1, new Epoch(9), adopted: 0);
        Assert.False(_shards.HaveAllShardsReached(new Epoch(7)));
        _shards.RecordProgress(2, new Epoch(8), adopted: 0);
        Assert.True(_shards.HaveAllShardsReached(new Epoch(7)));
        Assert.False(_shards.HaveAllShardsReached(new Epoch(8)));
    }

    [Fact]
    public void No_PG_is_reported_absent_while_a_child_is_in_transit_between_shards()
    {
        for (int shard = 0; shard < 3; shard++)
        {
            _shards.RecordProgress(shard, new Epoch(7), adopted: 0);
        }

        _shards.RecordTransfer(0);
        Assert.False(_shards.HaveAllShardsReached(new Epoch(7)));
        _shards.RecordTransfer(1); // The child split again on its new shard, before that shard reported it.
        _shards.RecordProgress(1, new Epoch(7), adopted: 1);
        Assert.False(_shards.HaveAllShardsReached(new Epoch(7)));
        _shards.RecordProgress(2, new Epoch(7), adopted: 1);
        Assert.True(_shards.HaveAllShardsReached(new Epoch(7)));
    }
}
