using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Osd.Shards;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Osd.Tests.Shards;

public sealed class ShardSpaceTrackerTests
{
    private static readonly ObjectId Id = new(1, "", "o");

    /// <summary>
    /// A replica that dropped such a write would never get the space back, and would block all later writes of its PG.
    /// </summary>
    [Fact]
    public void Trimming_and_shrinking_are_not_dropped_for_lack_of_space()
    {
        Assert.False(AddsData(new RemoveObject(Id.AtSnapshot(1))));
        Assert.False(AddsData(new TruncateData(Id, 0)));
        Assert.False(AddsData(new ZeroData(Id, 0, 4096)));
        Assert.True(AddsData(new WriteData(Id, 0, new byte[1])));
        Assert.True(AddsData(new SetOmap(Id, "k", new byte[1])));
    }

    private static bool AddsData(StoreOp op) =>
        ShardSpaceTracker.AddsData(
            new RepOp(
                new LogEntry(LogEntryKind.Modify, Id, default, default, default, 0),
                default,
                new StoreTransaction().Add(op).Add(new SetVersion(Id, default, 0)),
                LogOnly: false,
                default,
                0,
                0
            )
            {
                Pg = new(1, 0),
                Epoch = new(1),
            }
        );
}
