using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Cluster.Tests;

/// <summary>
/// An older copy of the monitors' data is put back, as after a disk was restored: they know nothing of what came after it.
/// </summary>
public sealed class LostPastTests
{
    private static readonly byte[] Secret = "nobody else's"u8.ToArray();

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public async Task Nothing_is_lost_or_shown_to_others_and_all_is_well_when_the_newest_data_is_back(int monitors)
    {
        await using TestCluster cluster = await TestCluster.StartAsync(monitors, osds: 3);
        await cluster.CreatePoolAsync("base", pgs: 4);
        string older = await ExchangeAsync(cluster, putBack: null);
        await cluster.CreatePoolAsync("alice", pgs: 4);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext alice = await client.OpenPoolAsync("alice");
        await alice.WriteFullAsync("secret", Secret);

        string newest = await ExchangeAsync(cluster, older);
        await WaitForHealthAsync(client, "monitors that lost their past",
            static h => h.Checks.Any(static c => c.Code == "MON_HISTORY_LOST"));
        ProgramRun refused = await cluster.TryCairnAsync("pool", "create", "bob", "--pg-num", "4");
        Assert.Equal(1, refused.ExitCode);
        ErrorAssert.Printed(ErrorCode.HistoryDiverged, refused.Error);

        // All serve by the map that they have. One that is restarted waits, and with it whoever needs it.
        await alice.WriteFullAsync("meanwhile", Secret).WaitAsync(Hang.Limit);
        await cluster.DevAsync("kill", "osd.1");
        await cluster.DevAsync("start", "osd.1", "--no-wait");
        Task late = alice.WriteFullAsync("late", Secret);

        await ExchangeAsync(cluster, newest);
        await cluster.WaitForAsync("all OSDs up", static s => s.OsdsUp == 3);
        await cluster.WaitForCleanAsync();
        await WaitForHealthAsync(client, "health without a word of it", static h => h.Checks.All(static c => c.Code != "MON_HISTORY_LOST"));
        await late;
        foreach (string name in new[] { "secret", "meanwhile", "late" })
        {
            Assert.Equal(Secret, (await alice.ReadAsync(name)).ToArray());
        }

        await cluster.CreatePoolAsync("bob", pgs: 4);
        Assert.Equal("", await cluster.CairnAsync("ls", "-p", "bob"));
        foreach (string log in Directory.EnumerateFiles(Path.Combine(cluster.Folder, "log"), "osd.*"))
        {
            Assert.DoesNotContain("its pool was removed", await File.ReadAllTextAsync(log), StringComparison.Ordinal);
        }
    }

    /// <summary>
    /// One monitor was away while the others went on, and then agreed with an older copy of one of them: to entries in whose place the
    /// newest logs have others. All do as health says.
    /// </summary>
    [Theory]
    [InlineData("mon.a", "mon.b", "mon.c")]
    [InlineData("mon.c", "mon.a", "mon.b")]
    public async Task Who_had_followed_an_older_copy_comes_back_to_the_clusters_history(params string[] order)
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 3);
        await cluster.CreatePoolAsync("base", pgs: 4);
        string newest = Path.Combine(cluster.Folder, "mon.b");
        string older = Path.Combine(cluster.Folder, "older");
        await cluster.DevAsync("kill", "mon.b");
        Copy(newest, older);
        await cluster.DevAsync("start", "mon.b");
        await cluster.DevAsync("kill", "mon.c");
        await cluster.CreatePoolAsync("alice", pgs: 4);

        await cluster.DevAsync("kill", "mons");
        Directory.Move(newest, newest + ".newest");
        Directory.Move(older, newest);
        await cluster.DevAsync("start", "mon.b", "mon.c");
        await using CairnClient client = await cluster.ConnectAsync();
        await WaitForHealthAsync(client, "monitors that lost their past",
            static h => h.Checks.Any(static c => c.Code == "MON_HISTORY_LOST"));
        for (int i = 0; i < 3; i++)
        {
            // Each election is an entry in the place of one that the others have.
            await cluster.DevAsync("kill", "mon.b");
            await cluster.DevAsync("start", "mon.b");
            await WaitForHealthAsync(client, "a leader", static _ => true);
        }

        await cluster.DevAsync("kill", "mons");
        Directory.Delete(newest, recursive: true);
        Directory.Move(newest + ".newest", newest);
        foreach (string monitor in order)
        {
            await cluster.DevAsync("start", monitor, "--no-wait");
        }

        // One that leads with the older copy finds nothing wrong until OSDs have told it what they know: then it refuses changes.
        ProgramRun made;
        do
        {
            await WaitForHealthAsync(client, "monitors of one history", static h => h.Checks.Count == 0);
            made = await cluster.TryCairnAsync("pool", "create", "later", "--pg-num", "4");
        }
        while (made.ExitCode != 0 && made.Error.Contains(ErrorCode.HistoryDiverged.Name(), StringComparison.Ordinal));

        Assert.True(made.ExitCode == 0, made.Error);
        await WaitForHealthAsync(client, "the new pool's PGs", static h => h.Checks.Count == 0);
        await WaitForOneMapAsync(client);
        await (await client.OpenPoolAsync("later")).WriteFullAsync("object", Secret);
        await (await client.OpenPoolAsync("alice")).WriteFullAsync("object", Secret);
    }

    /// <summary>Stops the monitors, puts other data in their folders (null: leaves it), and starts them.</summary>
    /// <returns>Where what they had is now.</returns>
    private static async Task<string> ExchangeAsync(TestCluster cluster, string? putBack)
    {
        string kept = Path.Combine(cluster.Folder, $"kept-{Guid.NewGuid():N}");
        Directory.CreateDirectory(kept);
        await cluster.DevAsync("kill", "mons");
        foreach (string folder in Directory.EnumerateDirectories(cluster.Folder, "mon.*"))
        {
            string name = Path.GetFileName(folder);
            Copy(folder, Path.Combine(kept, name));
            if (putBack is not null)
            {
                Directory.Delete(folder, recursive: true);
                Copy(Path.Combine(putBack, name), folder);
            }
        }

        await cluster.DevAsync("start", "mons");
        return kept;
    }

    private static void Copy(string from, string to)
    {
        Directory.CreateDirectory(to);
        foreach (string file in Directory.EnumerateFiles(from))
        {
            File.Copy(file, Path.Combine(to, Path.GetFileName(file)));
        }

        foreach (string folder in Directory.EnumerateDirectories(from))
        {
            Copy(folder, Path.Combine(to, Path.GetFileName(folder)));
        }
    }

    /// <summary>One that begins anew is away for a moment, and then behind.</summary>
    private static Task WaitForOneMapAsync(CairnClient client) => Hang.UntilAsync(async () =>
    {
        try
        {
            MapUpdate[] maps = await Task.WhenAll(
                client.Monitors.Each.Select(static async m => await m.GetMapsAsync(new GetMapsRequest())));
            return maps.DistinctBy(static m => OsdMap.Decode(m.Full.Span).Point).Count() == 1;
        }
        catch (RpcException)
        {
            // One is not there yet.
            return false;
        }
    });

    private static Task<HealthReport?> WaitForHealthAsync(CairnClient client, string what, Func<HealthReport, bool> isSo) =>
        Hang.UntilAsync(() => TryGetHealthAsync(client), health => health is not null && isSo(health), what);

    private static async Task<HealthReport?> TryGetHealthAsync(CairnClient client)
    {
        try
        {
            return await client.Monitors.CallAsync(
                (monitor, options) => monitor.HealthAsync(new HealthRequest { Detail = true }, options), CancellationToken.None);
        }
        catch (MonitorException)
        {
            // There is no leader yet.
            return null;
        }
    }
}
