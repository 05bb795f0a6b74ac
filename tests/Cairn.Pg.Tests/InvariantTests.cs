using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;
using Cairn.Pg.Tests.Cluster;

namespace Cairn.Pg.Tests;

/// <summary>
/// A PG with invalid state must stop its OSD before it loses data. Each test injects one kind of invalid state.
/// </summary>
public sealed class InvariantTests
{
    private readonly TestCluster _cluster = new(3, 0, 1, 2);

    public InvariantTests()
    {
        _cluster.Run();
        _cluster.Write("a", "one");
    }

    private PgCore Primary => _cluster.Osds[0][_cluster.Pg].Core;

    private PgCore Replica => _cluster.Osds[1][_cluster.Pg].Core;

    [Fact]
    public void A_peer_cannot_be_activated_before_its_missing_set_is_known()
    {
        var peer = new Peer(new OsdId(1), new PgInfo { Pg = _cluster.Pg }, new Epoch(2));
        Assert.Throws<InvariantException>(peer.BeginActivation);
        Assert.Throws<InvariantException>(() => peer.MarkActive(Eversion.Zero));
    }

    [Fact]
    public void The_committed_version_of_a_peer_never_decreases() =>
        Assert.Throws<InvariantException>(() => Primary.Peers[new OsdId(1)].SetLastCommitted(Eversion.Zero));

    [Fact]
    public void Only_an_active_primary_can_submit_writes() =>
        Assert.Throws<InvariantException>(() =>
            Replica.WriteReplicator.Submit(CreateEntry(Replica.Log.Head.Version + 1), new StoreTransaction(), 0, 0)
        );

    [Fact]
    public void A_write_that_is_not_in_the_log_cannot_be_committed()
    {
        var beyond = new Eversion(Primary.Log.Head.Epoch, Primary.Log.Head.Version + 1);
        Primary.Peers[new OsdId(1)].SetLastCommitted(beyond);
        Primary.Peers[new OsdId(2)].SetLastCommitted(beyond);
        Assert.Throws<InvariantException>(() => Primary.WriteReplicator.OnDurableLocally(beyond));
    }

    [Fact]
    public void The_log_head_never_moves_backwards_on_append() =>
        Assert.Throws<InvariantException>(() => Primary.Log.Append(CreateEntry(1) with { Version = Primary.Log.Head }));

    [Fact]
    public void A_fully_backfilled_replica_rejects_a_log_only_write()
    {
        LogEntry entry = CreateEntry(Replica.Log.Head.Version + 1);
        var logOnly = new RepOp(entry, Replica.Log.Head, new StoreTransaction(), LogOnly: true, Eversion.Zero, 1, 1)
        {
            Pg = _cluster.Pg,
            Epoch = _cluster.Map.Epoch,
        };
        Assert.Throws<InvariantException>(() =>
            _cluster.Osds[1].Handle(_cluster.Pg, new MessageReceived(new OsdId(0), logOnly))
        );
    }

    [Fact]
    public void A_lease_cannot_start_in_the_future()
    {
        _cluster.Read("a");
        Assert.Throws<InvariantException>(() =>
        {
            for (int osd = 1; osd < 3; osd++)
            {
                var early = new LeaseAck(_cluster.Now.MonotonicMs + 1000)
                {
                    Pg = _cluster.Pg,
                    Epoch = _cluster.Map.Epoch,
                };
                _cluster.Osds[0].Handle(_cluster.Pg, new MessageReceived(new OsdId(osd), early));
            }
        });
    }

    [Fact]
    public void A_PG_rejects_a_message_from_a_future_epoch()
    {
        var query = new PgQuery(QueryKind.Info, Eversion.Zero) { Pg = _cluster.Pg, Epoch = _cluster.Map.Epoch.Next };
        Assert.Throws<InvariantException>(() =>
            _cluster.Osds[1].Handle(_cluster.Pg, new MessageReceived(new OsdId(0), query))
        );
    }

    [Fact]
    public void A_write_cannot_skip_a_version() =>
        Assert.Throws<InvariantException>(() =>
            Primary.WriteReplicator.Submit(CreateEntry(Primary.Log.Head.Version + 2), new StoreTransaction(), 0, 0)
        );

    [Fact]
    public void A_replica_cannot_acknowledge_a_write_that_it_has_not_logged()
    {
        var beyond = new Eversion(Replica.Log.Head.Epoch, Replica.Log.Head.Version + 1);
        Assert.Throws<InvariantException>(() => Replica.ReplicaWrites.OnDurable(beyond));
    }

    [Fact]
    public void An_object_has_at_most_one_pending_write()
    {
        PendingWrites pending = new(Replica, isStored: false);
        StoreTransaction removal = new StoreTransaction().Add(new RemoveObject(_cluster.GetObjectId("a")));
        pending.Add(new StoreTransaction(), CreateEntry(2), removal);
        pending.CheckInvariants();

        pending.Add(new StoreTransaction(), CreateEntry(3), removal);
        Assert.Throws<InvariantException>(pending.CheckInvariants);
    }

    [Fact]
    public void Pending_writes_are_stored_in_version_order()
    {
        PendingWrites pending = new(Replica, isStored: false);
        StoreTransaction removal = new StoreTransaction().Add(new RemoveObject(_cluster.GetObjectId("a")));
        pending.Add(new StoreTransaction(), CreateEntry(3), removal);
        Assert.Throws<InvariantException>(() => pending.Add(new StoreTransaction(), CreateEntry(2), removal));
    }

    private LogEntry CreateEntry(ulong version) =>
        new(
            LogEntryKind.Modify,
            _cluster.GetObjectId("a"),
            new Eversion(_cluster.Map.Epoch, version),
            Eversion.Zero,
            default,
            0
        );
}
