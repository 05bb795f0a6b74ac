using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Grpc.Core;

namespace Cairn.Cluster.Tests;

/// <summary>
/// An older copy of the monitors' data is restored, as after a disk restore, so their later map history is lost.
/// </summary>
[Soak]
public sealed class LostHistoryTests
{
    private static readonly byte[] Secret = "nobody else's"u8.ToArray();

    [Theory]
    [InlineData(1)]
    [InlineData(3)]
    public async Task No_data_is_lost_or_exposed_and_the_cluster_recovers_when_the_latest_monitor_data_is_restored(
        int monitors
    )
    {
        await using TestCluster cluster = await TestCluster.StartAsync(monitors, osds: 3);
        await cluster.CreatePoolAsync("base", pgs: 4);
        string older = await SwapMonitorDataAsync(cluster, restoreFrom: null);
        await cluster.CreatePoolAsync("alice", pgs: 4);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext alice = await client.OpenPoolAsync("alice");
        await alice.WriteFullAsync("secret", Secret);

        string newest = await SwapMonitorDataAsync(cluster, older);
        await WaitForHealthAsync(client, "the monitors to report lost history", static h =>
            h.Checks.Any(static c => c.Code == "MON_HISTORY_LOST")
        );
        ProcessResult refused = await cluster.TryCairnAsync("pool", "create", "bob", "--pg-num", "4");
        Assert.Equal(1, refused.ExitCode);
        ErrorAssert.Printed(ErrorCode.HistoryDiverged, refused.Error);

        // All OSDs keep serving with the map that they have. A restarted OSD waits, and so do the clients that need it.
        await alice.WriteFullAsync("meanwhile", Secret).WaitAsync(Hang.Limit);
        await cluster.DevAsync("kill", "osd.1");
        await cluster.DevAsync("start", "osd.1", "--no-wait");
        Task late = alice.WriteFullAsync("late", Secret);

        await SwapMonitorDataAsync(cluster, newest);
        await cluster.WaitForAsync("all OSDs up", static s => s.OsdsUp == 3);
        await cluster.WaitForCleanAsync();
        await WaitForHealthAsync(client, "the lost history warning to clear", static h =>
            h.Checks.All(static c => c.Code != "MON_HISTORY_LOST")
        );
        await late;
        foreach (string name in new[] { "secret", "meanwhile", "late" })
        {
            Assert.Equal(Secret, (await alice.ReadAsync(name)).ToArray());
        }

        await cluster.CreatePoolAsync("bob", pgs: 4);
        Assert.Equal("", await cluster.CairnAsync("ls", "-p", "bob"));
        foreach (string log in Directory.EnumerateFiles(Path.Combine(cluster.DataDirectory, "log"), "osd.*"))
        {
            Assert.DoesNotContain("its pool was removed", await File.ReadAllTextAsync(log), StringComparison.Ordinal);
        }
    }

    /// <summary>
    /// One monitor was down while the others continued. It then formed a quorum with an older copy of one of them, and
    /// committed entries that conflict with the latest logs. The test follows the advice in the health output.
    /// </summary>
    [Theory]
    [InlineData("mon.a", "mon.b", "mon.c")]
    [InlineData("mon.c", "mon.a", "mon.b")]
    public async Task A_monitor_that_followed_an_older_copy_returns_to_the_history_of_the_cluster(params string[] order)
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 3);
        await cluster.CreatePoolAsync("base", pgs: 4);
        string newest = Path.Combine(cluster.DataDirectory, "mon.b");
        string older = Path.Combine(cluster.DataDirectory, "older");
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
        await WaitForHealthAsync(client, "the monitors to report lost history", static h =>
            h.Checks.Any(static c => c.Code == "MON_HISTORY_LOST")
        );
        for (int i = 0; i < 3; i++)
        {
            // Each election adds an entry that conflicts with one that the others have.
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

        // A leader with the older copy notices nothing until the OSDs report their maps. It then rejects changes.
        ProcessResult created;
        do
        {
            await WaitForHealthAsync(client, "the monitors to agree on one history", static h => h.Checks.Count == 0);
            created = await cluster.TryCairnAsync("pool", "create", "later", "--pg-num", "4");
        } while (
            created.ExitCode != 0
            && created.Error.Contains(ErrorCode.HistoryDiverged.GetName(), StringComparison.Ordinal)
        );

        Assert.True(created.ExitCode == 0, created.Error);
        await WaitForHealthAsync(client, "the new pool's PGs", static h => h.Checks.Count == 0);
        await WaitForOneMapAsync(client);
        await (await client.OpenPoolAsync("later")).WriteFullAsync("object", Secret);
        await (await client.OpenPoolAsync("alice")).WriteFullAsync("object", Secret);
    }

    /// <summary>
    /// Stops the monitors, replaces the data in their directories unless the argument is null, and starts them again.
    /// </summary>
    /// <returns>The directory that now contains their previous data.</returns>
    private static async Task<string> SwapMonitorDataAsync(TestCluster cluster, string? restoreFrom)
    {
        string kept = Path.Combine(cluster.DataDirectory, $"kept-{Guid.NewGuid():N}");
        Directory.CreateDirectory(kept);
        await cluster.DevAsync("kill", "mons");
        foreach (string directory in Directory.EnumerateDirectories(cluster.DataDirectory, "mon.*"))
        {
            string name = Path.GetFileName(directory);
            Copy(directory, Path.Combine(kept, name));
            if (restoreFrom is not null)
            {
                Directory.Delete(directory, recursive: true);
                Copy(Path.Combine(restoreFrom, name), directory);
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

        foreach (string directory in Directory.EnumerateDirectories(from))
        {
            Copy(directory, Path.Combine(to, Path.GetFileName(directory)));
        }
    }

    /// <summary>
    /// Waits until all monitors have the same map. One that is rebuilding its state is briefly unavailable, and then
    /// behind.
    /// </summary>
    private static Task WaitForOneMapAsync(CairnClient client) =>
        Hang.UntilAsync(async () =>
        {
            try
            {
                MapUpdate[] maps = await Task.WhenAll(
                    client.Monitors.Clients.Select(static async m => await m.GetMapsAsync(new GetMapsRequest()))
                );
                return maps.DistinctBy(static m => OsdMap.Decode(m.Full.Span).Version).Count() == 1;
            }
            catch (RpcException)
            {
                // A monitor is not available yet.
                return false;
            }
        });

    private static Task<HealthReport?> WaitForHealthAsync(
        CairnClient client,
        string what,
        Func<HealthReport, bool> condition
    ) => Hang.UntilAsync(() => TryGetHealthAsync(client), health => health is not null && condition(health), what);

    private static async Task<HealthReport?> TryGetHealthAsync(CairnClient client)
    {
        try
        {
            return await client.Monitors.CallAsync(
                (monitor, options) => monitor.HealthAsync(new HealthRequest { Detail = true }, options),
                CancellationToken.None
            );
        }
        catch (MonitorException)
        {
            // No leader has been elected yet.
            return null;
        }
    }
}
