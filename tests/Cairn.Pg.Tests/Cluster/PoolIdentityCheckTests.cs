using Cairn.Objects.Operations;

namespace Cairn.Pg.Tests.Cluster;

public sealed class PoolIdentityCheckTests
{
    [Fact]
    public void An_operation_for_another_pool_with_the_same_ID_is_rejected()
    {
        TestCluster cluster = new(3, 0, 1, 2);
        cluster.AdvanceMap(null, m => m with { PoolIdentities = m.PoolIdentities.Add(cluster.Pg.Pool, 5) });
        cluster.Run();
        cluster.PoolIdentity = 5;
        Assert.Equal(OpStatus.Ok, cluster.Write("report", "the only copy").Status);
        cluster.PoolIdentity = 6;
        Assert.Equal(OpStatus.NoSuchPool, cluster.Write("report", "scribble").Status);
        cluster.PoolIdentity = 0; // The field is optional.
        Assert.Equal("the only copy", cluster.Read("report"));
    }
}
