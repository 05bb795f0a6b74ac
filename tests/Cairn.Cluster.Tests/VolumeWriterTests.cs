using System.Globalization;
using System.Text;
using Cairn.Client;
using Cairn.Client.Namespaces;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps.Namespaces;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Tests a volume's namespace with real daemons: takeover, restriction to the volumes profile, and removal with no client present.
/// </summary>
public sealed class VolumeWriterTests(SharedCluster shared)
{
    private static readonly int TakeoverCount =
        int.Parse(Environment.GetEnvironmentVariable("CAIRN_TAKE_OVERS") ?? "20", CultureInfo.InvariantCulture);

    private static readonly string[] Names = [.. Enumerable.Range(0, 8).Select(static i => $"{i:x16}")];

    private static CancellationToken TestCancellation => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_volume_has_a_single_writer_across_takeovers_and_is_deleted_after_removal()
    {
        TestCluster cluster = await shared.GetAsync();
        await cluster.CreatePoolAsync("vms", pgs: 8);
        await using CairnClient one = await ConnectHostAsync(cluster, "h1");
        await using CairnClient two = await ConnectHostAsync(cluster, "h2");
        await AlternateTakeoversAsync([one, two]);
        await AssertConfinedAsync(cluster, one);

        PoolContext volume = await OpenAsync(two);
        NamespaceManager control = two.GetNamespaceManager(volume);
        await control.MoveToTrashAsync(two.Map.Epoch, TimeSpan.FromDays(7), "db", "note"u8.ToArray(), TestCancellation);
        await Assert.ThrowsAsync<FencedException>(() => volume.WriteFullAsync(Names[0], "late"u8.ToArray()));
        await control.RestoreAsync(TestCancellation);
        Assert.Equal(Names.Length, Count(await volume.FindObjectsAsync(Names, TestCancellation)));
        await control.MoveToTrashAsync(two.Map.Epoch, TimeSpan.Zero, "db", default, TestCancellation);
        await Hang.UntilAsync(() => Task.FromResult(two.Map.Namespaces.Count == 0));

        Assert.Equal(0, Count(await volume.FindObjectsAsync(Names, TestCancellation)));
        await Assert.ThrowsAsync<FencedException>(() => volume.WriteFullAsync(Names[0], "late"u8.ToArray()));
    }

    /// <summary>
    /// At each takeover, the previous owner has writes in flight. None of them may be applied once the new owner has the lock.
    /// </summary>
    private static async Task AlternateTakeoversAsync(CairnClient[] hosts)
    {
        PoolContext[] volumes = [await OpenAsync(hosts[0]), await OpenAsync(hosts[1])];
        Task[] late = [];
        for (int i = 0; i < TakeoverCount; i++)
        {
            CairnClient host = hosts[i % 2];
            PoolContext volume = volumes[i % 2];
            await AcquireAsync(host, host.GetNamespaceManager(volume));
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

    private static async Task AcquireAsync(CairnClient host, NamespaceManager control)
    {
        while (await Record.ExceptionAsync(() => control.AcquireAsync(host.Map.Epoch, false, Names, TestCancellation)) is { } changed)
        {
            Assert.IsType<NamespaceChangedException>(changed); // The map with the previous owner had not arrived yet.
        }
    }

    private static async Task AssertConfinedAsync(TestCluster cluster, CairnClient host)
    {
        PoolContext pool = await host.OpenPoolAsync("vms");
        await pool.WriteFullAsync("volumes", "directory"u8.ToArray());
        CairnException refused = await Assert.ThrowsAsync<CairnException>(() => pool.WriteFullAsync("others", "data"u8.ToArray()));
        Assert.Equal(CairnStatus.PermissionDenied, refused.Status);
        ProcessResult run = await cluster.TryCairnAsync("--id", "h1", "pool", "create", "mine");
        Assert.Equal(1, run.ExitCode);
        ErrorAssert.Printed(ErrorCode.PermissionDenied, run.Error, "client.h1", "'profile volumes pool=vms'");
    }

    private static async Task<CairnClient> ConnectHostAsync(TestCluster cluster, string name)
    {
        await cluster.CairnAsync("auth", "issue", $"client.{name}");
        const string Profile = "profile volumes pool=vms";
        await cluster.CairnAsync("auth", "add", $"client.{name}", "mon", Profile, "osd", Profile);
        return await CairnClient.ConnectAsync(CairnClientOptions.FromFile(cluster.ConfPath, $"client.{name}"), TestCancellation);
    }

    private static async Task<PoolContext> OpenAsync(CairnClient host) =>
        (await host.OpenPoolAsync("vms")).WithNamespace(VolumeNamespace.GetName("db"));

    private static int Count(System.Collections.BitArray bits) => bits.Cast<bool>().Count(static b => b);
}
