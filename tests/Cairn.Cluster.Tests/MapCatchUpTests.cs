using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Cluster.Tests;

[Soak]
public sealed class MapCatchUpTests
{
    /// <summary>More epochs than an OSD keeps in memory, and than the monitors keep for a clean cluster.</summary>
    private const int Epochs = 1100;

    [Fact]
    public async Task An_OSD_that_was_down_for_a_thousand_epochs_catches_up()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data", pgs: 4);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await using var recorder = new WriteRecorder(pool, writers: 2);
        recorder.Start();
        await recorder.WaitForMoreAsync(50);
        await cluster.DevAsync("kill", "osd.2");
        await cluster.WaitForAsync("osd.2 down", static s => s.OsdsUp == 2);
        await recorder.WaitForMoreAsync(50);

        await AdvanceEpochsAsync(client);
        await cluster.DevAsync("start", "osd.2");
        await cluster.WaitForAsync("osd.2 up", static s => s.OsdsUp == 3);
        await recorder.WaitForMoreAsync(50);
        await recorder.StopAsync();
        await cluster.WaitForCleanAsync();
        await recorder.VerifyAsync(pool);
    }

    /// <summary>
    /// The process keeps running, and resumes to find that the monitors have trimmed the maps that follow its own.
    /// </summary>
    [Fact]
    public async Task An_OSD_that_hung_for_longer_than_maps_are_kept_rejoins_automatically()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, Timers.FailureDetection);
        await cluster.CreatePoolAsync("data", size: 2, pgs: 4);
        await using CairnClient client = await cluster.ConnectAsync();
        await cluster.DevAsync("freeze", "osd.2");
        await cluster.WaitForAsync("osd.2 down", static s => s.OsdsUp == 2);
        await cluster.CairnAsync("osd", "out", "2");
        await cluster.WaitForCleanAsync();
        // Break its connection, so that none of the later maps are buffered in its socket.
        await cluster.DevAsync("kill", "mon.a");
        await cluster.DevAsync("start", "mon.a");
        uint hung = 0;
        await cluster.WaitForAsync("the monitor serving again", s => (hung = s.Epoch) > 0);
        await AdvanceEpochsAsync(client);
        await cluster.WaitForAsync("old maps trimmed", s => s.Monitors.OldestEpoch > hung);

        await cluster.DevAsync("thaw", "osd.2");
        await cluster.WaitForAsync("osd.2 up", static s => s.OsdsUp == 3);
        await ClusterWaits.WaitForLogAsync(
            Path.Combine(cluster.DataDirectory, "log", "osd.2.log"),
            "the monitors have trimmed maps"
        );
        await cluster.CairnAsync("osd", "in", "2");
        await cluster.WaitForCleanAsync();
    }

    /// <summary>The maps that show which OSDs had these PGs have been trimmed, so only those OSDs would know.</summary>
    [Fact]
    public async Task PGs_that_lost_all_their_replicas_serve_again_once_the_OSDs_are_marked_lost()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data", size: 1, pgs: 8);
        await cluster.WaitForCleanAsync();
        await using CairnClient client = await cluster.ConnectAsync();
        await AdvanceEpochsAsync(client);
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");
        using EntityIdentity identity = EntityIdentity.Load(config.TlsDirectory, config.Entity);
        await using var monitors = new MonitorSession(config, identity, NullLogger.Instance);
        Epoch created = client.Map.Pools.Values.Single(static p => p.Name == "data").CreatedIn;
        await cluster.WaitForAsync("old maps trimmed", _ =>
            monitors.Clients.Single().GetMaps(new GetMapsRequest()).OldestEpoch > created.Value
        );
        await cluster.DevAsync("kill", "osd.2");
        await cluster.WaitForAsync("osd.2 down", static s => s.OsdsUp == 2);
        await cluster.CairnAsync("osd", "out", "2");
        await cluster.WaitForAsync("PGs waiting for osd.2", static s =>
            s.PgStates.Any(static p => p.State.Contains("down", StringComparison.Ordinal))
        );

        await cluster.CairnAsync("osd", "lost", "2", "--yes-i-really-mean-it");
        await cluster.WaitForCleanAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await Task.WhenAll(Enumerable.Range(0, 100).Select(i => pool.WriteFullAsync($"o{i}", new byte[] { 1 })))
            .WaitAsync(Hang.Limit);
    }

    private static async Task AdvanceEpochsAsync(CairnClient client)
    {
        for (int i = 0; i < Epochs / 2; i++)
        {
            await client.ExecuteCommandAsync(new Command { ChangeFlags = new ChangeFlags { Set = { "noscrub" } } });
            await client.ExecuteCommandAsync(new Command { ChangeFlags = new ChangeFlags { Unset = { "noscrub" } } });
        }
    }
}
