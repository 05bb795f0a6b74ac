using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class ErasurePoolTests
{
    private readonly World _world = World.WithOsds(6);

    [Theory]
    [InlineData(2, 1, 2)]
    [InlineData(2, 2, 3)]
    [InlineData(3, 3, 4)]
    [InlineData(5, 1, 5)]
    public void The_default_min_size_leaves_a_spare_shard_unless_there_is_only_one(int k, int m, int minSize)
    {
        _world.CreateErasurePool("p", k, m);

        Assert.Equal(minSize, _world.Map.FindPool("p")!.MinSize);
    }

    [Theory]
    [InlineData(1, 2, "2 to 16 data shards")]
    [InlineData(17, 1, "2 to 16 data shards")]
    [InlineData(2, 0, "1 to 8 parity shards")]
    [InlineData(2, 9, "1 to 8 parity shards")]
    [InlineData(6, 1, "needs 7 failure domains")]
    [InlineData(6, 1, "5+1, 4+2, 3+3")]
    public void An_impossible_profile_is_refused_and_leaves_no_rule_behind(int k, int m, string reason)
    {
        OsdMap before = _world.Map;

        Assert.Contains(reason, _world.CreateErasurePool("p", k, m).Message, StringComparison.Ordinal);
        Assert.Same(before, _world.Map);
    }

    [Theory]
    [InlineData(4 << 10, 3)]
    [InlineData(32 << 10, 2)]
    [InlineData(4 << 20, 1.5)]
    public void Small_objects_count_with_their_whole_parity(double objectBytes, double factor)
    {
        _world.CreateErasurePool("p", 4, 2);

        Assert.Equal(factor * 100 * objectBytes, _world.Map.FindPool("p")!.EstimateRawBytes(100 * objectBytes, 100));
    }
}
