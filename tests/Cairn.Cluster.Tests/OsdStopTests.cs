using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

[Soak]
public sealed class OsdStopTests
{
    /// <summary>
    /// The same happens without a quorum, or after it was marked down too often. The OSD keeps retrying, but a single
    /// stop request must be enough.
    /// </summary>
    [Fact]
    public async Task An_OSD_that_is_still_waiting_to_boot_stops_on_request()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.DevAsync("stop", "osd.0");
        await cluster.CairnAsync("osd", "set", "noup");
        await cluster.CairnAsync("dev", "start", "osd.0", "--no-wait", "--dir", cluster.DataDirectory);
        await ClusterWaits.WaitForLogAsync(
            Path.Combine(cluster.DataDirectory, "log", "osd.0.log"),
            "boot request failed"
        );

        await cluster.DevAsync("stop", "osd.0"); // This fails if the OSD had to be killed.
    }
}
