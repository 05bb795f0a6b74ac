using System.Text;
using Cairn.Erasure;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Backends.Erasure;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// A 2+2 pool on OSDs 0 to 3. The first write of each test starts at once, so the later ones queue up behind it.
/// </summary>
public sealed class MergedWriteTests
{
    private const int Vacant = int.MaxValue;
    private const int SettleMs = 30_000;
    private const int BlockBytes = 4096;
    private const int StripeBytes = 2 * BlockBytes;

    private readonly TestCluster _cluster = new(6, minSize: 3, new PgOptions(), [0, 1, 2, 3], dataShards: 2);

    /// <summary>The number of requests in each write that OSD 1 has received.</summary>
    private readonly List<int> _groupSizes = [];

    private int _shardReads;

    public MergedWriteTests()
    {
        _cluster.RunFor(1000);
        _cluster.Write("a", "..........");
        _cluster.RunFor(SettleMs);
        _cluster.MessageFilter = (_, to, message) =>
        {
            if (message is RepOp write && to.Value == 1)
            {
                _groupSizes.Add(write.Merged.Count + 1);
            }

            _shardReads += message is ShardRead ? 1 : 0;
            return true;
        };
    }

    [Fact]
    public void Queued_writes_share_one_transaction_and_are_applied_in_order()
    {
        ulong[] writes = [Submit(0, "aa"), Submit(2, "bbbb"), Submit(4, "cccc"), Submit(3, "d"), Submit(11, "e")];
        _cluster.Run();

        Assert.Equal([1, 4], _groupSizes);
        Assert.Equal("aabdcccc..\0e", _cluster.Read("a"));

        Eversion[] versions = [.. writes.Select(write => _cluster.FindReply(write)!.Version)];
        Assert.Equal(versions.Distinct().Order(), versions);
        Assert.Equal(versions[^1], _cluster.Execute("a", new ReadOp(0, 0)).Version);
    }

    [Fact]
    public void Adjacent_writes_that_add_up_to_whole_stripes_read_no_old_data()
    {
        _cluster.Write("a", new string('.', 3 * StripeBytes));

        Submit(0, new string('a', StripeBytes));
        for (int offset = StripeBytes; offset < 3 * StripeBytes; offset += 1024)
        {
            Submit(offset, new string('b', 1024));
        }

        _cluster.Run();

        Assert.Equal(0, _shardReads);
        Assert.Equal(new string('a', StripeBytes) + new string('b', 2 * StripeBytes), _cluster.Read("a"));
    }

    [Fact]
    public void A_group_has_a_limited_number_of_writes()
    {
        for (int i = 0; i < RepOp.MaxMerged + 4; i++)
        {
            Submit(i, "x");
        }

        _cluster.Run();

        Assert.Equal([1, RepOp.MaxMerged + 1, 2], _groupSizes);
    }

    [Fact]
    public void A_write_is_not_merged_across_a_read()
    {
        Submit(0, "a");
        Submit(1, "b");
        ulong read = _cluster.Submit("a", new ReadOp(0, 0));
        Submit(2, "c");
        _cluster.Run();

        Assert.Equal("ab........"u8, _cluster.FindReply(read)!.Results[0].Data.Span);
    }

    [Fact]
    public void A_resend_of_a_merged_write_gets_the_original_reply_and_is_not_applied_again()
    {
        Submit(0, "a");
        ulong merged = Submit(1, "b");
        Submit(2, "c");
        _cluster.Resend(merged, "a", CreateWrite(1, "b"));
        Submit(1, "d");
        _cluster.Run();
        Eversion original = _cluster.FindReply(merged)!.Version;

        _cluster.Down(0, Vacant, 1, 2, 3);
        _cluster.RunFor(SettleMs);
        _cluster.Replies.Clear();
        _cluster.ResendMarked(merged, "a", CreateWrite(1, "b"));
        _cluster.Run();

        Assert.Equal(original, _cluster.FindReply(merged)!.Version);
        Assert.Equal("adc.......", _cluster.Read("a"));
    }

    [Fact]
    public void A_resend_of_a_merged_write_is_not_acknowledged_before_its_group_is_committed()
    {
        _cluster.MessageFilter = static (_, to, message) => message is not RepOp { Merged.Count: > 0 } || to.Value != 2;
        Submit(0, "a");
        ulong merged = Submit(1, "b");
        Submit(2, "c");
        _cluster.Run();

        _cluster.ResendMarked(merged, "a", CreateWrite(1, "b"));
        _cluster.Run();

        Assert.Null(_cluster.FindReply(merged));
    }

    [Fact]
    public void A_write_that_cannot_read_its_stripe_does_not_fail_the_others_of_its_group()
    {
        _cluster.Write("a", new string('.', 2 * StripeBytes));
        _cluster.RunFor(SettleMs);
        foreach (int osd in Enumerable.Range(0, 4))
        {
            var secondStripe = new ByteRange(BlockBytes, 2 * BlockBytes);
            _cluster
                .Osds[osd]
                .Store.AddBadRange(_cluster.GetCopy(_cluster.Pg, osd), _cluster.GetObjectId("a"), secondStripe);
        }

        ulong[] writes = [Submit(0, "a"), Submit(1, "b"), Submit(StripeBytes, "c"), Submit(2, "d")];
        _cluster.RunFor(SettleMs);

        OpStatus[] statuses = [.. writes.Select(write => _cluster.FindReply(write)!.Status)];
        Assert.Equal([OpStatus.Ok, OpStatus.Ok, OpStatus.IoError, OpStatus.Ok], statuses);
    }

    [Fact]
    public void Peering_discards_all_entries_of_a_group_that_is_on_too_few_shards()
    {
        _cluster.Down(3, 0, 1, 2, Vacant);
        _cluster.RunFor(SettleMs);
        _cluster.MessageFilter = static (_, to, message) => message is not RepOp { Merged.Count: > 0 } || to.Value != 2;
        Submit(0, "a");
        ulong[] interrupted = [Submit(1, "b"), Submit(2, "c"), Submit(3, "d")];
        _cluster.Run();

        // The primary executes the discarded writes again when the PG can serve.
        _cluster.Down(2, 0, 1, Vacant, Vacant);
        _cluster.RunFor(SettleMs);
        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.Up(2, 0, 1, 2, Vacant);
        _cluster.RunFor(SettleMs);

        Assert.All(interrupted, write => Assert.Equal(OpStatus.Ok, _cluster.FindReply(write)?.Status));
        Assert.Equal("abcd......", _cluster.Read("a"));
    }

    private static WriteOp CreateWrite(int offset, string text) => new((ulong)offset, Encoding.UTF8.GetBytes(text));

    private ulong Submit(int offset, string text) => _cluster.Submit("a", CreateWrite(offset, text));
}
