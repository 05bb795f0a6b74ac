namespace Cairn.Admin.Tests;

/// <summary>Tests edits of the CRUSH map.</summary>
[Collection(nameof(ClusterFixture))]
public sealed class CrushAdminTests(ClusterFixture fixture)
{
    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task An_exported_map_undoes_later_edits()
    {
        string exported = Path.Combine(Cluster.DataDirectory, "crush.bin");
        string before = await Cluster.CairnAsync("osd", "getcrushmap");
        await Cluster.CairnAsync("osd", "getcrushmap", "--binary", "-o", exported);

        await Cluster.CairnAsync("osd", "crush", "rule", "create-replicated", "by-osd", "default", "osd");
        await Cluster.CairnAsync("osd", "crush", "add-bucket", "rack7", "rack");
        ErrorAssert.Mentions(await Cluster.CairnAsync("osd", "getcrushmap"), "by-osd", "rack7");

        await Cluster.CairnAsync("osd", "setcrushmap", exported);
        Assert.Equal(before, await Cluster.CairnAsync("osd", "getcrushmap"));
    }

    [Fact]
    public async Task An_edit_that_leaves_a_pool_too_few_hosts_is_refused()
    {
        await Cluster.CairnAsync("pool", "create", "wide", "--size", "3", "--pg-num", "1");
        string before = await Cluster.CairnAsync("osd", "getcrushmap");

        await Cluster.AssertRefusedAsync(ErrorCode.PlacementImpossible, "osd", "crush", "rm", "osd.2");

        Assert.Equal(before, await Cluster.CairnAsync("osd", "getcrushmap"));
    }
}
