using System.Globalization;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps.Namespaces;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Tests a volume with real daemons: takeover, restriction to the volumes profile, and removal with no client present.
/// </summary>
public sealed class VolumeWriterTests(SharedCluster shared)
{
    private const int ObjectBytes = 64 << 10;

    private static readonly int TakeoverCount = int.Parse(
        Environment.GetEnvironmentVariable("CAIRN_TAKE_OVERS") ?? "20",
        CultureInfo.InvariantCulture
    );

    private static readonly string[] Names = [.. Enumerable.Range(0, 8).Select(static i => $"{i:x16}")];

    private static CancellationToken TestCancellation => TestContext.Current.CancellationToken;

    [Fact]
    public async Task A_volume_has_a_single_writer_across_takeovers_and_is_deleted_after_removal()
    {
        TestCluster cluster = await shared.GetAsync();
        await cluster.CreatePoolAsync("vms", pgs: 8);
        await using CairnClient one = await ConnectHostAsync(cluster, "h1");
        await using CairnClient two = await ConnectHostAsync(cluster, "h2");
        VolumePool[] hosts = [await VolumePool.OpenAsync(one, "vms"), await VolumePool.OpenAsync(two, "vms")];
        VolumeInfo info = await hosts[0].CreateAsync("db", Names.Length * ObjectBytes, ObjectBytes);
        await AlternateTakeoversAsync(hosts);
        await AssertConfinedAsync(cluster, one);

        PoolContext objects = (await two.OpenPoolAsync("vms")).WithNamespace(VolumeNamespace.GetName(info.Id));
        await hosts[1].RemoveAsync("db");
        await Assert.ThrowsAsync<FencedException>(() => objects.WriteFullAsync(Names[0], "late"u8.ToArray()));
        await hosts[1].Trash.RestoreAsync("db");
        Assert.Equal(Names.Length, Count(await objects.FindObjectsAsync(Names, TestCancellation)));
        await hosts[1].RemoveAsync("db");
        string[] purge = ["volume", "trash", "purge", "vms/db"];
        ErrorAssert.Printed(
            ErrorCode.PermissionDenied,
            (await cluster.TryCairnAsync(["--id", "h2", .. purge])).Error,
            "volumes-admin"
        );
        await cluster.CairnAsync(purge);
        await Hang.UntilAsync(async () => (await hosts[1].Trash.ListAsync()).Count == 0);

        Assert.Equal(0, Count(await objects.FindObjectsAsync(Names, TestCancellation)));
        await Assert.ThrowsAsync<FencedException>(() => objects.WriteFullAsync(Names[0], "late"u8.ToArray()));
    }

    /// <summary>
    /// At each takeover, the previous owner has writes in flight. None of them may be applied once the new owner has
    /// the lock.
    /// </summary>
    private static async Task AlternateTakeoversAsync(VolumePool[] hosts)
    {
        long[] offsets = [.. Enumerable.Range(0, Names.Length).Select(static i => (long)i * ObjectBytes)];
        Volume? previous = null;
        Task[] late = [];
        for (int i = 0; i < TakeoverCount; i++)
        {
            Volume volume = await hosts[i % 2].OpenAsync("db");
            byte[] mine = BitConverter.GetBytes(i);
            await Task.WhenAll(offsets.Select(offset => volume.WriteAsync(offset, mine).AsTask()));
            foreach (Task write in late)
            {
                if (await Record.ExceptionAsync(() => write) is { } refused)
                {
                    Assert.IsType<VolumeLockException>(refused);
                }
            }

            foreach (long offset in offsets)
            {
                byte[] read = new byte[mine.Length];
                await volume.ReadAsync(offset, read);
                Assert.Equal(mine, read);
            }

            await (previous?.DisposeAsync() ?? ValueTask.CompletedTask);
            previous = volume;
            late =
            [
                .. Enumerable
                    .Range(0, 64)
                    .Select(n => volume.WriteAsync(offsets[n % offsets.Length], "late"u8.ToArray()).AsTask()),
            ];
        }

        await Task.WhenAll(late);
        await previous!.DisposeAsync();
    }

    private static async Task AssertConfinedAsync(TestCluster cluster, CairnClient host)
    {
        PoolContext pool = await host.OpenPoolAsync("vms");
        foreach (string name in new[] { "volumes", "others" })
        {
            CairnException refused = await Assert.ThrowsAsync<CairnException>(() =>
                pool.WriteFullAsync(name, "data"u8.ToArray())
            );
            Assert.Equal(CairnStatus.PermissionDenied, refused.Status);
        }

        ProcessResult run = await cluster.TryCairnAsync("--id", "h1", "pool", "create", "mine");
        Assert.Equal(1, run.ExitCode);
        ErrorAssert.Printed(ErrorCode.PermissionDenied, run.Error, "client.h1", "'profile volumes pool=vms'");
    }

    private static async Task<CairnClient> ConnectHostAsync(TestCluster cluster, string name)
    {
        await cluster.CairnAsync("auth", "issue", $"client.{name}");
        const string Profile = "profile volumes pool=vms";
        await cluster.CairnAsync("auth", "add", $"client.{name}", "mon", Profile, "osd", Profile);
        return await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(cluster.ConfPath, $"client.{name}"),
            TestCancellation
        );
    }

    private static int Count(System.Collections.BitArray bits) => bits.Cast<bool>().Count(static b => b);
}
