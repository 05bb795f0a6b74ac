using System.Text;
using Cairn.Objects.Operations;
using Cairn.Pg.Info;
using Cairn.Pg.Messages;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// A 2+2 pool with three shards left, in which a write reaches only two of them, and the third goes down. No running
/// shard then shows that the write was interrupted. Seed 6857 of the simulated administrator found this.
/// </summary>
public sealed class UnsafeWriteTests
{
    private const int Vacant = int.MaxValue;
    private const int SettleMs = 30_000;
    private const string Acknowledged = "The quick brown fox jumps over the lazy dog";
    private const string Interrupted = "Pack my box with five dozen liquor jugs, and then with more";

    private readonly TestCluster _cluster = new(6, minSize: 3, new PgOptions(), [0, 1, 2, 3], dataShards: 2);

    public UnsafeWriteTests()
    {
        _cluster.Run();
        _cluster.Down(3, 0, 1, 2, Vacant);
        _cluster.RunFor(SettleMs);
        _cluster.Write("a", Acknowledged);
        _cluster.RunFor(SettleMs);
    }

    [Fact]
    public void A_write_after_the_commit_point_is_discarded_if_fewer_than_min_size_shards_have_it()
    {
        _cluster.MessageFilter = static (_, to, message) => message is not RepOp || to.Value != 2;
        _cluster.Submit("a", new WriteFullOp(Encoding.UTF8.GetBytes(Interrupted)));
        _cluster.Run();

        // The PG starts to rebuild a shard on OSD 4, and then loses one of the two that have the write.
        _cluster.MessageFilter = static (_, _, message) => message is not Push;
        _cluster.Down(2, 0, 1, Vacant, Vacant);
        _cluster.AdvanceMap([0, 1, 4, Vacant]);
        _cluster.RunFor(SettleMs);
        _cluster.Down([0, 1], [Vacant, Vacant, 4, Vacant]);
        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.Up(0, 0, Vacant, 4, Vacant);
        _cluster.Up(2, 0, Vacant, 2, Vacant);
        _cluster.Up(3, 0, 5, 2, 3);
        _cluster.RunFor(SettleMs);

        Assert.Equal(Acknowledged, _cluster.Read("a"));
        Assert.Equal(("active+clean", Acknowledged.Length), (Stats.State, (int)Stats.Bytes));
    }

    [Fact]
    public void A_late_reply_about_the_discarded_end_of_the_log_is_ignored()
    {
        _cluster.MessageFilter = static (_, to, message) => message is not RepOp || to.Value != 2;
        _cluster.Submit("a", new WriteFullOp(Encoding.UTF8.GetBytes(Interrupted)));
        _cluster.Run();
        bool hasSentLateReply = false;
        _cluster.MessageFilter = (from, to, message) =>
        {
            if (hasSentLateReply || message is not PgLogReply reply)
            {
                return true;
            }

            hasSentLateReply = true;
            _cluster.Send(from, to, reply with { Log = reply.Log with { Tail = reply.Log.Head, Entries = [] } });
            _cluster.Send(from, to, reply);
            return false;
        };

        _cluster.Down(2, 0, 1, Vacant, Vacant);
        _cluster.RunFor(SettleMs);

        Assert.True(hasSentLateReply);
        Assert.Contains("peered", Stats.State, StringComparison.Ordinal);
    }

    [Fact]
    public void The_log_does_not_end_before_the_commit_point_if_a_split_has_moved_that_write()
    {
        const uint PgNum = 2;
        string[] names = [.. Enumerable.Range(0, 20).Select(static i => $"object{i}")];
        string moved = names.First(name => _cluster.GetObjectId(name).Hash % PgNum == 1);
        string kept = names.First(name => _cluster.GetObjectId(name).Hash % PgNum == 0);
        OsdOpReply acknowledged = _cluster.Write(moved, Acknowledged);
        _cluster.MessageFilter = static (_, to, message) => message is not RepOp || to.Value != 2;
        _cluster.Submit(kept, new WriteFullOp(Encoding.UTF8.GetBytes(Interrupted)));
        _cluster.Run();

        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.Down(2, 0, 1, Vacant, Vacant);
        _cluster.AdvanceMap(change: static map =>
            map with
            {
                Pools = map.Pools.SetItem(1, map.Pools[1] with { PgNum = PgNum, PgpNum = 1 }),
            }
        );
        _cluster.RunFor(SettleMs);

        Assert.Equal(acknowledged.Version, _cluster.Primary[_cluster.GetCopy(_cluster.Pg, 0)].Info.LastUpdate);
    }

    [Fact]
    public void A_write_that_cannot_be_decoded_is_applied_when_its_other_shard_returns()
    {
        InterruptWriteAndActivation();

        _cluster.Up(2, 0, 1, 2, 3);
        _cluster.RunFor(SettleMs);

        Assert.Equal(Interrupted, _cluster.Read("a"));
    }

    [Fact]
    public void A_PG_that_waits_for_a_shard_of_a_write_does_not_peer_again_for_each_map_or_notify()
    {
        InterruptWriteAndActivation();
        int queries = 0;
        _cluster.MessageFilter = (_, _, message) =>
        {
            queries += message is PgQuery ? 1 : 0;
            return true;
        };

        _cluster.AdvanceMap();
        _cluster.RunFor(SettleMs);

        Assert.Equal(0, queries);
    }

    [Fact]
    public void A_write_that_cannot_be_decoded_is_discarded_when_its_loss_is_accepted()
    {
        InterruptWriteAndActivation();

        _cluster.AdvanceMap(change: static map =>
            map with
            {
                Osds = map.Osds.SetItem(2, map.Osds[2]! with { LostAt = map.Epoch }),
            }
        );
        _cluster.RunFor(SettleMs);
        _cluster.AcceptLoss(LossKind.RecentWrites);
        _cluster.RunFor(SettleMs);

        Assert.Equal(Acknowledged, _cluster.Read("a"));
    }

    private PgStats Stats => _cluster.Primary.LastStats!;

    /// <summary>
    /// The primary crashes before it has stored the write, so its commit point is unknown. OSD 2 then fails in the
    /// middle of an activation with the write, which leaves OSD 1 as the only running shard that has it.
    /// </summary>
    private void InterruptWriteAndActivation()
    {
        var before = _cluster.Osds[0].Store.Content;
        _cluster.MessageFilter = static (_, _, message) => message is not RepOpReply;
        _cluster.Submit("a", new WriteFullOp(Encoding.UTF8.GetBytes(Interrupted)));
        _cluster.Run();
        _cluster.Down(0, Vacant, 1, 2, Vacant);
        _cluster.Osds[0].Store.LoseWritesSince(before);

        _cluster.MessageFilter = static (_, to, message) => message is not PgActivate || to.Value != 2;
        _cluster.Up(3, Vacant, 1, 2, 3);
        _cluster.RunFor(SettleMs);
        _cluster.Down(2, Vacant, 1, Vacant, 3);
        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.Up(0, 0, 1, Vacant, 3);
        _cluster.RunFor(SettleMs);

        Assert.Equal(LossKind.RecentWrites, Stats.PendingLoss);
    }
}
