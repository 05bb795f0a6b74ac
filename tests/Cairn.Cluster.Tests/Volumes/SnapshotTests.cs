using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>Snapshots, clones and changes of volumes that others use meanwhile.</summary>
public sealed class SnapshotTests(VolumeCluster volumes) : IClassFixture<VolumeCluster>
{
    private TestCluster Cluster => volumes.Cluster;

    [Fact]
    public async Task A_database_on_two_volumes_starts_from_every_snapshot_and_has_what_was_answered()
    {
        Assert.SkipUnless(
            Environment.UserName == "root" && File.Exists("/dev/fuse") && File.Exists("/dev/loop-control"),
            "needs root, FUSE and loop devices");
        await volumes.CreateAsync("tables", "512M");
        await volumes.CreateAsync("log", "512M");
        await volumes.CreateAsync("files", "128M");
        string snapshots = Environment.GetEnvironmentVariable("CAIRN_DATABASE_SNAPSHOTS") ?? "1";
        DirectoryInfo folder = Directory.CreateTempSubdirectory("cairn-database-");
        try
        {
            string said = await VolumeCluster.RunAsync(
                "bash", Path.Combine(AppContext.BaseDirectory, "Volumes", "database"), volumes.Socket, folder.FullName, snapshots,
                CairnProgram.PathOf("cairn"), "--conf", Cluster.ConfPath);
            Assert.StartsWith($"{snapshots} snapshots", said, StringComparison.Ordinal);
        }
        finally
        {
            folder.Delete(recursive: true);
        }
    }

    /// <summary>Two hosts count in turn, each on a volume of its own, and only this test tells one what the other has done.</summary>
    [Fact]
    public async Task Volumes_of_several_hosts_are_kept_at_one_instant()
    {
        await volumes.CreateAsync("first", "4M");
        await volumes.CreateAsync("second", "4M");
        await using CairnClient admin = await Cluster.ConnectAsync(), one = await Cluster.ConnectAsync(),
            two = await Cluster.ConnectAsync();
        await using Volume first = await (await VolumePool.OpenAsync(one, "vms")).OpenAsync("first");
        await using Volume second = await (await VolumePool.OpenAsync(two, "vms")).OpenAsync("second");
        VolumePool pool = await VolumePool.OpenAsync(admin, "vms");
        long count = 0;
        await CountAsync();
        Task<List<long>> making = MakeAsync();
        while (!making.IsCompleted)
        {
            await CountAsync();
        }

        foreach (long snapshot in await making)
        {
            Assert.InRange(await ReadAsync("first", snapshot) - await ReadAsync("second", snapshot), 0, 1);
        }

        async Task CountAsync()
        {
            byte[] next = BitConverter.GetBytes(++count);
            await first.WriteAsync(0, next);
            await second.WriteAsync(0, next);
        }

        async Task<List<long>> MakeAsync()
        {
            List<long> made = [];
            while (made.Count < 40)
            {
                made.Add((await VolumeSnapshots.CreateTogetherAsync([(pool, "first"), (pool, "second")]))[0].Id);
            }

            return made;
        }

        async Task<long> ReadAsync(string volume, long snapshot)
        {
            await using Volume then = await pool.Snapshots.OpenAsync(volume, $"{snapshot}");
            byte[] number = new byte[sizeof(long)];
            await then.ReadAsync(0, number);
            return BitConverter.ToInt64(number);
        }
    }

    /// <summary>What a backup does every night, to another volume and to a file in between.</summary>
    [Fact]
    public async Task A_chain_of_changes_rebuilds_every_snapshot()
    {
        string uri = await volumes.CreateAsync("source", "48M");
        string file = Path.Combine(volumes.Folder, "changes");
        for (int i = 0; i < 4; i++)
        {
            await VolumeCluster.RunAsync(
                "fio", "--name=v", "--ioengine=nbd", $"--uri={uri}", "--rw=randwrite", "--bssplit=4k/60:64k/30:1m/10", "--iodepth=8",
                "--size=48m", "--io_size=6m", $"--randseed={i}", "--randrepeat=0", "--output-format=terse");
            await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", $"discard {4 * i}M 5M", "-c", $"write -z {i}M 100k");
            await Cluster.CairnAsync("volume", "snapshot", "create", $"vms/source@s{i}");
            if (i == 2)
            {
                await Cluster.CairnAsync("volume", "resize", "vms/source", "+8M");
            }

            string[] since = i == 0 ? ["--diff"] : ["--from", $"s{i - 1}"];
            await Cluster.CairnAsync(["volume", "export", $"vms/source@s{i}", .. since, file]);
            await Cluster.CairnAsync("volume", "import", file, "vms/copy");
        }

        ErrorAssert.Printed(ErrorCode.SnapshotExists, (await Cluster.TryCairnAsync("volume", "import", file, "vms/copy")).Error);
        for (int i = 0; i < 4; i++)
        {
            await VolumeCluster.RunAsync(
                "qemu-img", "compare", "-s", "-f", "raw", "-F", "raw", volumes.UriOf($"source@s{i}"), volumes.UriOf($"copy@s{i}"));
        }

        // Whoever wrote the copy has it go back before the next changes come.
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", volumes.UriOf("copy"), "-c", "write -P 9 0 4k");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/source@s4");
        await Cluster.CairnAsync("volume", "export", "vms/source@s4", "--from", "s3", file);
        ProgramRun refused = await Cluster.TryCairnAsync("volume", "import", file, "vms/copy");
        ErrorAssert.Printed(ErrorCode.DiffMismatch, refused.Error, "cairn volume restore vms/copy@s3");
        await Cluster.CairnAsync("volume", "restore", "vms/copy@s3");
        await Cluster.CairnAsync("volume", "import", file, "vms/copy");
    }

    /// <summary>Some objects are told of by the OSD that missed all that changed.</summary>
    [Fact]
    public async Task What_changed_is_told_to_the_block_whatever_OSD_was_away_meanwhile()
    {
        await Cluster.CairnAsync("volume", "create", "vms/missed", "4M", "--object-size", "64K");
        string uri = volumes.UriOf("missed");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 1 0 4M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/missed@before");
        await VolumeCluster.RunAsync("qemu-io", ["-f", "raw", uri, .. InEach(0, "write -P 2 {0}k 4k")]);
        await Cluster.DevAsync("kill", "osd.0");
        await VolumeCluster.RunAsync(
            "qemu-io", ["-f", "raw", uri, .. InEach(8, "discard {0}k 48k"), .. InEach(16, "write -P 3 {0}k 4k")]);
        await Cluster.DevAsync("start", "osd.0");
        await Cluster.WaitForCleanAsync();

        string map = await VolumeCluster.RunAsync("nbdinfo", "--json", "--map", uri);
        Assert.Equal(Starts().SelectMany(static o => new[] { (o, 8L), (o + 16, 4L), (o + 56, 8L) }), Parts(map, type: 0));
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/missed@after");
        map = await VolumeCluster.RunAsync("nbdinfo", "--json", "--map=qemu:dirty-bitmap:before", volumes.UriOf("missed@after"));
        Assert.Equal(Starts().SelectMany(static o => new[] { (o, 4L), (o + 8, 48L) }), Parts(map, type: 1));

        static IEnumerable<string> InEach(int kib, string command) => Starts().SelectMany(
            start => new[] { "-c", command.Replace("{0}", $"{start + kib}", StringComparison.Ordinal) });

        // Of the objects, in KiB, as all else here.
        static IEnumerable<long> Starts() => Enumerable.Range(0, 64).Select(static i => i * 64L);

        // Cut at objects: parts of two may meet.
        static IEnumerable<(long, long)> Parts(string map, int type)
        {
            using JsonDocument extents = JsonDocument.Parse(map);
            foreach (JsonElement extent in extents.RootElement.EnumerateArray().Where(e => e.GetProperty("type").GetInt32() == type))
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
    public async Task Programs_that_make_backups_see_what_changed_and_read_what_was()
    {
        string uri = await volumes.CreateAsync("backed", "64M");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 1 0 16M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/backed@monday");
        await VolumeCluster.RunAsync(
            "qemu-io", "-f", "raw", uri, "-c", "write -P 2 8k 4k", "-c", "write -P 3 20M 64k", "-c", "discard 8M 4M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/backed@tuesday");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 4 0 32M");

        string tuesday = volumes.UriOf("backed@tuesday");
        Assert.Contains("qemu:dirty-bitmap:monday", await VolumeCluster.RunAsync("nbdinfo", tuesday), StringComparison.Ordinal);
        using JsonDocument map = JsonDocument.Parse(
            await VolumeCluster.RunAsync("nbdinfo", "--json", "--map=qemu:dirty-bitmap:monday", tuesday));
        Assert.Equal(
            [(8192L, 4096L), (8L << 20, 4L << 20), (20L << 20, 65536L)],
            map.RootElement.EnumerateArray().Where(static e => e.GetProperty("type").GetInt32() == 1)
                .Select(static e => (e.GetProperty("offset").GetInt64(), e.GetProperty("length").GetInt64())));
        await VolumeCluster.RunAsync(
            "qemu-io", "-r", "-f", "raw", tuesday, "-c", "read -P 1 0 8k", "-c", "read -P 2 8k 4k", "-c", "read -P 0 8M 4M",
            "-c", "read -P 3 20M 64k");
        Assert.NotEqual(0, (await VolumeCluster.TryRunAsync("qemu-io", "-f", "raw", tuesday, "-c", "write 0 4k")).ExitCode);

        using JsonDocument diff = JsonDocument.Parse(
            await Cluster.CairnAsync("volume", "diff", "vms/backed@monday", "vms/backed@tuesday", "--format", "json"));
        Assert.Equal(["data", "zero", "data"], diff.RootElement.EnumerateArray().Select(static e => e.GetProperty("type").GetString()));
        using JsonDocument info = JsonDocument.Parse(await Cluster.CairnAsync("volume", "info", "vms/backed", "--format", "json"));
        Assert.Equal(
            [(4L << 20) + 4096, 4096L + 65536], // What was overwritten or discarded before the next. All else both show.
            info.RootElement.GetProperty("snapshots").EnumerateArray().Select(static s => s.GetProperty("held").GetInt64()));
    }

    [Fact]
    public async Task A_clone_is_there_at_once_and_lives_on_without_its_parent()
    {
        string uri = await volumes.CreateAsync("golden", "256M");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 5 0 64M", "-c", "write -P 6 200M 4M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/golden@v1");
        await Cluster.CairnAsync("volume", "clone", "vms/golden@v1", "vms/test");
        string test = volumes.UriOf("test");
        await VolumeCluster.RunAsync(
            "qemu-io", "-f", "raw", test, "-c", "read -P 5 0 64M", "-c", "write -P 7 1M 4k", "-c", "discard 8M 8M", "-c", "read -P 0 8M 8M",
            "-c", "read -P 7 1M 4k", "-c", "read -P 5 16M 48M", "-c", "read -P 6 200M 4M");
        ErrorAssert.Printed(ErrorCode.VolumeHasClones, (await Cluster.TryCairnAsync("volume", "rm", "vms/golden")).Error, "flatten");
        await Cluster.CairnAsync("volume", "flatten", "vms/test");
        await Cluster.CairnAsync("volume", "rm", "vms/golden", "--keep", "0s");
        await VolumeCluster.RunAsync(
            "qemu-io", "-f", "raw", test, "-c", "read -P 5 0 1M", "-c", "read -P 7 1M 4k", "-c", "read -P 0 8M 8M",
            "-c", "read -P 6 200M 4M");
    }

    [Fact]
    public async Task The_monitors_keep_snapshots_with_nobodys_client_running()
    {
        await volumes.CreateAsync("kept", "8M");
        await Cluster.CairnAsync("volume", "snapshot", "keep", "vms/kept", "10s=2");
        using CancellationTokenSource limit = new(Hang.Limit);
        using PeriodicTimer timer = new(TimeSpan.FromSeconds(1));
        long[] numbers = [];
        long first = 0;
        while (numbers.Length < 2 || numbers[0] == first)
        {
            await timer.WaitForNextTickAsync(limit.Token);
            using JsonDocument all = JsonDocument.Parse(
                await Cluster.CairnAsync("volume", "snapshot", "ls", "vms/kept", "--format", "json"));
            numbers = [.. all.RootElement.EnumerateArray().Select(static s => s.GetProperty("number").GetInt64())];
            first = first == 0 && numbers.Length > 0 ? numbers[0] : first;
            Assert.InRange(numbers.Length, 0, 2);
        }

        await Cluster.CairnAsync("volume", "snapshot", "keep", "vms/kept", "none");
        await Cluster.CairnAsync("volume", "restore", "vms/kept", "--at", "1s ago");
    }
}
