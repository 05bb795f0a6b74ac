using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>An OSD that was marked lost returns with its disk.</summary>
public sealed class LostOsdTests
{
    private static readonly PgOptions ShortLogs = new()
    {
        MinLogEntries = 4,
        MaxLogEntries = 4,
        LogTrimBatch = 1,
    };

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Writes_of_an_OSD_that_was_marked_lost_do_not_reappear(bool isWrittenSince)
    {
        var cluster = new TestCluster(3, 1, ShortLogs, [0, 1, 2]);
        cluster.Run();
        WriteAll(cluster, "kept");
        cluster.Down(2, 0, 1);
        cluster.RunFor(3000);
        WriteAll(cluster, "given up");
        cluster.Down([0, 1], []);
        cluster.Up(2, 2);
        cluster.RunFor(3000);
        Assert.Contains("down", cluster.Primary.LastStats!.State, StringComparison.Ordinal);

        cluster.AdvanceMap(change: static m =>
            m with
            {
                Osds = [.. m.Osds.Select((o, i) => i < 2 ? o! with { LostAt = m.Epoch } : o)],
            }
        );
        cluster.RunFor(3000);
        cluster.AcceptLoss(LossKind.RecentWrites);
        cluster.RunFor(3000);
        Assert.Equal("kept", cluster.Read("o00"));
        if (isWrittenSince)
        {
            cluster.Write("o00", "new");
        }

        cluster.Up(0, 0, 2); // It would become the primary.
        cluster.RunFor(10_000);
        Assert.Equal(isWrittenSince ? "new" : "kept", cluster.Read("o00"));
        Assert.Equal("kept", cluster.Read("o19"));
        Assert.Equal(cluster.GetContent(2), cluster.GetContent(0));
    }

    private static void WriteAll(TestCluster cluster, string text)
    {
        for (int i = 0; i < 20; i++)
        {
            cluster.Write($"o{i:00}", text);
        }
    }
}
