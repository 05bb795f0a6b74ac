using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Messaging.Wire;

namespace Cairn.Cluster.Tests;

/// <summary>Tests OSDs that hang, recover, are added and are marked out, under load.</summary>
public sealed class MembershipTests
{
    [Fact]
    public async Task A_hung_OSD_is_marked_down_and_serves_again_when_it_resumes()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, Timers.FailureDetection);
        await cluster.CreatePoolAsync("data");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await using var recorder = new WriteRecorder(pool);
        recorder.Start();
        await recorder.WaitForMoreAsync(200);

        await cluster.DevAsync("freeze", "osd.2");
        await cluster.WaitForAsync("osd.2 down", static s => s.OsdsUp == 2);
        await recorder.WaitForMoreAsync(200);
        await cluster.DevAsync("thaw", "osd.2");
        await cluster.WaitForAsync("osd.2 up", static s => s.OsdsUp == 3);
        await recorder.WaitForMoreAsync(200);
        await recorder.StopAsync();
        await cluster.WaitForCleanAsync();
        await recorder.VerifyAsync(pool);
    }

    [Fact]
    [Soak]
    public async Task A_new_OSD_receives_its_share_of_PGs_and_an_out_OSD_is_drained()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data", pgs: 32);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await using var recorder = new WriteRecorder(pool);
        recorder.Start();
        await recorder.WaitForMoreAsync(200);

        await cluster.DevAsync("add-osd");
        await cluster.WaitForAsync("osd.3 in", static s => s.OsdsIn == 4);
        await cluster.WaitForCleanAsync();
        Assert.NotEqual(0u, await CountPgsAsync(client, 3));
        await recorder.WaitForMoreAsync(100);

        await cluster.CairnAsync("osd", "out", "0");
        await cluster.WaitForAsync("osd.0 out", static s => s.OsdsIn == 3);
        await cluster.WaitForCleanAsync();
        Assert.Equal(0u, await CountPgsAsync(client, 0));
        await recorder.StopAsync();
        await recorder.VerifyAsync(pool);
    }

    [Fact]
    [Soak]
    public async Task A_dead_OSD_can_be_started_while_others_stay_dead_or_are_removed()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.DevAsync("kill", "osd.1", "osd.2");
        await cluster.WaitForAsync("both down", static s => s.OsdsUp == 1);
        await cluster.DevAsync("start", "osd.1");
        await cluster.WaitForAsync("osd.1 up", static s => s.OsdsUp == 2);

        await cluster.CairnAsync("osd", "rm", "2", "--yes-i-really-mean-it");
        await cluster.DevAsync("kill", "all");
        await cluster.DevAsync("start", "all");
        await cluster.DevAsync("add-osd");
        await cluster.WaitForAsync("all up", static s => s.OsdsUp == 3 && s.Osds == 3);
        ErrorAssert.Printed(
            ErrorCode.OsdNotFound,
            (await cluster.TryCairnAsync("dev", "start", "osd.2", "--dir", cluster.DataDirectory)).Error,
            "osd.2"
        );
    }

    /// <summary>Returns the number of PGs that map to an OSD.</summary>
    private static async Task<uint> CountPgsAsync(CairnClient client, int osd)
    {
        DfReply df = await client.Monitors.CallAsync(
            (monitor, options) => monitor.DfAsync(new DfRequest(), options),
            CancellationToken.None
        );
        return df.Osds.Single(o => o.Osd_ == osd).Pgs;
    }
}
