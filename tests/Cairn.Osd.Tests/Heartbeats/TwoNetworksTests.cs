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
    public void A_peer_that_is_silent_on_one_network_has_failed_until_it_replies_on_that_network(bool isCluster)
    {
        (PeerNetwork broken, PeerNetwork working) = isCluster
            ? (PeerNetwork.Cluster, PeerNetwork.Public)
            : (PeerNetwork.Public, PeerNetwork.Cluster);
        AdvanceTime(seconds: 6, working);
        Assert.Equal(broken, Assert.Single(_table.GetFailures(_nowMs)).FailedNetwork);
        Assert.False(_table.RecordReply(Peer, _nowMs, working));
        Assert.Single(_table.GetFailures(_nowMs));
        Assert.True(_table.RecordReply(Peer, _nowMs, broken));
        Assert.Empty(_table.GetFailures(_nowMs));
    }

    [Fact]
    public void No_network_is_blamed_if_a_peer_is_silent_on_both()
    {
        AdvanceTime(seconds: 1, PeerNetwork.Public);
        AdvanceTime(seconds: 5);
        Assert.Null(Assert.Single(_table.GetFailures(_nowMs)).FailedNetwork);
    }

    [Fact]
    public void A_network_is_slow_if_every_reply_was_slow_for_a_minute()
    {
        for (int second = 0; second <= 60; second++)
        {
            Assert.Empty(_table.ListSlowPeers());
            AdvanceTime(seconds: 1);
            _table.RecordReply(Peer, _nowMs, PeerNetwork.Cluster, latencyMs: 300 + second);
            _table.RecordReply(Peer, _nowMs, PeerNetwork.Public, latencyMs: second == 30 ? 1 : 900);
        }

        Assert.Equal([new SlowPeerPath(Peer, PeerNetwork.Cluster, 300)], _table.ListSlowPeers());
    }

    [Fact]
    public void The_cluster_network_is_used_only_if_both_OSDs_are_on_it()
    {
        OsdState both = new()
        {
            Uuid = Guid.Empty,
            DataAddress = "10.0.0.1:1",
            HeartbeatAddress = "10.1.0.1:1",
        };
        Assert.Equal("10.1.0.1:1", new PeerAddressSelector(true).GetReplicationAddress(both));
        Assert.Equal("10.0.0.1:1", new PeerAddressSelector(false).GetReplicationAddress(both));
        Assert.Equal(2, new PeerAddressSelector(true).GetHeartbeatAddresses(both).Count());
        Assert.Single(new PeerAddressSelector(false).GetHeartbeatAddresses(both));
        Assert.Single(
            new PeerAddressSelector(true).GetHeartbeatAddresses(both with { HeartbeatAddress = both.DataAddress })
        );
    }

    [Fact]
    public void An_OSD_listens_on_its_cluster_network_address_or_fails_to_start()
    {
        static HostPort? Choose(string networks) =>
            PeerAddressSelector.SelectClusterAddress(
                OptionValueParser.ParseNetworks(networks),
                new HostPort("10.0.0.5", 6806),
                [IPAddress.Parse("10.0.0.5"), IPAddress.Parse("10.1.0.5")]
            );
        Assert.Equal(new HostPort("10.1.0.5", 6806), Choose("fd00::/64, 10.1.0.0/16"));
        Assert.Null(Choose(""));
        Assert.Null(Choose("10.0.0.0/8"));
        Assert.Throws<ConfigException>(() => Choose("10.2.0.0/16"));
    }

    private void AdvanceTime(int seconds, params PeerNetwork[] answering)
    {
        for (int second = 0; second < seconds; second++)
        {
            _nowMs += 1000;
            _table.RecordPing(_nowMs);
            foreach (PeerNetwork network in answering)
            {
                _table.RecordReply(Peer, _nowMs, network);
            }
        }
    }
}
