using Cairn.Maps;
using Cairn.Osd.Heartbeats;

namespace Cairn.Osd.Tests.Heartbeats;

public sealed class HeartbeatTableTests
{
    private static readonly OsdId Peer = new(1);
    private readonly HeartbeatTable _table = new(graceMs: 6000, intervalMs: 1000);

    public HeartbeatTableTests() => _table.SetPeers([(Peer, new Epoch(5))], nowMs: 0);

    [Fact]
    public void A_new_peer_gets_the_full_grace_period()
    {
        Assert.Empty(_table.GetFailures(6000));
        PeerFailure failure = Assert.Single(_table.GetFailures(6001));
        Assert.Equal(new PeerFailure(Peer, new Epoch(5), ConnectionRefused: false, 6001, IsNew: true), failure);
    }

    [Fact]
    public void The_time_until_a_silent_peer_fails_is_computed()
    {
        var other = new OsdId(2);
        _table.SetPeers([(Peer, new Epoch(5)), (other, new Epoch(5))], nowMs: 500);
        Assert.Equal(5001, _table.GetMsUntilNextFailure(1000));
        _table.RecordReply(Peer, pingSentMs: 900);
        Assert.Equal(5501, _table.GetMsUntilNextFailure(1000));

        Assert.Equal(other, Assert.Single(_table.GetFailures(6501)).Osd);
        Assert.Equal(400, _table.GetMsUntilNextFailure(6501));
        _table.GetFailures(7000);
        Assert.True(_table.GetMsUntilNextFailure(7000) > 1_000_000, "all peers have already failed");
    }

    [Fact]
    public void A_reply_counts_from_the_time_its_ping_was_sent()
    {
        // A late reply to an old ping proves only that the peer was alive when the ping was sent.
        _table.RecordReply(Peer, pingSentMs: 1000);
        Assert.Empty(_table.GetFailures(7000));
        Assert.Single(_table.GetFailures(7001));
    }

    [Fact]
    public void A_late_reply_to_an_older_ping_does_not_move_the_deadline_back()
    {
        _table.RecordReply(Peer, pingSentMs: 3000);
        _table.RecordReply(Peer, pingSentMs: 1000);
        Assert.Empty(_table.GetFailures(9000));
    }

    [Fact]
    public void A_refused_connection_is_an_immediate_failure()
    {
        _table.RecordConnectionRefused(Peer, new Epoch(5));
        Assert.True(Assert.Single(_table.GetFailures(1)).ConnectionRefused);
    }

    [Fact]
    public void A_failure_is_new_only_once()
    {
        Assert.True(_table.RecordConnectionRefused(Peer, new Epoch(5)));
        Assert.False(_table.RecordConnectionRefused(Peer, new Epoch(5)));
        Assert.True(Assert.Single(_table.GetFailures(1)).IsNew);
        Assert.False(Assert.Single(_table.GetFailures(1001)).IsNew);
    }

    [Fact]
    public void A_failure_report_is_retracted_once_when_the_peer_replies_again()
    {
        _table.RecordConnectionRefused(Peer, new Epoch(5));
        _table.GetFailures(1);
        Assert.True(_table.RecordReply(Peer, pingSentMs: 2));
        Assert.False(_table.RecordReply(Peer, pingSentMs: 3));
        Assert.Empty(_table.GetFailures(4));
    }

    [Fact]
    public void A_restarted_peer_gets_a_new_grace_period()
    {
        _table.RecordConnectionRefused(Peer, new Epoch(5));
        _table.SetPeers([(Peer, new Epoch(9))], nowMs: 100);
        Assert.Empty(_table.GetFailures(6100));
        Assert.Equal(new Epoch(9), Assert.Single(_table.GetFailures(6101)).UpFrom);
    }

    [Fact]
    public void A_refusal_from_a_previous_incarnation_is_ignored()
    {
        _table.SetPeers([(Peer, new Epoch(9))], nowMs: 100);
        Assert.False(_table.RecordConnectionRefused(Peer, new Epoch(5)));
        Assert.Empty(_table.GetFailures(101));
        Assert.True(_table.RecordConnectionRefused(Peer, new Epoch(9)));
    }

    [Fact]
    public void Peers_are_not_reported_for_the_time_this_OSD_was_paused()
    {
        _table.RecordPing(1000);
        _table.RecordReply(Peer, pingSentMs: 1000);
        _table.SetPeers([(Peer, new Epoch(5)), (new OsdId(2), new Epoch(3))], nowMs: 60_000);
        Assert.Empty(_table.GetFailures(60_000)); // The OSD resumes and checks for failures before the next ping.
        _table.RecordPing(60_000);
        Assert.Empty(_table.GetFailures(60_000));
        for (long at = 61_000; at <= 64_000; at += 1000)
        {
            _table.RecordPing(at);
            Assert.Empty(_table.GetFailures(at));
        }

        _table.RecordPing(65_000);
        _table.RecordPing(66_000);
        Assert.Equal(Peer, Assert.Single(_table.GetFailures(66_000)).Osd); // Now the peer has really failed.
        _table.RecordPing(67_000);
        Assert.Equal(2, _table.GetFailures(67_000).Count);
    }

    [Fact]
    public void An_existing_peer_keeps_its_state_when_the_peer_set_changes()
    {
        _table.RecordReply(Peer, pingSentMs: 500);
        _table.SetPeers([(Peer, new Epoch(5)), (new OsdId(2), new Epoch(3))], nowMs: 5000);
        Assert.Equal(Peer, Assert.Single(_table.GetFailures(6501)).Osd);
    }

    [Fact]
    public void A_removed_peer_is_not_reported()
    {
        _table.SetPeers([], nowMs: 1);
        Assert.Empty(_table.GetFailures(100_000));
        Assert.False(_table.RecordReply(Peer, pingSentMs: 1));
    }
}
