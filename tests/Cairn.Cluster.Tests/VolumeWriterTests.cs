using System.Globalization;
using System.Text;
using Cairn.Client;
using Cairn.Client.Namespaces;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps.Namespaces;

namespace Cairn.Cluster.Tests;

/// <summary>
/// A volume's namespace with real daemons: taken over, confined to who may use volumes, and removed with no client there.
/// </summary>
public sealed class VolumeWriterTests(SharedCluster shared)
{
    private static readonly int TakeOvers =
        int.Parse(Environment.GetEnvironmentVariable("CAIRN_TAKE_OVERS") ?? "20", CultureInfo.InvariantCulture);

    private static readonly string[] Names = [.. Enumerable.Range(0, 8).Select(static i => $"{i:x16}")];

    private static CancellationToken Cancelled => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_volume_has_one_writer_whoever_takes_it_from_whom_and_is_gone_when_it_was_removed()
    {
        TestCluster cluster = await shared.GetAsync();
        await cluster.CreatePoolAsync("vms", pgs: 8);
        await using CairnClient one = await ConnectHostAsync(cluster, "h1");
        await using CairnClient two = await ConnectHostAsync(cluster, "h2");
        await TakeFromEachOtherAsync([one, two]);
        await AssertConfinedAsync(cluster, one);

        PoolContext volume = await OpenAsync(two);
        NamespaceControl control = two.ControlOf(volume);
        await control.TrashAsync(two.Map.Epoch, TimeSpan.FromDays(7), "db", "note"u8.ToArray(), Cancelled);
        await Assert.ThrowsAsync<FencedException>(() => volume.WriteFullAsync(Names[0], "late"u8.ToArray()));
        await control.RestoreAsync(Cancelled);
        Assert.Equal(Names.Length, Count(await volume.FindObjectsAsync(Names, Cancelled)));
        await control.TrashAsync(two.Map.Epoch, TimeSpan.Zero, "db", default, Cancelled);
        while (two.Map.Namespaces.Count > 0)
        {
            await two.WaitForMapAsync(two.Map.Epoch.Next, Cancelled).WaitAsync(Hang.Limit, Cancelled);
        }

        Assert.Equal(0, Count(await volume.FindObjectsAsync(Names, Cancelled)));
        await Assert.ThrowsAsync<FencedException>(() => volume.WriteFullAsync(Names[0], "late"u8.ToArray()));
    }

    /// <summary>
    /// Each time the one before is amid its writes; from the moment that the next has the volume none of them is applied.
    /// </summary>
    private static async Task TakeFromEachOtherAsync(CairnClient[] hosts)
    {
        PoolContext[] volumes = [await OpenAsync(hosts[0]), await OpenAsync(hosts[1])];
        Task[] late = [];
        for (int i = 0; i < TakeOvers; i++)
        {
            CairnClient host = hosts[i % 2];
            PoolContext volume = volumes[i % 2];
            await TakeAsync(host, host.ControlOf(volume));
            byte[] mine = Encoding.UTF8.GetBytes($"{i}");
            await Task.WhenAll(Names.Select(n => volume.WriteFullAsync(n, mine)));
            foreach (Task write in late)
            {
                if (await Record.ExceptionAsync(() => write) is { } refused)
                {
                    Assert.IsType<FencedException>(refused);
                }
            }

            foreach (string name in Names)
            {
                Assert.Equal(mine, await volume.ReadAsync(name));
            }

            late = [.. Enumerable.Range(0, 64).Select(n => volume.WriteFullAsync(Names[n % Names.Length], "late"u8.ToArray()))];
        }

        await Task.WhenAll(late);
    }

    private static async Task TakeAsync(CairnClient host, NamespaceControl control)
    {
        while (await Record.ExceptionAsync(() => control.TakeAsync(host.Map.Epoch, false, Names, Cancelled)) is { } changed)
        {
            Assert.IsType<NamespaceChangedException>(changed); // The map with the one before had not come yet.
        }
    }

    private static async Task AssertConfinedAsync(TestCluster cluster, CairnClient host)
    {
        PoolContext pool = await host.OpenPoolAsync("vms");
        await pool.WriteFullAsync("volumes", "directory"u8.ToArray());
        CairnException refused = await Assert.ThrowsAsync<CairnException>(() => pool.WriteFullAsync("others", "data"u8.ToArray()));
        Assert.Equal(CairnStatus.PermissionDenied, refused.Status);
        ProgramRun run = await cluster.TryCairnAsync("--id", "h1", "pool", "create", "mine");
        Assert.Equal(1, run.ExitCode);
        ErrorAssert.Printed(ErrorCode.PermissionDenied, run.Error, "client.h1", "'profile volumes pool=vms'");
    }

    private static async Task<CairnClient> ConnectHostAsync(TestCluster cluster, string name)
    {
        await cluster.CairnAsync("auth", "issue", $"client.{name}");
        const string Profile = "profile volumes pool=vms";
        await cluster.CairnAsync("auth", "add", $"client.{name}", "mon", Profile, "osd", Profile);
        return await CairnClient.ConnectAsync(CairnClientOptions.FromFile(cluster.ConfPath, $"client.{name}"), Cancelled);
    }

    private static async Task<PoolContext> OpenAsync(CairnClient host) =>
        (await host.OpenPoolAsync("vms")).WithNamespace(VolumeNamespace.Of("db"));

    private static int Count(System.Collections.BitArray bits) => bits.Cast<bool>().Count(static b => b);
}
