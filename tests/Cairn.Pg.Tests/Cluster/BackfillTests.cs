using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Pg.Inputs;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

public sealed class BackfillTests
{
    private static readonly PgOptions ShortLogs = new()
    {
        MinLogEntries = 4,
        MaxLogEntries = 4,
        LogTrimBatch = 1,
    };

    [Theory]
    [InlineData("o05")]
    [InlineData("o19")]
    public void An_object_whose_last_copy_is_corrupt_is_unfound_and_not_skipped(string name)
    {
        var cluster = new TestCluster(4, 1, ShortLogs, [0]);
        cluster.Run();
        for (int i = 0; i < 20; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        Assert.True(cluster.Osds[0].Store.Corrupt(cluster.Pg, cluster.GetObjectId(name)));
        cluster.AdvanceMap([0, 3]);
        cluster.RunFor(5000);
        Assert.False(cluster.Osds[3][cluster.Pg].Info.LastBackfill.Covers(cluster.GetObjectId(name)));
        Assert.Contains("recovery_unfound", cluster.Primary.LastStats!.State);

        cluster.Primary.Handle(cluster.Pg, new MarkUnfoundLost(Delete: true));
        cluster.RunFor(5000);
        Assert.True(cluster.Osds[3][cluster.Pg].Info.LastBackfill.IsComplete);
        Assert.Equal(19, cluster.Osds[3].Store.ListObjects(cluster.Pg, null, 100).Count);
        Assert.Equal(cluster.GetContent(0), cluster.GetContent(3));
        Assert.Equal(OpStatus.Ok, cluster.Write(name, "new").Status);
    }

    /// <summary>
    /// The target has not received the removal when backfill reaches the object, so its last_backfill must not advance
    /// past the object.
    /// </summary>
    [Fact]
    public void Backfill_does_not_skip_a_removal_that_the_target_has_not_received()
    {
        var cluster = new TestCluster(4, 1, ShortLogs with { BackfillCheckpointObjects = 1 }, [0, 1]);
        cluster.Run();
        string[] inOrder = [.. Enumerable.Range(0, 20).Select(static i => $"o{i:00}").OrderBy(cluster.GetObjectId)];
        foreach (string name in inOrder)
        {
            cluster.Write(name, name);
        }

        bool isScanSent = false;
        cluster.MessageFilter = (_, to, message) =>
        {
            if (!isScanSent && message is BackfillScan)
            {
                isScanSent = true;
                cluster.Submit(inOrder[10], new RemoveOp());
            }

            return message is not RepOp || to != new OsdId(3);
        };
        cluster.AdvanceMap([0, 1, 3]);
        cluster.RunFor(500);
        Assert.True(isScanSent);
        Assert.False(cluster.Osds[3][cluster.Pg].Info.LastBackfill.Covers(cluster.GetObjectId(inOrder[10])));

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal(cluster.GetContent(0), cluster.GetContent(3));
    }

    /// <summary>
    /// The primary may fail and the removal be rolled back. The backfill target would then not know that it is missing
    /// the object.
    /// </summary>
    [Fact]
    public void An_object_is_not_removed_from_a_backfill_target_until_its_removal_is_committed()
    {
        var cluster = new TestCluster(4, 2, ShortLogs, [0, 1, 3]);
        cluster.Run();
        for (int i = 0; i < 20; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        cluster.Down(3, 0, 1, 2);
        cluster.RunFor(3000);
        for (int i = 0; i < 20; i++)
        {
            cluster.Write("o00", $"{i}");
        }

        bool isScanSent = false;
        bool isRemoved = false;
        cluster.MessageFilter = (_, _, message) =>
        {
            if (!isScanSent && message is BackfillScan)
            {
                isScanSent = true;
                cluster.Submit("o05", new RemoveOp());
            }

            isRemoved |= message is BackfillRemove;
            return message is not RepOp;
        };
        cluster.Up(3, 0, 1, 3);
        cluster.RunFor(5000);
        Assert.True(isScanSent);
        Assert.False(isRemoved);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(5000);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal(19, cluster.Osds[3].Store.ListObjects(cluster.Pg, null, 100).Count);
        Assert.Equal(cluster.GetContent(0), cluster.GetContent(3));
    }

    [Fact]
    public void A_continuously_written_object_is_backfilled()
    {
        const int WritesMax = 500;
        var cluster = new TestCluster(4, 2, ShortLogs, [0, 1, 2]);
        cluster.Run();
        for (int i = 0; i < 20; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        int writes = 0;
        int? backfilledAfter = null;
        cluster.MessageFilter = (from, to, message) =>
        {
            bool begins = writes == 0 && message is BackfillScan;
            if (begins || (message is RepOpReply && from == new OsdId(3) && writes < WritesMax))
            {
                // Before the previous write is committed.
                cluster.Submit("o05", new WriteFullOp(new byte[] { (byte)++writes }));
            }

            backfilledAfter ??= message is Push { Object.Name: "o05" } ? writes : null;
            return true;
        };
        cluster.AdvanceMap([0, 1, 3]);
        cluster.RunFor(5000);
        Assert.Equal(WritesMax, writes);
        Assert.InRange(backfilledAfter ?? WritesMax, 0, WritesMax - 1);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.Equal(cluster.GetContent(0), cluster.GetContent(3));
    }
}
