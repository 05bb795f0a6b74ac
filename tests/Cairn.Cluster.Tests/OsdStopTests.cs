using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

public sealed class OsdStopTests
{
    /// <summary>As without a quorum, or after it went down too often: it asks again and again, and must be told to stop but once.</summary>
    [Fact]
    public async Task An_osd_that_the_monitors_do_not_let_in_yet_stops_when_it_is_told_to()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.DevAsync("stop", "osd.0");
        await cluster.CairnAsync("osd", "set", "noup");
        await cluster.CairnAsync("dev", "start", "osd.0", "--no-wait", "--dir", cluster.Folder);
        await ClusterWaiting.WaitForLogAsync(Path.Combine(cluster.Folder, "log", "osd.0.log"), "do not take our boot");

        await cluster.DevAsync("stop", "osd.0"); // Fails if it had to be killed.
    }
}
