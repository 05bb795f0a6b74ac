using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

public sealed class ReservationTests
{
    [Fact]
    public void A_reservation_is_released_even_if_the_release_message_is_lost()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Down(2, 0, 1);
        cluster.Run();
        cluster.Write("a", "while it was away");
        bool isLost = false;
        cluster.MessageFilter = (_, _, message) => isLost || message is not ReserveRelease || !(isLost = true);
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(3000);
        Assert.True(isLost);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.All(cluster.Osds, static o => Assert.Empty(o.Reserved));
    }
}
