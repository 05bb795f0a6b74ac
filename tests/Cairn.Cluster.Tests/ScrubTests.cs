using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

public sealed class ScrubTests
{
    [Fact]
    public async Task A_corrupted_replica_is_found_listed_and_repaired()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2, "osd_store_size=256MiB");
        await cluster.CreatePoolAsync("data", size: 2, pgs: 1);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        byte[] data = new byte[256 << 10];
        new Random(1).NextBytes(data);
        await pool.WriteFullAsync("rotten", data);
        await pool.WriteFullAsync("sound", data.AsMemory(1));
        await cluster.DevAsync("kill", "osd.1");
        await cluster.WaitForAsync("osd.1 down", static s => s.OsdsUp == 1);
        await CorruptAsync(Path.Combine(cluster.DataDirectory, "osd.1"), data[..4096]);
        await cluster.DevAsync("start", "osd.1");
        await cluster.WaitForAsync("osd.1 up", static s => s.OsdsUp == 2);
        await cluster.WaitForCleanAsync();
        Assert.Contains(
            "no inconsistent objects",
            await cluster.CairnAsync("pg", "list-inconsistent", "1.0"),
            StringComparison.Ordinal
        );

        Assert.Contains(
            "list-inconsistent 1.0",
            (await cluster.TryCairnAsync("scrub", "--deep", "data")).Output,
            StringComparison.Ordinal
        );
        string[] lines = (await cluster.CairnAsync("pg", "list-inconsistent", "1.0")).Split(
            '\n',
            StringSplitOptions.RemoveEmptyEntries
        );
        Assert.Equal(
            ["rotten", "-", "osd.1", "read_error", "osd.0"],
            Assert.Single(lines[1..]).Split(' ', StringSplitOptions.RemoveEmptyEntries)
        );
        Assert.Contains(
            """"name":"rotten","version":"""",
            await cluster.CairnAsync("pg", "list-inconsistent", "1.0", "--format", "json"),
            StringComparison.Ordinal
        );

        // The errors count until the replica has been replaced, so the command must wait for that.
        await cluster.CairnAsync("osd", "set", "norecover");
        Task repair = cluster.CairnAsync("scrub", "--repair", "data");
        await Hang.UntilAsync(
            () => cluster.CairnAsync("pg", "dump"),
            static pgs => pgs.Contains("degraded", StringComparison.Ordinal)
        );
        await cluster.CairnAsync("osd", "unset", "norecover");
        await repair;
        await cluster.WaitForCleanAsync();
        await cluster.CairnAsync("scrub", "--deep", "data");
        Assert.Contains(
            "no inconsistent objects",
            await cluster.CairnAsync("pg", "list-inconsistent", "1.0"),
            StringComparison.Ordinal
        );
    }

    /// <summary>
    /// Clients on the OSD's host receive large reads directly from the kernel's memory, so they are the first to check
    /// the data.
    /// </summary>
    [Fact]
    [Soak]
    public async Task A_replica_corrupted_during_reads_is_replaced_and_no_client_sees_bad_data()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2, "osd_store_size=256MiB");
        await cluster.CreatePoolAsync("data", size: 2, pgs: 1);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        byte[] data = new byte[1 << 20];
        new Random(1).NextBytes(data);
        await pool.WriteFullAsync("rotting", data);
        await ReadAsync(times: 100);

        using JsonDocument map = JsonDocument.Parse(await cluster.CairnAsync("pg", "map", "1.0", "--format", "json"));
        int primary = map.RootElement.GetProperty("acting_primary").GetInt32();
        await CorruptAsync(Path.Combine(cluster.DataDirectory, $"osd.{primary}"), data[..4096]);
        await ReadAsync(times: 10);
        await ClusterWaits.WaitForLogAsync(
            Path.Combine(cluster.DataDirectory, "log", $"osd.{primary}.log"),
            "checksum mismatch"
        );

        await cluster.WaitForCleanAsync();
        await cluster.CairnAsync("scrub", "--deep", "data");

        async Task ReadAsync(int times)
        {
            for (int i = 0; i < times; i++)
            {
                byte[] read = await pool.ReadAsync("rotting").WaitAsync(Hang.Limit);
                Assert.True(read.AsSpan().SequenceEqual(data));
            }
        }
    }

    /// <summary>
    /// Flips a byte of this data on an OSD's disk. The OSD may be running, so this uses external tools that ignore
    /// .NET's file locks.
    /// </summary>
    internal static async Task CorruptAsync(string directory, byte[] bytes)
    {
        string disk = Path.Combine(directory, "block");
        string copy = Path.Combine(directory, "copy");
        (await CairnExecutable.RunAsync("/bin/cp", ["--sparse=always", disk, copy])).EnsureSuccess();
        int at = (await File.ReadAllBytesAsync(copy)).AsSpan().IndexOf(bytes);
        Assert.True(at >= 0, $"{disk} does not contain the object's data");

        await File.WriteAllBytesAsync(copy, [(byte)~bytes[0]]);
        (
            await CairnExecutable.RunAsync(
                "/bin/dd",
                [$"if={copy}", $"of={disk}", "bs=1", $"seek={at}", "conv=notrunc"]
            )
        ).EnsureSuccess();
        File.Delete(copy);
    }
}
