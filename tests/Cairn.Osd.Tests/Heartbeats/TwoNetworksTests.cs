using System.Net;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Osd.Heartbeats;
using Cairn.Osd.Peers;

namespace Cairn.Osd.Tests.Heartbeats;

public sealed class TwoNetworksTests
{
    private static readonly OsdId Peer = new(1);

    private readonly HeartbeatTable _table = new(graceMs: 5000, intervalMs: 1000);
    private long _nowMs;

    public TwoNetworksTests() => _table.SetPeers([(Peer, new Epoch(1))], nowMs: 0, static _ => true);

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_peer_that_is_silent_on_one_network_has_failed_until_it_answers_there(bool isCluster)
    {
        (PeerNetwork broken, PeerNetwork whole) =
            isCluster ? (PeerNetwork.Cluster, PeerNetwork.Public) : (PeerNetwork.Public, PeerNetwork.Cluster);
        Pass(seconds: 6, whole);
        Assert.Equal(broken, Assert.Single(_table.Failures(_nowMs)).OnlyOn);
        Assert.False(_table.Answered(Peer, _nowMs, whole));
        Assert.Single(_table.Failures(_nowMs));
        Assert.True(_table.Answered(Peer, _nowMs, broken));
        Assert.Empty(_table.Failures(_nowMs));
    }

    [Fact]
    public void A_peer_that_is_silent_on_both_networks_is_not_blamed_on_one()
    {
        Pass(seconds: 1, PeerNetwork.Public);
        Pass(seconds: 5);
        Assert.Null(Assert.Single(_table.Failures(_nowMs)).OnlyOn);
    }

    [Fact]
    public void A_network_is_slow_when_no_answer_was_quick_for_a_minute()
    {
        for (int second = 0; second <= 60; second++)
        {
            Assert.Empty(_table.Slow());
            Pass(seconds: 1);
            _table.Answered(Peer, _nowMs, PeerNetwork.Cluster, tookMs: 300 + second);
            _table.Answered(Peer, _nowMs, PeerNetwork.Public, tookMs: second == 30 ? 1 : 900);
        }

        Assert.Equal([(Peer, PeerNetwork.Cluster, 300L)], _table.Slow());
    }

    [Fact]
    public void The_cluster_network_is_used_only_between_two_that_have_it()
    {
        OsdState both = new() { Uuid = Guid.Empty, DataAddress = "10.0.0.1:1", HeartbeatAddress = "10.1.0.1:1" };
        Assert.Equal("10.1.0.1:1", new PeerRoutes(true).ForMessages(both));
        Assert.Equal("10.0.0.1:1", new PeerRoutes(false).ForMessages(both));
        Assert.Equal(2, new PeerRoutes(true).ForHeartbeats(both).Count());
        Assert.Single(new PeerRoutes(false).ForHeartbeats(both));
        Assert.Single(new PeerRoutes(true).ForHeartbeats(both with { HeartbeatAddress = both.DataAddress }));
    }

    [Fact]
    public void An_OSD_listens_at_its_hosts_address_in_the_cluster_network_or_does_not_start()
    {
        static HostPort? Choose(string networks) => PeerRoutes.ChooseAddress(
            OptionValue.Networks(networks), new HostPort("10.0.0.5", 6806), [IPAddress.Parse("10.0.0.5"), IPAddress.Parse("10.1.0.5")]);
        Assert.Equal(new HostPort("10.1.0.5", 6806), Choose("fd00::/64, 10.1.0.0/16"));
        Assert.Null(Choose(""));
        Assert.Null(Choose("10.0.0.0/8"));
        Assert.Throws<ConfigException>(() => Choose("10.2.0.0/16"));
    }

    private void Pass(int seconds, params PeerNetwork[] answering)
    {
        for (int second = 0; second < seconds; second++)
        {
            _table.Pinged(_nowMs += 1000);
            Array.ForEach(answering, network => _table.Answered(Peer, _nowMs, network));
        }
    }
}
