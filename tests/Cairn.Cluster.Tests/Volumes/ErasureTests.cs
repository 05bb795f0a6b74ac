using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>A 4+2 pool on seven OSDs.</summary>
public sealed class ErasureTests(ErasureTests.Fixture volumes) : IClassFixture<ErasureTests.Fixture>
{
    private TestCluster Cluster => volumes.Cluster;

    [Fact]
    public async Task No_acknowledged_write_is_lost_when_some_OSDs_and_then_all_are_killed()
    {
        string uri = await volumes.CreateAsync("killed", "32M");
        await using CairnClient client = await Cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("vms");
        await using WriteRecorder recorder = new(pool, writers: 4, objectsPerWriter: 10, objectBytes: 100_000);
        recorder.Start();
        using CancellationTokenSource faults = new();
        Task verifying = Task.Run(async () =>
        {
            for (int round = 0; !faults.IsCancellationRequested; round++)
            {
                await VolumeCluster.RunAsync(
                    "fio",
                    "--name=v",
                    "--ioengine=nbd",
                    $"--uri={uri}",
                    "--rw=randwrite",
                    "--bsrange=512-256k",
                    "--iodepth=16",
                    "--size=8m",
                    "--rate=,2m",
                    "--verify=crc32c",
                    "--verify_state_save=0",
                    $"--randseed={round}",
                    "--output-format=terse"
                );
            }
        });
        await volumes.WaitUntilWrittenAsync("killed");

        await Cluster.DevAsync("kill", "osd.1", "osd.2");
        await Cluster.WaitForAsync("two OSDs down", static s => s.OsdsUp == 5);
        await Cluster.DevAsync("kill", "osd.3");
        await Cluster.DevAsync("start", "osd.3", "osd.1");
        await recorder.WaitForMoreAsync(80);
        await Cluster.DevAsync("kill", "osd.0", "osd.1", "osd.3", "osd.4", "osd.5", "osd.6");
        await Cluster.DevAsync("start", "all");
        await recorder.WaitForMoreAsync(80);
        await faults.CancelAsync();
        await verifying;
        await recorder.StopAsync();

        await Cluster.CairnAsync("wait", "clean");
        await recorder.VerifyAsync(pool);
        await Cluster.CairnAsync("scrub", "--deep", "vms");
    }

    [Fact]
    [Soak]
    public async Task Snapshots_and_clones_survive_a_split_and_the_migration_of_shards()
    {
        string uri = await volumes.CreateAsync("parent", "16M");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 1 0 9M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/parent@first");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 2 5k 100k", "-c", "discard 4M 4M");
        await Cluster.CairnAsync("volume", "clone", "vms/parent@first", "vms/child");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", volumes.GetUri("child"), "-c", "write -P 3 1M 512");

        await Cluster.CairnAsync("pool", "set", "vms", "pg_num", "32");
        await Cluster.CairnAsync("osd", "out", "4");
        await Cluster.CairnAsync("wait", "clean");
        await Cluster.CairnAsync("osd", "in", "4");

        await VolumeCluster.RunAsync(
            "qemu-io",
            "-f",
            "raw",
            uri,
            "-c",
            "read -P 1 0 5k",
            "-c",
            "read -P 2 5k 100k",
            "-c",
            "read -P 0 4M 4M",
            "-c",
            "read -P 1 8M 1M"
        );
        await VolumeCluster.RunAsync(
            "qemu-io",
            "-f",
            "raw",
            volumes.GetUri("child"),
            "-c",
            "read -P 1 0 1M",
            "-c",
            "read -P 3 1M 512",
            "-c",
            "read -P 1 2M 7M"
        );
        await Cluster.CairnAsync("wait", "clean");
        await Cluster.CairnAsync("scrub", "--deep", "vms");
    }

    [Theory]
    [InlineData(0)] // The primary's own.
    [InlineData(1)]
    [Soak]
    public async Task A_read_returns_the_right_data_despite_a_corrupt_shard_and_repairs_it(int shard)
    {
        await using CairnClient client = await Cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("vms");
        string name = $"rotten{shard}";
        byte[] data = new byte[2 << 20];
        new Random(shard).NextBytes(data);
        await pool.WriteFullAsync(name, data);
        for (int i = 0; i < 15; i++)
        {
            await pool.ReadAsync(name); // Some reads fill the page cache, which later ones may send from.
        }

        using JsonDocument map = JsonDocument.Parse(
            await Cluster.CairnAsync("osd", "map", "vms", name, "--format", "json")
        );
        int[] acting = [.. map.RootElement.GetProperty("acting").EnumerateArray().Select(static osd => osd.GetInt32())];
        await ScrubTests.CorruptAsync(
            Path.Combine(Cluster.DataDirectory, $"osd.{acting[shard]}"),
            data[(shard << 14)..][..4096]
        );

        // If the shard is slow, a read decodes from the others and never sees the corruption. Every read must return
        // the right data.
        string log = Path.Combine(Cluster.DataDirectory, "log", $"osd.{acting[0]}.log");
        await Hang.UntilAsync(async () =>
        {
            byte[] read = await pool.ReadAsync(name);
            Assert.True(read.AsSpan().SequenceEqual(data), "the read returned different data");
            return (await File.ReadAllTextAsync(log)).Contains(name, StringComparison.Ordinal);
        });

        Assert.DoesNotContain("[INTERNAL]", await File.ReadAllTextAsync(log), StringComparison.Ordinal);
        await Hang.UntilAsync(async () => (await Cluster.TryCairnAsync("scrub", "--deep", "vms")).ExitCode == 0);
    }

    [Theory]
    [InlineData("pool create wide --erasure 8+3", "11 failure domains")]
    [InlineData("pool set vms min_size 3", "between 4")]
    [InlineData("pool set vms size 7", "create another pool")]
    [InlineData("pg mark-unfound-lost 1.0 revert --yes-i-really-mean-it", "not reverted")]
    public async Task Impossible_changes_are_refused_with_the_reason(string command, string reason) =>
        ErrorAssert.Mentions((await Cluster.TryCairnAsync(command.Split(' '))).Error, reason);

    public sealed class Fixture : VolumeCluster
    {
        protected override int Osds => 7;

        protected override string[] PoolOptions => ["--erasure", "4+2"];

        protected override string[] Settings => ["osd_store_size=512MiB"];
    }
}
