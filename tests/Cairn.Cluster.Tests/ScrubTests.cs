using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

public sealed class ScrubTests
{
    [Fact]
    public async Task A_rotten_copy_is_found_named_and_repaired()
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
        await SpoilAsync(Path.Combine(cluster.Folder, "osd.1"), data[..4096]);
        await cluster.DevAsync("start", "osd.1");
        await cluster.WaitForAsync("osd.1 up", static s => s.OsdsUp == 2);
        await cluster.WaitForCleanAsync();
        Assert.Contains("no bad copies", await cluster.CairnAsync("pg", "list-inconsistent", "1.0"), StringComparison.Ordinal);

        Assert.Contains("list-inconsistent 1.0", (await cluster.TryCairnAsync("scrub", "--deep", "data")).Output, StringComparison.Ordinal);
        string[] lines = (await cluster.CairnAsync("pg", "list-inconsistent", "1.0")).Split('\n', StringSplitOptions.RemoveEmptyEntries);
        Assert.Equal(
            ["rotten", "-", "osd.1", "read_error", "osd.0"], Assert.Single(lines[1..]).Split(' ', StringSplitOptions.RemoveEmptyEntries));
        Assert.Contains(
            """"name":"rotten","version":"""",
            await cluster.CairnAsync("pg", "list-inconsistent", "1.0", "--format", "json"),
            StringComparison.Ordinal);

        await cluster.CairnAsync("scrub", "--repair", "data");
        await cluster.WaitForCleanAsync();
        await cluster.CairnAsync("scrub", "--deep", "data");
        Assert.Contains("no bad copies", await cluster.CairnAsync("pg", "list-inconsistent", "1.0"), StringComparison.Ordinal);
    }

    /// <summary>
    /// Clients on the OSD's machine get large data from the kernel's memory as it is there: they are the first to look at it.
    /// </summary>
    [Fact]
    public async Task A_copy_that_rots_while_it_is_read_is_replaced_and_no_client_sees_it()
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
        await SpoilAsync(Path.Combine(cluster.Folder, $"osd.{primary}"), data[..4096]);
        await ReadAsync(times: 10);
        Assert.Contains("checksum mismatch", await File.ReadAllTextAsync(
            Path.Combine(cluster.Folder, "log", $"osd.{primary}.log")), StringComparison.Ordinal);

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

    /// <summary>Changes a byte where these lie on an OSD's disk. It may run: programs that know nothing of .NET's locks do it.</summary>
    private static async Task SpoilAsync(string folder, byte[] bytes)
    {
        string disk = Path.Combine(folder, "block");
        string copy = Path.Combine(folder, "copy");
        (await CairnProgram.RunAsync("/bin/cp", ["--sparse=always", disk, copy])).Required();
        int at = (await File.ReadAllBytesAsync(copy)).AsSpan().IndexOf(bytes);
        Assert.True(at >= 0, $"{disk} does not have the object's data");

        await File.WriteAllBytesAsync(copy, [(byte)~bytes[0]]);
        (await CairnProgram.RunAsync("/bin/dd", [$"if={copy}", $"of={disk}", "bs=1", $"seek={at}", "conv=notrunc"])).Required();
        File.Delete(copy);
    }
}
