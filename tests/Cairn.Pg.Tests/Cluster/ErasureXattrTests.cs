using System.Text;
using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// Release 0.1 could store garbage as an xattr's value on a shard. These tests cover the cause and the guide's repair.
/// </summary>
public sealed class ErasureXattrTests
{
    private const string Text = "The quick brown fox jumps over the lazy dog";

    [Fact]
    public void A_pending_xattr_survives_the_release_of_its_request()
    {
        TestCluster cluster = CreateCluster(dataShards: 2, parityShards: 1);
        cluster.MessageFilter = static (_, _, message) => message is not RepOpReply;
        cluster.Submit("a", new SetXattrOp("x", "next"u8.ToArray()));
        cluster.Run();

        // The primary is marked down while it is running, so it drops the request but keeps the pending write.
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.AdvanceMap([int.MaxValue, 1, 2]);
        Assert.Single(cluster.Drops);
        cluster.AdvanceMap([0, 1, 2]);
        cluster.RunFor(30_000);

        AssertConsistent(cluster, "next");
    }

    [Theory]
    [InlineData(2, 1, new[] { 0 })]
    [InlineData(2, 1, new[] { 2 })]
    [InlineData(4, 2, new[] { 0, 1 })]
    [InlineData(4, 2, new[] { 1, 5 })]
    public void Garbage_on_a_minority_is_found_and_repaired_even_on_the_primary(
        int dataShards,
        int parityShards,
        int[] damaged
    )
    {
        TestCluster cluster = CreateCluster(dataShards, parityShards);
        Damage(cluster, damaged);

        InconsistentObject found = Assert.Single(Scrub(cluster));
        Assert.Equal(damaged, found.ErrorsByOsd.Keys.Select(static copy => copy.Osd.Value));
        Assert.All(found.ErrorsByOsd.Values, static errors => Assert.Equal(ScrubErrors.XattrMismatch, errors));

        Repair(cluster);
        AssertConsistent(cluster, "good");
    }

    [Fact]
    public void Repair_changes_nothing_if_the_garbage_has_spread_to_half_of_the_shards()
    {
        TestCluster cluster = CreateCluster(dataShards: 2, parityShards: 2);
        Damage(cluster, 0);
        cluster.Down(3, 0, 1, 2, 4);
        cluster.RunFor(30_000);

        Repair(cluster);

        Assert.Equal("junk good good junk", ReadShards(cluster));
        Assert.Null(Assert.Single(Scrub(cluster)).AuthoritativeOsd);

        cluster.Execute("a", new SetXattrOp("x", "good"u8.ToArray()));
        AssertConsistent(cluster, "good");
    }

    [Fact]
    public void Garbage_that_has_spread_to_a_majority_is_recognized_by_reading_it_and_fixed_by_setting_it()
    {
        TestCluster cluster = CreateCluster(dataShards: 2, parityShards: 1);
        Damage(cluster, 0);
        cluster.Down(2, 0, 1, 3);
        cluster.RunFor(30_000);

        // The primary is not listed although it returns a wrong value, so the guide advises against a repair.
        InconsistentObject found = Assert.Single(Scrub(cluster));
        Assert.Equal(1, Assert.Single(found.ErrorsByOsd.Keys).Osd.Value);
        Assert.Equal("junk", ReadXattr(cluster));

        cluster.Execute("a", new SetXattrOp("x", "good"u8.ToArray()));
        AssertConsistent(cluster, "good");
    }

    private static TestCluster CreateCluster(int dataShards, int parityShards)
    {
        int size = dataShards + parityShards;
        var cluster = new TestCluster(
            size + 1,
            dataShards,
            new PgOptions(),
            [.. Enumerable.Range(0, size)],
            dataShards
        );
        cluster.Run();
        cluster.Write("a", Text);
        cluster.Execute("a", new SetXattrOp("x", "good"u8.ToArray()));
        cluster.RunFor(5000);
        return cluster;
    }

    private static void Damage(TestCluster cluster, params int[] osds)
    {
        StoreTransaction garbage = new StoreTransaction().Add(
            new SetXattr(cluster.GetObjectId("a"), "x", "junk"u8.ToArray())
        );
        foreach (int osd in osds)
        {
            cluster.Osds[osd].Store.Submit(cluster.GetCopy(cluster.Pg, osd), garbage);
        }
    }

    private static IReadOnlyList<InconsistentObject> Scrub(TestCluster cluster)
    {
        PgId primary = cluster.GetCopy(cluster.Pg, 0);
        cluster.Primary.Handle(primary, new ScrubCommand(Deep: false, Repair: false));
        cluster.RunFor(5000);
        return cluster.Primary[primary].Inconsistencies;
    }

    private static void Repair(TestCluster cluster)
    {
        cluster.Primary.Handle(cluster.GetCopy(cluster.Pg, 0), new ScrubCommand(Deep: true, Repair: true));
        cluster.RunFor(5000);
    }

    private static string ReadXattr(TestCluster cluster) =>
        Encoding.UTF8.GetString(cluster.Execute("a", new GetXattrOp("x")).Results[0].Data.Span);

    private static string ReadShards(TestCluster cluster)
    {
        var values = new List<string>();
        foreach (OsdId osd in cluster.Primary.LastStats!.Acting)
        {
            PgId shard = cluster.GetCopy(cluster.Pg, osd.Value);
            byte[] value = cluster.Osds[osd.Value].Store.GetXattr(shard, cluster.GetObjectId("a"), "x")!;
            values.Add(Encoding.UTF8.GetString(value));
        }

        return string.Join(' ', values);
    }

    private static void AssertConsistent(TestCluster cluster, string value)
    {
        Assert.Empty(Scrub(cluster));
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal(value, ReadXattr(cluster));
        Assert.Equal(Text, cluster.Read("a"));
    }
}
