using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>A 2+2 pool on OSDs 0 to 3. The simulator covers crashes; these cases need a particular order of events.</summary>
public sealed class ErasureTests
{
    private const string Text = "The quick brown fox jumps over the lazy dog";

    private readonly TestCluster _cluster = new(5, 3, new PgOptions(), [0, 1, 2, 3], dataShards: 2);

    public ErasureTests()
    {
        _cluster.Run();
        _cluster.Write("a", Text);
    }

    private ObjectId Id => _cluster.GetObjectId("a");

    private PgStats Stats => _cluster.Primary.LastStats!;

    [Fact]
    public void A_shard_that_moves_serves_until_its_successor_is_complete()
    {
        _cluster.MessageFilter = static (_, _, message) => message is not Push;
        _cluster.AdvanceMap([0, 1, 2, 4]);
        _cluster.RunFor(10_000);

        Assert.Equal([0, 1, 2, 3], Stats.CompleteReplicas.Select(static o => o.Value));
        Assert.Equal(0, Stats.Degraded);

        _cluster.MessageFilter = static (_, _, _) => true;
        _cluster.RunFor(30_000);

        Assert.Equal([0, 1, 2, 4], Stats.CompleteReplicas.Select(static o => o.Value));
        Assert.Equal(Text, _cluster.Read("a"));
    }

    [Fact]
    public void Clones_are_trimmed_although_their_object_is_never_idle()
    {
        ulong snapshot = _cluster.CreateSnapshot();
        _cluster.Write("a", Text.ToUpperInvariant());
        int submitted = 0;
        bool HasClone() => _cluster.Primary.Store.TryStat(Copy(0), Id.AtSnapshot(snapshot), out _);
        _cluster.MessageFilter = (_, _, message) =>
        {
            if (message is RepOp && HasClone() && submitted++ < 100)
            {
                _cluster.Submit("a", new WriteOp(1, "x"u8.ToArray()));
            }

            return true;
        };
        _cluster.Submit("a", new WriteOp(1, "x"u8.ToArray()));

        _cluster.RemoveSnapshots(snapshot);

        Assert.False(HasClone());
        Assert.InRange(submitted, 1, 20);
    }

    [Theory]
    [InlineData(0, false)]
    [InlineData(0, true)]
    [InlineData(3, false)]
    [InlineData(3, true)]
    public void Deep_scrub_identifies_and_repairs_a_readable_shard_that_does_not_fit(int osd, bool isInClone)
    {
        _cluster.RunFor(5000);
        _cluster.Osds[osd].Store.Submit(Copy(osd), new StoreTransaction().Add(new WriteData(Id, 0, "?"u8.ToArray())));
        ulong snapshot = isInClone ? _cluster.CreateSnapshot() : ObjectId.Head;
        if (isInClone)
        {
            _cluster.Write("a", "shorter");
        }

        Scrub(repair: false);
        Assert.Equal([new(new OsdId(osd), 1)], Stats.ScrubErrorsByOsd);

        Scrub(repair: true);
        Scrub(repair: false);
        Assert.Equal(0, Stats.ScrubErrors);
        _cluster.Snapshot = snapshot;
        Assert.Equal(Text, _cluster.Read("a"));
    }

    private PgId Copy(int osd) => _cluster.GetCopy(_cluster.Pg, osd);

    private void Scrub(bool repair)
    {
        _cluster.Primary.Handle(Copy(0), new ScrubCommand(Deep: true, repair));
        _cluster.RunFor(5000);
    }
}
