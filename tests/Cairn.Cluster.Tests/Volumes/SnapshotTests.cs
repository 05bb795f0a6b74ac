using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>Tests snapshots, clones and diffs of volumes that are in use.</summary>
[Soak]
public sealed class SnapshotTests(VolumeCluster volumes) : IClassFixture<VolumeCluster>
{
    private TestCluster Cluster => volumes.Cluster;

    [Fact]
    public async Task A_database_on_two_volumes_starts_from_every_snapshot_with_all_acknowledged_commits()
    {
        Assert.SkipUnless(
            Environment.UserName == "root" && File.Exists("/dev/fuse") && File.Exists("/dev/loop-control"),
            "requires root, FUSE and loop devices"
        );
        await volumes.CreateAsync("tables", "512M");
        await volumes.CreateAsync("log", "512M");
        await volumes.CreateAsync("files", "128M");
        string snapshots = Environment.GetEnvironmentVariable("CAIRN_DATABASE_SNAPSHOTS") ?? "1";
        DirectoryInfo directory = Directory.CreateTempSubdirectory("cairn-database-");
        try
        {
            string output = await VolumeCluster.RunAsync(
                "bash",
                Path.Combine(AppContext.BaseDirectory, "Volumes", "database"),
                volumes.Socket,
                directory.FullName,
                snapshots,
                CairnExecutable.GetPath("cairn"),
                "--conf",
                Cluster.ConfPath
            );
            Assert.StartsWith($"{snapshots} snapshots", output, StringComparison.Ordinal);
        }
        finally
        {
            directory.Delete(recursive: true);
        }
    }

    /// <summary>
    /// Two hosts take turns incrementing a counter, each on its own volume. Only this test orders their writes.
    /// </summary>
    [Fact]
    public async Task Volumes_on_several_hosts_are_snapshotted_at_the_same_instant()
    {
        await volumes.CreateAsync("first", "4M");
        await volumes.CreateAsync("second", "4M");
        await using CairnClient admin = await Cluster.ConnectAsync(),
            one = await Cluster.ConnectAsync(),
            two = await Cluster.ConnectAsync();
        await using Volume first = await (await VolumePool.OpenAsync(one, "vms")).OpenAsync("first");
        await using Volume second = await (await VolumePool.OpenAsync(two, "vms")).OpenAsync("second");
        VolumePool pool = await VolumePool.OpenAsync(admin, "vms");
        long count = 0;
        await CountAsync();
        Task<List<long>> creating = CreateSnapshotsAsync();
        while (!creating.IsCompleted)
        {
            await CountAsync();
        }

        foreach (long snapshot in await creating)
        {
            Assert.InRange(await ReadAsync("first", snapshot) - await ReadAsync("second", snapshot), 0, 1);
        }

        async Task CountAsync()
        {
            byte[] next = BitConverter.GetBytes(++count);
            await first.WriteAsync(0, next);
            await second.WriteAsync(0, next);
        }

        async Task<List<long>> CreateSnapshotsAsync()
        {
            List<long> created = [];
            while (created.Count < 40)
            {
                created.Add((await VolumeSnapshots.CreateGroupAsync([(pool, "first"), (pool, "second")]))[0].Id);
            }

            return created;
        }

        async Task<long> ReadAsync(string volume, long snapshot)
        {
            await using Volume then = await pool.Snapshots.OpenAsync(volume, $"{snapshot}");
            byte[] number = new byte[sizeof(long)];
            await then.ReadAsync(0, number);
            return BitConverter.ToInt64(number);
        }
    }

    /// <summary>Simulates a nightly backup to another volume through an intermediate file.</summary>
    [Fact]
    public async Task A_chain_of_diffs_rebuilds_every_snapshot()
    {
        string uri = await volumes.CreateAsync("source", "48M");
        string file = Path.Combine(volumes.DataDirectory, "changes");
        for (int i = 0; i < 4; i++)
        {
            await VolumeCluster.RunAsync(
                "fio",
                "--name=v",
                "--ioengine=nbd",
                $"--uri={uri}",
                "--rw=randwrite",
                "--bssplit=4k/60:64k/30:1m/10",
                "--iodepth=8",
                "--size=48m",
                "--io_size=6m",
                $"--randseed={i}",
                "--randrepeat=0",
                "--output-format=terse"
            );
            await VolumeCluster.RunAsync(
                "qemu-io",
                "-f",
                "raw",
                uri,
                "-c",
                $"discard {4 * i}M 5M",
                "-c",
                $"write -z {i}M 100k"
            );
            await Cluster.CairnAsync("volume", "snapshot", "create", $"vms/source@s{i}");
            if (i == 2)
            {
                await Cluster.CairnAsync("volume", "resize", "vms/source", "+8M");
            }

            string[] since = i == 0 ? ["--diff"] : ["--from", $"s{i - 1}"];
            await Cluster.CairnAsync(["volume", "export", $"vms/source@s{i}", .. since, file]);
            await Cluster.CairnAsync("volume", "import-diff", file, "vms/copy");
        }

        ErrorAssert.Printed(
            ErrorCode.SnapshotExists,
            (await Cluster.TryCairnAsync("volume", "import-diff", file, "vms/copy")).Error
        );
        for (int i = 0; i < 4; i++)
        {
            await VolumeCluster.RunAsync(
                "qemu-img",
                "compare",
                "-s",
                "-f",
                "raw",
                "-F",
                "raw",
                volumes.GetUri($"source@s{i}"),
                volumes.GetUri($"copy@s{i}")
            );
        }

        // If the copy was written to, it must be restored before the next diff is applied.
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", volumes.GetUri("copy"), "-c", "write -P 9 0 4k");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/source@s4");
        await Cluster.CairnAsync("volume", "export", "vms/source@s4", "--from", "s3", file);
        await volumes.WaitUntilClosedAsync("copy");
        ProcessResult refused = await Cluster.TryCairnAsync("volume", "import-diff", file, "vms/copy");
        ErrorAssert.Printed(ErrorCode.DiffMismatch, refused.Error, "cairn volume restore vms/copy@s3");
        await Cluster.CairnAsync("volume", "restore", "vms/copy@s3");
        await Cluster.CairnAsync("volume", "import-diff", file, "vms/copy");
    }

    /// <summary>For some objects, the changes are reported by the OSD that was down while they happened.</summary>
    [Fact]
    public async Task Changes_are_reported_exactly_even_if_an_OSD_was_down_in_the_meantime()
    {
        await Cluster.CairnAsync("volume", "create", "vms/missed", "4M", "--object-size", "64K");
        string uri = volumes.GetUri("missed");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 1 0 4M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/missed@before");
        await VolumeCluster.RunAsync("qemu-io", ["-f", "raw", uri, .. ForEachObject(0, "write -P 2 {0}k 4k")]);
        await Cluster.DevAsync("kill", "osd.0");
        await VolumeCluster.RunAsync(
            "qemu-io",
            ["-f", "raw", uri, .. ForEachObject(8, "discard {0}k 48k"), .. ForEachObject(16, "write -P 3 {0}k 4k")]
        );
        await Cluster.DevAsync("start", "osd.0");
        await Cluster.WaitForCleanAsync();

        string map = await VolumeCluster.RunAsync("nbdinfo", "--json", "--map", uri);
        Assert.Equal(
            GetObjectOffsets().SelectMany(static o => new[] { (o, 8L), (o + 16, 4L), (o + 56, 8L) }),
            GetExtents(map, type: 0)
        );
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/missed@after");
        map = await VolumeCluster.RunAsync(
            "nbdinfo",
            "--json",
            "--map=qemu:dirty-bitmap:before",
            volumes.GetUri("missed@after")
        );
        Assert.Equal(
            GetObjectOffsets().SelectMany(static o => new[] { (o, 4L), (o + 8, 48L) }),
            GetExtents(map, type: 1)
        );

        static IEnumerable<string> ForEachObject(int kib, string command) =>
            GetObjectOffsets()
                .SelectMany(start =>
                    new[] { "-c", command.Replace("{0}", $"{start + kib}", StringComparison.Ordinal) }
                );

        // The offsets of the objects, in KiB like everything else here.
        static IEnumerable<long> GetObjectOffsets() => Enumerable.Range(0, 64).Select(static i => i * 64L);

        // Split at object boundaries, because the extents of adjacent objects may be merged.
        static IEnumerable<(long, long)> GetExtents(string map, int type)
        {
            using JsonDocument extents = JsonDocument.Parse(map);
            foreach (
                JsonElement extent in extents
                    .RootElement.EnumerateArray()
                    .Where(e => e.GetProperty("type").GetInt32() == type)
            )
            {
                long at = extent.GetProperty("offset").GetInt64() >> 10;
                for (long end = at + (extent.GetProperty("length").GetInt64() >> 10), next; at < end; at = next)
                {
                    next = Math.Min(end, (at + 64) & -64);
                    yield return (at, next - at);
                }
            }
        }
    }

    [Fact]
    public async Task Backup_tools_see_the_changed_ranges_and_read_the_snapshot_data()
    {
        string uri = await volumes.CreateAsync("backed", "64M");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 1 0 16M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/backed@monday");
        await VolumeCluster.RunAsync(
            "qemu-io",
            "-f",
            "raw",
            uri,
            "-c",
            "write -P 2 8k 4k",
            "-c",
            "write -P 3 20M 64k",
            "-c",
            "discard 8M 4M"
        );
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/backed@tuesday");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 4 0 32M");

        string tuesday = volumes.GetUri("backed@tuesday");
        Assert.Contains(
            "qemu:dirty-bitmap:monday",
            await VolumeCluster.RunAsync("nbdinfo", tuesday),
            StringComparison.Ordinal
        );
        using JsonDocument map = JsonDocument.Parse(
            await VolumeCluster.RunAsync("nbdinfo", "--json", "--map=qemu:dirty-bitmap:monday", tuesday)
        );
        Assert.Equal(
            [(8192L, 4096L), (8L << 20, 4L << 20), (20L << 20, 65536L)],
            map.RootElement.EnumerateArray()
                .Where(static e => e.GetProperty("type").GetInt32() == 1)
                .Select(static e => (e.GetProperty("offset").GetInt64(), e.GetProperty("length").GetInt64()))
        );
        await VolumeCluster.RunAsync(
            "qemu-io",
            "-r",
            "-f",
            "raw",
            tuesday,
            "-c",
            "read -P 1 0 8k",
            "-c",
            "read -P 2 8k 4k",
            "-c",
            "read -P 0 8M 4M",
            "-c",
            "read -P 3 20M 64k"
        );
        Assert.NotEqual(
            0,
            (await VolumeCluster.TryRunAsync("qemu-io", "-f", "raw", tuesday, "-c", "write 0 4k")).ExitCode
        );

        using JsonDocument diff = JsonDocument.Parse(
            await Cluster.CairnAsync("volume", "diff", "vms/backed@monday", "vms/backed@tuesday", "--format", "json")
        );
        Assert.Equal(
            ["data", "zero", "data"],
            diff.RootElement.EnumerateArray().Select(static e => e.GetProperty("type").GetString())
        );
        using JsonDocument info = JsonDocument.Parse(
            await Cluster.CairnAsync("volume", "info", "vms/backed", "--format", "json")
        );
        Assert.Equal(
            // Each snapshot is charged for its data that was overwritten or discarded before the next one, or since.
            [(4L << 20) + 4096, (12L << 20) + 65536],
            info.RootElement.GetProperty("snapshots")
                .EnumerateArray()
                .Select(static s => s.GetProperty("held").GetInt64())
        );
    }

    [Fact]
    public async Task A_clone_is_usable_immediately_and_outlives_its_parent()
    {
        string uri = await volumes.CreateAsync("golden", "256M");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 5 0 64M", "-c", "write -P 6 200M 4M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/golden@v1");
        await Cluster.CairnAsync("volume", "clone", "vms/golden@v1", "vms/test");
        string test = volumes.GetUri("test");
        await VolumeCluster.RunAsync(
            "qemu-io",
            "-f",
            "raw",
            test,
            "-c",
            "read -P 5 0 64M",
            "-c",
            "write -P 7 1M 4k",
            "-c",
            "discard 8M 8M",
            "-c",
            "read -P 0 8M 8M",
            "-c",
            "read -P 7 1M 4k",
            "-c",
            "read -P 5 16M 48M",
            "-c",
            "read -P 6 200M 4M"
        );
        ErrorAssert.Printed(
            ErrorCode.VolumeHasClones,
            (await Cluster.TryCairnAsync("volume", "rm", "vms/golden")).Error,
            "flatten"
        );
        await volumes.WaitUntilClosedAsync("test");
        await volumes.WaitUntilClosedAsync("golden");
        await Cluster.CairnAsync("volume", "flatten", "vms/test");
        await Cluster.CairnAsync("volume", "rm", "vms/golden", "--retention", "0s");
        await VolumeCluster.RunAsync(
            "qemu-io",
            "-f",
            "raw",
            test,
            "-c",
            "read -P 5 0 1M",
            "-c",
            "read -P 7 1M 4k",
            "-c",
            "read -P 0 8M 8M",
            "-c",
            "read -P 6 200M 4M"
        );
    }

    [Fact]
    public async Task The_monitors_run_the_snapshot_schedule_without_any_client()
    {
        await volumes.CreateAsync("kept", "8M");
        await Cluster.CairnAsync("volume", "snapshot", "schedule", "vms/kept", "10s=2");
        using CancellationTokenSource limit = new(Hang.Limit);
        using PeriodicTimer timer = new(TimeSpan.FromSeconds(1));
        long[] numbers = [];
        long first = 0;
        while (numbers.Length < 2 || numbers[0] == first)
        {
            await timer.WaitForNextTickAsync(limit.Token);
            using JsonDocument all = JsonDocument.Parse(
                await Cluster.CairnAsync("volume", "snapshot", "ls", "vms/kept", "--format", "json")
            );
            numbers = [.. all.RootElement.EnumerateArray().Select(static s => s.GetProperty("number").GetInt64())];
            first = first == 0 && numbers.Length > 0 ? numbers[0] : first;
            Assert.InRange(numbers.Length, 0, 2);
        }

        await Cluster.CairnAsync("volume", "snapshot", "schedule", "vms/kept", "none");
        await Cluster.CairnAsync("volume", "restore", "vms/kept", "--at", "1s ago");
    }
}
