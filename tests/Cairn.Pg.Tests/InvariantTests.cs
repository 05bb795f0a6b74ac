using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Peering;
using Cairn.Pg.Tests.Cluster;

namespace Cairn.Pg.Tests;

/// <summary>A PG whose state is wrong must stop its OSD before it loses data: each kind of wrong state is planted here once.</summary>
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
    public void Peering_sends_nobody_on_whose_state_it_does_not_know()
    {
        var peer = new Peer(new OsdId(1), new PgInfo { Pg = _cluster.Pg }, new Epoch(2));
        Assert.Throws<InvariantException>(peer.Order);
        Assert.Throws<InvariantException>(() => peer.Activate(Eversion.Zero));
    }

    [Fact]
    public void What_a_copy_has_committed_never_falls() =>
        Assert.Throws<InvariantException>(() => Primary.Peers[new OsdId(1)].Commit(Eversion.Zero));

    [Fact]
    public void A_copy_that_is_not_an_active_primary_writes_nothing() =>
        Assert.Throws<InvariantException>(
            () => Replica.Replication.Submit(Entry(Replica.Log.Head.Version + 1), new StoreTransaction(), 0, 0));

    [Fact]
    public void Nothing_is_acknowledged_that_is_not_in_the_log()
    {
        var beyond = new Eversion(Primary.Log.Head.Epoch, Primary.Log.Head.Version + 1);
        Primary.Peers[new OsdId(1)].Commit(beyond);
        Primary.Peers[new OsdId(2)].Commit(beyond);
        Assert.Throws<InvariantException>(() => Primary.Replication.OnDurableHere(beyond));
    }

    [Fact]
    public void The_log_never_goes_back() =>
        Assert.Throws<InvariantException>(() => Primary.Log.Append(Entry(1) with { Version = Primary.Log.Head }));

    [Fact]
    public void A_filled_copy_misses_no_change()
    {
        LogEntry entry = Entry(Replica.Log.Head.Version + 1);
        var forTheLogAlone = new RepOp(entry, Replica.Log.Head, new StoreTransaction(), LogOnly: true, Eversion.Zero, 1, 1)
        {
            Pg = _cluster.Pg,
            Epoch = _cluster.Map.Epoch,
        };
        Assert.Throws<InvariantException>(() => _cluster.Osds[1].Handle(_cluster.Pg, new MessageReceived(new OsdId(0), forTheLogAlone)));
    }

    [Fact]
    public void A_lease_does_not_begin_in_the_future()
    {
        _cluster.Read("a");
        Assert.Throws<InvariantException>(() =>
        {
            for (int osd = 1; osd < 3; osd++)
            {
                var early = new LeaseAck(_cluster.Now.MonotonicMs + 1000) { Pg = _cluster.Pg, Epoch = _cluster.Map.Epoch };
                _cluster.Osds[0].Handle(_cluster.Pg, new MessageReceived(new OsdId(osd), early));
            }
        });
    }

    [Fact]
    public void A_PG_is_given_nothing_of_a_map_that_it_does_not_have()
    {
        var query = new PgQuery(QueryKind.Info, Eversion.Zero) { Pg = _cluster.Pg, Epoch = _cluster.Map.Epoch.Next };
        Assert.Throws<InvariantException>(() => _cluster.Osds[1].Handle(_cluster.Pg, new MessageReceived(new OsdId(0), query)));
    }

    private LogEntry Entry(ulong version) =>
        new(LogEntryKind.Modify, _cluster.Object("a"), new Eversion(_cluster.Map.Epoch, version), Eversion.Zero, default, 0);
}
