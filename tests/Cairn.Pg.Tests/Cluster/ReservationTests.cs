using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Pg.Reservations;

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

    [Fact]
    public void The_late_revocation_of_an_earlier_grant_does_not_leak_the_present_one()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Down(2, 0, 1);
        cluster.Run();
        cluster.Write("a", "while it was away");
        cluster.MessageFilter = static (_, _, message) => message is not ReserveGrant;
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(1000);
        Assert.NotEmpty(cluster.Osds[2].Reserved);
        cluster.MessageFilter = static (_, _, _) => false;

        cluster.Osds[2].Handle(cluster.Pg, new ReservationRevoked(ReservationKind.Remote));

        Assert.Empty(cluster.Osds[2].Reserved);
    }
}
