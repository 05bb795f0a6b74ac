using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// A 2+1 pool on OSDs 0 to 2, in which an interval ends while a write has reached only OSDs 0 and 2. If peering kept
/// that write, the object would have no redundancy until OSD 1 has been recovered. Seed 6414 of the simulator found
/// this.
/// </summary>
public sealed class ErasureInterruptedWriteTests
{
    private const string Text = "The quick brown fox jumps over the lazy dog";

    private readonly TestCluster _cluster = new(4, 2, new PgOptions(), [0, 1, 2], dataShards: 2);

    public ErasureInterruptedWriteTests()
    {
        _cluster.Run();
        _cluster.Write("a", Text);
        _cluster.RunFor(10_000);
    }

    [Theory]
    [InlineData(0, 1, 3)]
    [InlineData(3, 1, 2)]
    public void An_object_with_a_corrupt_shard_survives_a_move_of_its_PG(int first, int second, int third)
    {
        Assert.True(_cluster.Osds[2].Store.Corrupt(_cluster.GetCopy(_cluster.Pg, 2), _cluster.GetObjectId("a")));
        StartWrite();

        _cluster.AdvanceMap([first, second, third]);
        _cluster.RunFor(30_000);

        // A primary that keeps its role executes the interrupted request again.
        string[] allowed = [Text, $"{Text}."];
        Assert.Contains(_cluster.Read("a"), allowed);
    }

    [Fact]
    public void An_object_with_a_corrupt_shard_survives_a_split_of_its_PG()
    {
        const uint PgNum = 16;
        Assert.NotEqual(_cluster.Pg.Seed, _cluster.GetObjectId("a").Hash % PgNum);
        Assert.True(_cluster.Osds[2].Store.Corrupt(_cluster.GetCopy(_cluster.Pg, 2), _cluster.GetObjectId("a")));
        StartWrite();

        _cluster.AdvanceMap(change: static m =>
            m with
            {
                Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = PgNum, PgpNum = 1 }),
            }
        );
        _cluster.RunFor(30_000);

        string[] allowed = [Text, $"{Text}."];
        Assert.Contains(_cluster.Read("a"), allowed);
    }

    [Fact]
    public void The_former_primary_reports_its_commit_point_to_its_successor()
    {
        OsdOpReply acknowledged = _cluster.Write("b", Text);
        StartWrite();
        PgNotify? received = null;
        _cluster.MessageFilter = (from, to, message) =>
        {
            if (from == new OsdId(0) && to == new OsdId(3) && message is PgNotify notify)
            {
                received = notify;
            }

            return true;
        };

        _cluster.AdvanceMap([3, 1, 2]);
        _cluster.Run();

        Assert.Equal(acknowledged.Version, received?.LastCommitPoint?.Version);
    }

    private void StartWrite()
    {
        _cluster.MessageFilter = static (_, to, message) => message is not RepOp || to.Value != 1;
        _cluster.Submit("a", new AppendOp("."u8.ToArray()));
        _cluster.Run();
        _cluster.MessageFilter = static (_, _, _) => true;
    }
}
