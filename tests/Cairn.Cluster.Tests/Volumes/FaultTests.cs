using System.Diagnostics;
using System.Globalization;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>Faults that must be invisible to the users of a volume.</summary>
[Soak]
public sealed class FaultTests(VolumeCluster volumes) : IClassFixture<VolumeCluster>
{
    /// <summary>Writes, then stays connected until its standard input is closed.</summary>
    private const string HoldScript =
        "h.pwrite(b'n' * 4096, 0)\nprint('written', flush=True)\nimport sys\nsys.stdin.read()";

    [Fact]
    public async Task A_virtual_machine_continues_when_the_server_is_killed_and_restarted()
    {
        string uri = await volumes.CreateAsync("restart", "64M");
        await using (VirtualDisk disk = await VirtualDisk.StartAsync(volumes, "restart"))
        {
            Task<string> verifying = VolumeCluster.RunAsync(
                "fio",
                "--name=v",
                "--ioengine=nbd",
                $"--uri={disk.Uri}",
                "--rw=randwrite",
                "--bs=4k",
                "--iodepth=16",
                "--size=16m",
                "--rate_iops=2000",
                "--verify=crc32c",
                "--do_verify=1",
                "--output-format=terse"
            );
            await volumes.WaitUntilWrittenAsync("restart");
            for (int i = 0; i < 3; i++)
            {
                if (i == 1)
                {
                    // A graceful stop, as during an upgrade.
                    await VolumeCluster.RunAsync("kill", "-TERM", $"{volumes.Server.Id}");
                    await volumes.Server.WaitForExitAsync();
                }

                await volumes.KillServerAsync();
                await volumes.StartServerAsync();
            }

            await verifying;
        }

        await VolumeCluster.RunAsync("nbdinfo", uri);
    }

    /// <summary>
    /// A host's server dies, another host takes over the volume, and the original virtual machine then reconnects. It
    /// is unaware of what was written since and must not overwrite it, even if the other client has exited by then.
    /// </summary>
    [Theory]
    [InlineData("held")]
    [InlineData("left")]
    [InlineData("returned")] // A new client of the restarted server has written since.
    public async Task A_reconnecting_virtual_machine_does_not_regain_a_volume_that_was_taken_over(string volume)
    {
        string uri = await volumes.CreateAsync(volume, "4M");
        await using VirtualDisk disk = await VirtualDisk.StartAsync(volumes, volume);
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", disk.Uri, "-c", "write -P 1 0 4k");
        await volumes.KillServerAsync();
        await using NbdServerProcess other = await NbdServerProcess.StartAsync(
            volumes.Cluster.ConfPath,
            Path.Combine(volumes.DataDirectory, $"{volume}.sock")
        );
        string otherUri = $"nbd+unix:///vms/{volume}?socket={other.Socket}";
        using Process newOwner = VolumeCluster.Start("nbdsh", "-u", otherUri, "-c", HoldScript);
        Assert.Equal("written", await newOwner.StandardOutput.ReadLineAsync());
        if (volume != "held")
        {
            newOwner.StandardInput.Close();
            await newOwner.WaitForExitAsync();
        }

        await volumes.StartServerAsync();
        if (volume == "returned")
        {
            await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 3 4k 4k");
        }

        await VolumeCluster.TryRunAsync("qemu-io", "-f", "raw", disk.Uri, "-c", "write -P 1 0 4k");
        await VolumeCluster.RunAsync("nbdsh", "-u", otherUri, "-c", "assert h.pread(4096, 0) == b'n' * 4096");
        newOwner.StandardInput.Close();
        await newOwner.WaitForExitAsync();

        // The stale virtual machine does not keep the volume locked, and a restarted one may write here.
        await volumes.WaitUntilReleasedAsync(volume);
        await VolumeCluster.RunAsync("nbdsh", "-u", uri, "-c", "h.pwrite(b'o' * 4096, 0)");
    }

    [Fact]
    public async Task A_restart_of_the_server_does_not_return_a_broken_lock_to_its_former_owner()
    {
        string uri = await volumes.CreateAsync("broken", "4M");
        await using VirtualDisk disk = await VirtualDisk.StartAsync(volumes, "broken");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", disk.Uri, "-c", "write -P 1 0 4k");
        await volumes.KillServerAsync();
        await volumes.Cluster.CairnAsync("volume", "break-lock", "vms/broken");
        await volumes.StartServerAsync();
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 2 0 4k");
        await volumes.KillServerAsync();
        await volumes.StartServerAsync();

        Assert.NotEqual(
            0,
            (await VolumeCluster.TryRunAsync("qemu-io", "-f", "raw", disk.Uri, "-c", "write -P 1 0 4k")).ExitCode
        );
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "read -P 2 0 4k");
    }

    [Fact]
    public async Task A_virtual_machine_reconnects_to_its_own_volume_after_a_rename()
    {
        await volumes.CreateAsync("former", "4M");
        await using VirtualDisk disk = await VirtualDisk.StartAsync(volumes, "former");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", disk.Uri, "-c", "write -P 1 0 4k");
        await volumes.Cluster.CairnAsync("volume", "rename", "vms/former", "latter");
        await volumes.KillServerAsync();
        await volumes.StartServerAsync();

        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", disk.Uri, "-c", "write -P 2 4k 4k");
        await VolumeCluster.RunAsync(
            "qemu-io",
            "-f",
            "raw",
            volumes.GetUri("latter"),
            "-c",
            "read -P 1 0 4k",
            "-c",
            "read -P 2 4k 4k"
        );
    }

    [Fact]
    public async Task An_idle_virtual_machine_keeps_its_strict_lock_through_a_restart_of_the_server()
    {
        string uri = await volumes.CreateAsync("strict", "4M");
        await volumes.Cluster.CairnAsync("volume", "set", "vms/strict", "lock", "strict");
        await using (VirtualDisk disk = await VirtualDisk.StartAsync(volumes, "strict"))
        {
            await VolumeCluster.RunAsync("qemu-io", "-f", "raw", disk.Uri, "-c", "write -P 1 0 4k");
            await volumes.KillServerAsync();
            await volumes.StartServerAsync();
            await Hang.UntilAsync(async () =>
                (await volumes.Cluster.CairnAsync("volume", "status", "vms/strict", "-f", "json")).Contains(
                    $"[{volumes.Server.Id}]",
                    StringComparison.Ordinal
                )
            );
            await VolumeCluster.RunAsync("qemu-io", "-f", "raw", disk.Uri, "-c", "write -P 2 0 4k");
            Assert.NotEqual(
                0,
                (await VolumeCluster.TryRunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 3 0 4k")).ExitCode
            );
        }

        await volumes.WaitUntilClosedAsync("strict");
    }

    /// <summary>As in a live migration, the other host still owns the lock when the virtual machine returns.</summary>
    [Fact]
    public async Task A_writer_returns_to_a_host_whose_server_was_killed_and_restarted()
    {
        string uri = await volumes.CreateAsync("returns", "4M");
        using Process crashed = VolumeCluster.Start("nbdsh", "-u", uri, "-c", HoldScript);
        Assert.Equal("written", await crashed.StandardOutput.ReadLineAsync());
        await volumes.KillServerAsync();
        crashed.Kill();
        await using NbdServerProcess other = await NbdServerProcess.StartAsync(
            volumes.Cluster.ConfPath,
            Path.Combine(volumes.DataDirectory, "returns.sock")
        );
        string otherUri = $"nbd+unix:///vms/returns?socket={other.Socket}";
        using Process moved = VolumeCluster.Start(
            "nbdsh",
            "-u",
            otherUri,
            "-c",
            HoldScript + "\nh.pwrite(b'n' * 4096, 0)"
        );
        Assert.Equal("written", await moved.StandardOutput.ReadLineAsync());
        await volumes.StartServerAsync();

        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 7 0 4k");
        moved.StandardInput.Close();
        await moved.WaitForExitAsync();
        Assert.NotEqual(0, moved.ExitCode);
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", otherUri, "-c", "read -P 7 0 4k");
    }

    [Fact]
    public async Task Replacing_the_key_of_a_host_requires_confirmation_and_its_guest_waits_for_the_new_key()
    {
        const string Profile = "profile volumes pool=vms";
        const string Script = """
            import select, sys
            h.pwrite(b'o' * 4096, 0)
            print('written', flush=True)
            while not select.select([sys.stdin], [], [], 0.05)[0]: h.pwrite(b'o' * 4096, 0)
            h.pwrite(b'n' * 4096, 0)
            assert h.pread(4096, 0) == b'n' * 4096
            print('continued', flush=True)
            """;
        TestCluster cluster = volumes.Cluster;
        await volumes.CreateAsync("rekeyed", "4M");
        await cluster.CairnAsync("auth", "issue", "client.rekeyed");
        await cluster.CairnAsync("auth", "add", "client.rekeyed", "mon", Profile, "osd", Profile);
        await using NbdServerProcess server = await NbdServerProcess.StartAsync(
            cluster.ConfPath,
            Path.Combine(volumes.DataDirectory, "rekeyed.sock"),
            "--id",
            "rekeyed"
        );
        using Process guest = VolumeCluster.Start(
            "nbdsh",
            "-u",
            $"nbd+unix:///vms/rekeyed?socket={server.Socket}",
            "-c",
            Script
        );
        Assert.Equal("written", await guest.StandardOutput.ReadLineAsync());

        string issued = Path.Combine(volumes.DataDirectory, "issued");
        string[] issue = ["auth", "issue", "client.rekeyed", "--output-dir", issued];
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, (await cluster.TryCairnAsync(issue)).Error, "vms/rekeyed");
        await cluster.CairnAsync([.. issue, "--yes-i-really-mean-it"]);
        ProcessResult health = await Hang.UntilAsync(
            () => cluster.TryCairnAsync("health", "detail"),
            static h => h.Output.Contains("VOLUME_IO_BLOCKED", StringComparison.Ordinal)
        );
        ErrorAssert.Mentions(health.Output, "vms/rekeyed");

        foreach (string file in Directory.GetFiles(issued, "client.rekeyed.*"))
        {
            File.Move(file, Path.Combine(volumes.DataDirectory, "tls", Path.GetFileName(file)), overwrite: true);
        }

        guest.StandardInput.Close();
        Assert.Equal("continued", await guest.StandardOutput.ReadLineAsync().WaitAsync(Hang.Limit));
        await guest.WaitForExitAsync();
    }

    [Fact]
    public async Task Release_fences_the_writer_so_that_another_host_can_write()
    {
        string uri = await volumes.CreateAsync("released", "4M");
        using Process writer = VolumeCluster.Start(
            "nbdsh",
            "-u",
            uri,
            "-c",
            HoldScript + "\ntry:\n  while True: h.pwrite(b'n' * 4096, 0)\nexcept nbd.Error:\n  print('fenced')"
        );
        Assert.Equal("written", await writer.StandardOutput.ReadLineAsync());
        await volumes.Cluster.CairnAsync("volume", "break-lock", "vms/released");
        writer.StandardInput.Close();
        Assert.Equal("fenced", await writer.StandardOutput.ReadLineAsync().WaitAsync(Hang.Limit));
        await writer.WaitForExitAsync();

        await using NbdServerProcess other = await NbdServerProcess.StartAsync(
            volumes.Cluster.ConfPath,
            Path.Combine(volumes.DataDirectory, "released.sock")
        );
        await VolumeCluster.RunAsync(
            "nbdsh",
            "-u",
            $"nbd+unix:///vms/released?socket={other.Socket}",
            "-c",
            "assert h.pread(4096, 0) == b'n' * 4096\nh.pwrite(b'o' * 4096, 0)"
        );
    }

    [Fact]
    public async Task Hosts_that_share_a_volume_can_write_to_it_concurrently()
    {
        await volumes.CreateAsync("both", "16M");
        await using NbdServerProcess other = await NbdServerProcess.StartAsync(
            volumes.Cluster.ConfPath,
            Path.Combine(volumes.DataDirectory, "both.sock")
        );
        string otherUri = $"nbd+unix:///vms/both:shared?socket={other.Socket}";
        using Process first = VolumeCluster.Start(
            "nbdsh",
            "-u",
            volumes.GetUri("both:shared"),
            "-c",
            HoldScript
                + "\nassert h.pread(4096, 8 << 20) == b'b' * 4096\nh.pwrite(b'm' * 4096, 4096)\nprint('still', flush=True)"
        );
        Assert.Equal("written", await first.StandardOutput.ReadLineAsync());
        await VolumeCluster.RunAsync(
            "nbdsh",
            "-u",
            otherUri,
            "-c",
            "h.pwrite(b'b' * 4096, 8 << 20)\nassert h.pread(4096, 0) == b'n' * 4096"
        );
        first.StandardInput.Close();
        Assert.Equal("still", await first.StandardOutput.ReadLineAsync());
        await first.WaitForExitAsync();
    }

    [Fact]
    public async Task File_systems_of_one_TiB_are_created_and_survive_a_restart_of_all_OSDs()
    {
        Assert.SkipUnless(
            Environment.UserName == "root" && File.Exists("/dev/fuse") && File.Exists("/dev/loop-control"),
            "requires root, FUSE and loop devices"
        );
        string files = await volumes.CreateAsync("ext4", "1T");
        string database = await volumes.CreateAsync("xfs", "1T");
        string cairn = $"{CairnExecutable.GetPath("cairn")} dev";
        await VolumeCluster.RunAsync(
            Path.Combine(AppContext.BaseDirectory, "Volumes", "file-system"),
            Path.Combine(volumes.DataDirectory, "fs"),
            $"{cairn} kill osd.0 osd.1 osd.2 osd.3 --dir {volumes.DataDirectory}",
            $"{cairn} start all --dir {volumes.DataDirectory}",
            files,
            database
        );
        // mkfs discards and zeroes the whole volume, which must not write data. 'scripts/bench limits' checks how long
        // it takes.
        Assert.InRange(await volumes.BytesWrittenAsync("ext4"), 1, 1L << 30);
        Assert.InRange(await volumes.BytesWrittenAsync("xfs"), 1, 1L << 30);
    }

    /// <summary>
    /// On a busy cluster, the query for the object map can time out in the same way, which made mkfs take minutes.
    /// </summary>
    [Theory]
    [InlineData("v")]
    [InlineData("clone")]
    public async Task A_discard_does_not_modify_each_absent_object_of_a_PG_that_was_down_when_the_volume_was_opened(
        string name
    )
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2);
        await cluster.CreatePoolAsync("vms", size: 1, pgs: 8);
        await cluster.CairnAsync("volume", "create", "vms/v", "16G");
        await cluster.CairnAsync("volume", "snapshot", "create", "vms/v@s");
        await cluster.CairnAsync("volume", "clone", "vms/v@s", "vms/clone");
        await using CairnClient client = await cluster.ConnectAsync();
        VolumePool volumePool = await VolumePool.OpenAsync(client, "vms");
        await using Volume volume = await volumePool.OpenAsync(name);
        IEnumerable<int> FindOn(int osd, string nspace) =>
            Enumerable
                .Range(0, 4096)
                .Where(n => client.Map.MapPg(client.Map.ObjectToPg(1, nspace, $"{n:x16}")).ActingPrimary.Value == osd);
        string parent = $"volume:{(await volumePool.GetAsync("v")).Id}";
        long offset = (long)FindOn(0, $"volume:{volume.Info.Id}").Intersect(FindOn(0, parent)).First() << 22;
        string probe = $"{FindOn(1, "").First():x16}";
        await cluster.DevAsync("kill", "osd.1");
        await volume.WriteAsync(offset, "data"u8.ToArray());
        await cluster.DevAsync("start", "osd.1");
        PoolContext pool = await client.OpenPoolAsync("vms");
        await pool.WriteFullAsync(probe, "before"u8.ToArray());
        await cluster.WaitForCleanAsync();

        Assert.Equal(name == "clone", (await volumePool.GetAsync(name)).IsClone);
        await volume.DiscardAsync(0, volume.Size);
        for (long group = 0; group < volume.Size; group += 128 << 20)
        {
            await volume.DiscardAsync(group, 128 << 20); // As fstrim does on ext4.
        }

        // A version counts the writes to its PG, which has 512 of the volume's names.
        Assert.InRange((await pool.WriteFullAsync(probe, "after"u8.ToArray())).Number, 2ul, 50ul);
        byte[] read = new byte[4];
        await volume.ReadAsync(offset, read);
        Assert.Equal(new byte[4], read);
    }

    /// <summary>
    /// An OSD restores an object in one operation only up to a number of ranges. The larger count exceeds it.
    /// </summary>
    [Theory]
    [InlineData(600)]
    [InlineData(2100)]
    public async Task Restoring_scattered_changes_in_a_large_object_keeps_its_holes(int blocks)
    {
        const int Block = 4096,
            Stride = 3 * Block,
            Size = 32 << 20;
        await using CairnClient client = await volumes.Cluster.ConnectAsync();
        VolumePool pool = await VolumePool.OpenAsync(client, "vms");
        string name = (await pool.CreateAsync($"scattered{blocks}", Size, objectSize: Size)).Name;
        async Task FillAsync(byte value)
        {
            await using Volume writer = await pool.OpenAsync(name);
            byte[] data = [.. Enumerable.Repeat(value, Block)];
            await Parallel.ForAsync(0, blocks, new ParallelOptions { MaxDegreeOfParallelism = 32 }, async (i, _) =>
                await writer.WriteAsync(i * Stride, data)
            );
        }

        await FillAsync(1);
        await pool.Snapshots.CreateAsync(name, "s");
        await FillAsync(2);

        await pool.Snapshots.RestoreAsync(name, "s");

        await using Volume volume = await pool.OpenAsync(name, readOnly: true);
        byte[] read = new byte[blocks * Stride];
        await volume.ReadAsync(0, read);
        Assert.True(Enumerable.Range(0, read.Length).All(at => read[at] == (at % Stride < Block ? 1 : 0)));
        long allocated = 0;
        await foreach (VolumeExtent extent in volume.MapAsync(0, Size))
        {
            allocated += extent.IsData ? extent.Length : 0;
        }

        Assert.Equal(blocks * Block, allocated);
    }

    [Fact]
    public async Task A_full_pool_blocks_writes_instead_of_failing_them()
    {
        TestCluster cluster = volumes.Cluster;
        await cluster.CreatePoolAsync("small", pgs: 8);
        await cluster.CairnAsync("volume", "create", "small/v", "64M");
        await cluster.CairnAsync("pool", "set", "small", "quota_max_bytes", "8MiB");
        string uri = $"nbd+unix:///small/v?socket={volumes.Socket}";
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 1 0 16M");
        // OSDs reject writes once the map has the full flag, which is shortly after health reports it.
        await using (CairnClient client = await cluster.ConnectAsync())
        {
            await client.WaitForAsync("a full pool", _ =>
                client.Map.Pools.Values.Any(static p => p.Name == "small" && p.Flags.HasFlag(PoolFlags.Full))
            );
        }

        Task<string> writing = VolumeCluster.RunAsync(
            "qemu-io",
            "-f",
            "raw",
            uri,
            "-c",
            "write -P 2 16M 16M",
            "-c",
            "read -P 2 16M 16M"
        );
        await ClusterWaits.WaitForLogAsync(Path.Combine(volumes.DataDirectory, "nbd.log"), "volume small/v is blocked");
        Assert.Contains(
            "the pool is full",
            await cluster.CairnAsync("volume", "ls", "small"),
            StringComparison.Ordinal
        );
        Assert.False(writing.IsCompleted);
        await cluster.CairnAsync("pool", "set", "small", "quota_max_bytes", "0");
        await writing;
    }

    /// <summary>
    /// A host hangs while writing, another takes over its volume and writes, and then the first one resumes.
    /// </summary>
    [Fact]
    public async Task A_server_that_hangs_during_a_takeover_changes_nothing_afterwards()
    {
        string uri = await volumes.CreateAsync("taken", "4M");
        await using NbdServerProcess other = await NbdServerProcess.StartAsync(
            volumes.Cluster.ConfPath,
            Path.Combine(volumes.DataDirectory, "other.sock")
        );
        string otherUri = $"nbd+unix:///vms/taken?socket={other.Socket}";

        // A client that keeps writing through the server that lost the volume does not regain it, however often it
        // reconnects.
        string script = $"""
            import contextlib
            with contextlib.suppress(nbd.Error):
                while True: h.pwrite(b'o' * 4096, 0)
            for _ in range(3):
                again = nbd.NBD()
                again.connect_uri('{uri}')
                with contextlib.suppress(nbd.Error):
                    again.pwrite(b'o' * 4096, 0)
                    assert False, 'it regained the volume'
            """;
        int rounds = int.Parse(
            Environment.GetEnvironmentVariable("CAIRN_TAKE_OVERS") ?? "2",
            CultureInfo.InvariantCulture
        );
        for (int round = 1; round <= rounds; round++)
        {
            await volumes.WaitUntilReleasedAsync("taken");
            Task<string> writing = VolumeCluster.RunAsync("nbdsh", "-u", uri, "-c", script);
            using (PeriodicTimer timer = new(TimeSpan.FromMilliseconds(20)))
            {
                while (
                    !(await VolumeCluster.RunAsync("nbdsh", "-u", otherUri, "-c", "print(h.pread(1, 0))")).Contains(
                        'o',
                        StringComparison.Ordinal
                    )
                )
                {
                    await timer.WaitForNextTickAsync();
                }
            }

            await VolumeCluster.RunAsync("kill", "-STOP", $"{volumes.Server.Id}");
            using Process newOwner = VolumeCluster.Start("nbdsh", "-u", otherUri, "-c", HoldScript);
            Assert.Equal("written", await newOwner.StandardOutput.ReadLineAsync());
            await VolumeCluster.RunAsync("kill", "-CONT", $"{volumes.Server.Id}");
            await writing;
            await VolumeCluster.RunAsync("nbdsh", "-u", otherUri, "-c", "assert h.pread(4096, 0) == b'n' * 4096");
            newOwner.StandardInput.Close();
            await newOwner.WaitForExitAsync();
        }
    }
}
