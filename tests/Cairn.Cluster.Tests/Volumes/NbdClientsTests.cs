using System.Diagnostics;
using System.Text.Json;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>Third-party NBD clients use volumes while daemons fail.</summary>
public sealed class NbdClientsTests(VolumeClusterWithQuorum volumes) : IClassFixture<VolumeClusterWithQuorum>
{
    private const int Mebibyte = 1 << 20;

    [Fact]
    public async Task Nbdinfo_and_nbd_client_list_the_exports_and_their_features()
    {
        string uri = await volumes.CreateAsync("info", "1G");
        using JsonDocument info = JsonDocument.Parse(await VolumeCluster.RunAsync("nbdinfo", "--json", uri));
        JsonElement export = info.RootElement.GetProperty("exports")[0];
        Assert.Equal(1L << 30, export.GetProperty("export-size").GetInt64());
        foreach (
            string can in new[]
            {
                "can_cache",
                "can_df",
                "can_fast_zero",
                "can_flush",
                "can_fua",
                "can_multi_conn",
                "can_trim",
                "can_zero",
            }
        )
        {
            Assert.True(export.GetProperty(can).GetBoolean(), can);
        }

        Assert.False(export.GetProperty("is_read_only").GetBoolean());
        Assert.Equal(
            (1, 4096, 32 * Mebibyte),
            (
                export.GetProperty("block_size_minimum").GetInt32(),
                export.GetProperty("block_size_preferred").GetInt32(),
                export.GetProperty("block_size_maximum").GetInt32()
            )
        );
        string host = volumes.Cluster.Address;
        Assert.Contains(
            "vms/info",
            await VolumeCluster.RunAsync("nbdinfo", "--list", $"nbd://{host}:{VolumeCluster.Port}"),
            StringComparison.Ordinal
        );
        Assert.Contains(
            "vms/info",
            await VolumeCluster.RunAsync("nbd-client", "-l", host, $"{VolumeCluster.Port}"),
            StringComparison.Ordinal
        );
        Assert.NotEqual(0, (await VolumeCluster.TryRunAsync("nbdinfo", volumes.GetUri("none"))).ExitCode);
    }

    [Fact]
    public async Task Nbdcopy_reads_back_what_it_wrote_while_an_OSD_and_the_monitor_leader_die()
    {
        string uri = await volumes.CreateAsync("copy", "96M");
        string image = Path.Combine(volumes.DataDirectory, "image");
        byte[] data = new byte[96 * Mebibyte];
        new Random(1).NextBytes(data.AsSpan(0, 40 * Mebibyte));
        new Random(2).NextBytes(data.AsSpan(70 * Mebibyte, 1000));
        await File.WriteAllBytesAsync(image, data);

        string leader = await volumes.Cluster.GetLeaderAsync();
        Task<string> writing = VolumeCluster.RunAsync("nbdcopy", "-C", "4", "-R", "64", image, uri);
        await volumes.Cluster.DevAsync("kill", "osd.1", leader);
        await writing;
        Task<string> reading = VolumeCluster.RunAsync("nbdcopy", uri, image + ".back");
        await volumes.Cluster.DevAsync("start", "osd.1", leader);
        await reading;
        byte[] back = await File.ReadAllBytesAsync(image + ".back");
        Assert.True(
            data.AsSpan().SequenceEqual(back),
            $"the data differs starting at byte {data.AsSpan().CommonPrefixLength(back)}"
        );
    }

    /// <summary>Sends requests that a well-behaved client never would, and checks the errors.</summary>
    [Fact]
    public async Task Nbdsh_gets_the_correct_errors_for_invalid_requests_and_can_continue()
    {
        string uri = await volumes.CreateAsync("shell", "1M");
        const string Script = """
            import errno
            h.set_strict_mode(0)
            def fails(number, call):
                try:
                    call()
                except nbd.Error as error:
                    assert error.errnum == number, error
                else:
                    assert False, "it did not fail"
            h.pwrite(b"x" * 512, 0, nbd.CMD_FLAG_FUA)
            fails(errno.ENOSPC, lambda: h.pwrite(b"x" * 512, (1 << 20) - 511))
            fails(errno.EINVAL, lambda: h.pread(512, (1 << 20) - 511))
            fails(errno.EINVAL, lambda: h.trim(512, 1 << 20))
            fails(errno.EINVAL, lambda: h.pwrite(b"x", 0, 1 << 9))
            fails(errno.ENOTSUP, lambda: h.zero(4096, 0, nbd.CMD_FLAG_FAST_ZERO | nbd.CMD_FLAG_NO_HOLE))
            h.zero(512, 256, nbd.CMD_FLAG_FAST_ZERO)
            h.zero(65536, 65536, nbd.CMD_FLAG_NO_HOLE)
            h.cache(4096, 0)
            h.flush()
            assert h.pread(1024, 0) == b"x" * 256 + bytes(768)
            assert h.pread(3, 1 << 19, nbd.CMD_FLAG_DF) == bytes(3)
            """;
        await VolumeCluster.RunAsync("nbdsh", "-u", uri, "-c", Script);
    }

    [Fact]
    public async Task Qemu_reads_back_its_patterns_and_sees_the_holes()
    {
        string uri = await volumes.CreateAsync("qemu", "64M");
        await VolumeCluster.RunAsync(
            "qemu-io",
            "-f",
            "raw",
            uri,
            "-c",
            "write -P 7 0 9M",
            "-c",
            "write -z -u 1M 64k",
            "-c",
            "discard 4M 4M",
            "-c",
            "flush",
            "-c",
            "read -P 7 0 1M",
            "-c",
            "read -P 0 1M 64k",
            "-c",
            "read -P 0 4M 4M",
            "-c",
            "read -P 7 8M 1M",
            "-c",
            "read -P 0 9M 55M"
        );
        using JsonDocument map = JsonDocument.Parse(
            await VolumeCluster.RunAsync("qemu-img", "map", "--output=json", "-f", "raw", uri)
        );
        Assert.Contains(map.RootElement.EnumerateArray(), static e =>
            e.GetProperty("start").GetInt64() == 4 * Mebibyte && !e.GetProperty("data").GetBoolean()
        );

        string copy = await volumes.CreateAsync("qemu2", "64M");
        await VolumeCluster.RunAsync(
            "qemu-img",
            "convert",
            "-n",
            "-W",
            "-m",
            "16",
            "-f",
            "raw",
            "-O",
            "raw",
            uri,
            copy
        );
        await VolumeCluster.RunAsync("qemu-img", "compare", "-f", "raw", "-F", "raw", uri, copy);
        await VolumeCluster.RunAsync("qemu-img", "bench", "-w", "-d", "16", "-s", "4k", "-c", "500", "-f", "raw", copy);
    }

    [Fact]
    [Soak]
    public async Task Fio_verifies_every_block_while_an_OSD_dies()
    {
        string uri = await volumes.CreateAsync("fio", "64M");
        Task<string> verifying = VolumeCluster.RunAsync(
            "fio",
            "--name=v",
            "--ioengine=nbd",
            $"--uri={uri}",
            "--rw=randwrite",
            "--bs=4k",
            "--iodepth=32",
            "--size=16m",
            "--rate_iops=2000",
            "--verify=crc32c",
            "--do_verify=1",
            "--output-format=terse"
        );
        await volumes.WaitUntilWrittenAsync("fio");
        await volumes.Cluster.DevAsync("kill", "osd.2");
        await verifying;
        await volumes.Cluster.DevAsync("start", "osd.2");
    }

    /// <summary>
    /// Over a network, the server has a certificate with its host name, and the client has one that identifies it.
    /// </summary>
    [Fact]
    public async Task Over_TLS_a_client_can_access_only_the_volumes_that_it_is_permitted_to_use()
    {
        TestCluster cluster = volumes.Cluster;
        await volumes.CreateAsync("tls", "4M");
        await cluster.CreatePoolAsync("secret", pgs: 8);
        await cluster.CairnAsync("volume", "create", "secret/tls", "4M");
        await cluster.CairnAsync("auth", "issue", "client.server", "--host", cluster.Address);
        await cluster.CairnAsync("auth", "add", "client.server", "mon", "allow rw", "osd", "allow rwx");
        await cluster.CairnAsync(
            "auth",
            "add",
            "client.machine",
            "mon",
            "profile volumes pool=vms",
            "osd",
            "profile volumes pool=vms"
        );
        string certificates = Path.Combine(volumes.DataDirectory, "x509");
        await cluster.CairnAsync("vm", "tls", "client.machine", certificates);

        int port = VolumeCluster.Port + 1;
        await using NbdServerProcess server = await NbdServerProcess.StartAsync(
            cluster.ConfPath,
            Path.Combine(volumes.DataDirectory, "tls.sock"),
            "--id",
            "server",
            "--tls",
            "--listen",
            $"{cluster.Address}:{port}"
        );
        string Uri(string scheme, string volume) =>
            $"{scheme}://{cluster.Address}:{port}/{volume}?tls-certificates={certificates}";
        await VolumeCluster.RunAsync("nbdinfo", Uri("nbds", "vms/tls"));
        Assert.NotEqual(0, (await VolumeCluster.TryRunAsync("nbdinfo", Uri("nbds", "secret/tls"))).ExitCode);
        await ClusterWaits.WaitForLogAsync(
            Path.Combine(volumes.DataDirectory, "tls.log"),
            "client.machine is not allowed to use 'secret/tls'"
        );
        Assert.NotEqual(
            0,
            (await VolumeCluster.TryRunAsync("nbdinfo", $"nbd://{cluster.Address}:{port}/vms/tls")).ExitCode
        );
        string[] asQemu =
        [
            "--object",
            $"tls-creds-x509,id=t,endpoint=client,dir={certificates}",
            "--image-opts",
            $"driver=nbd,server.type=inet,server.host={cluster.Address},server.port={port},export=vms/tls,tls-creds=t",
        ];
        await VolumeCluster.RunAsync("qemu-io", [.. asQemu, "-c", "write -P 5 0 3M", "-c", "read -P 5 0 3M"]);
        Assert.Contains(
            "4 MiB",
            await VolumeCluster.RunAsync("qemu-img", ["info", .. asQemu]),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task Qemu_keeps_its_disk_through_a_move_and_a_restart_of_the_server_and_can_still_use_the_old_name()
    {
        string uri = await volumes.CreateAsync("moving", "8M");
        await volumes.Cluster.CreatePoolAsync("fast", pgs: 4);
        using Process guest = Process.Start(
            new ProcessStartInfo(
                "qemu-io",
                [
                    "--image-opts",
                    $"driver=nbd,server.type=unix,server.path={volumes.Socket},export=vms/moving,reconnect-delay=600",
                ]
            )
            {
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
            }
        )!;
        async Task WriteAsync(int number)
        {
            await guest.StandardInput.WriteLineAsync($"write -P {number} {number}M 1M");
            Assert.Contains(
                "wrote 1048576/1048576",
                await guest.StandardOutput.ReadLineAsync(),
                StringComparison.Ordinal
            );
            await guest.StandardOutput.ReadLineAsync();
        }

        await WriteAsync(1);
        await volumes.Cluster.CairnAsync("volume", "move", "vms/moving", "fast/moved", "--force");
        await WriteAsync(2);
        await volumes.KillServerAsync();
        await volumes.StartServerAsync();
        await WriteAsync(3);
        guest.StandardInput.Close();
        await guest.WaitForExitAsync();
        await VolumeCluster.RunAsync(
            "qemu-io",
            "-f",
            "raw",
            uri,
            "-c",
            "read -P 1 1M 1M",
            "-c",
            "read -P 2 2M 1M",
            "-c",
            "read -P 3 3M 1M"
        );
    }

    [Fact]
    public async Task The_server_supports_systemd_socket_activation()
    {
        await volumes.CreateAsync("activated", "4M");
        string server =
            $"[\"{CairnExecutable.GetPath("cairn-nbd")}\", \"--conf\", \"{volumes.Cluster.ConfPath}\", \"vms/activated\"]";
        await VolumeCluster.RunAsync(
            "nbdsh",
            "-c",
            $"h.connect_systemd_socket_activation({server})\nh.pwrite(b'x' * 512, 0)\nassert h.pread(512, 0) == b'x' * 512\nh.shutdown()"
        );
    }

    /// <summary>A used disk contains old data wherever nothing is written.</summary>
    [Fact]
    public async Task Exporting_to_a_block_device_leaves_none_of_its_old_data_in_the_holes()
    {
        Assert.SkipUnless(
            Environment.UserName == "root" && File.Exists("/dev/loop-control"),
            "requires root and loop devices"
        );
        string uri = await volumes.CreateAsync("sparse", "8M");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 3 1M 64k");
        string file = Path.Combine(volumes.DataDirectory, "disk");
        await File.WriteAllBytesAsync(file, [.. Enumerable.Repeat((byte)9, 9 * Mebibyte)]);
        string disk = (await VolumeCluster.RunAsync("losetup", "-f", "--show", file)).Trim();
        try
        {
            await volumes.Cluster.CairnAsync("volume", "export", "vms/sparse", disk);
            await VolumeCluster.RunAsync(
                "qemu-io",
                "-f",
                "raw",
                disk,
                "-c",
                "read -P 0 0 1M",
                "-c",
                "read -P 3 1M 64k",
                "-c",
                "read -P 0 1088k 7104k",
                "-c",
                "read -P 9 8M 1M"
            );
            await volumes.CreateAsync("larger", "16M");
            ProcessResult refused = await volumes.Cluster.TryCairnAsync("volume", "export", "vms/larger", disk);
            Assert.Contains($"{disk} is too small: its size is 9437184 bytes", refused.Error, StringComparison.Ordinal);
        }
        finally
        {
            await VolumeCluster.RunAsync("losetup", "-d", disk);
        }
    }

    [Fact]
    [Soak]
    public async Task A_volume_can_be_grown_while_in_use_and_exported_and_imported()
    {
        TestCluster cluster = volumes.Cluster;
        string uri = await volumes.CreateAsync("grows", "8M");
        await cluster.CairnAsync("volume", "resize", "vms/grows", "+8M");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 3 15M 1M");
        string file = Path.Combine(volumes.DataDirectory, "exported");
        await cluster.CairnAsync("volume", "export", "vms/grows", file);
        Assert.Equal(16 * Mebibyte, new FileInfo(file).Length);
        await cluster.CairnAsync("volume", "import", file, "vms/imported");
        await VolumeCluster.RunAsync("qemu-img", "compare", "-f", "raw", "-F", "raw", uri, volumes.GetUri("imported"));
        using JsonDocument info = JsonDocument.Parse(
            await cluster.CairnAsync("volume", "info", "vms/imported", "--format", "json")
        );
        Assert.Equal(Mebibyte, info.RootElement.GetProperty("written").GetInt64());
        Assert.Equal(1, (await cluster.TryCairnAsync("volume", "resize", "vms/grows", "1M")).ExitCode);

        await volumes.WaitUntilClosedAsync("imported");
        await cluster.CairnAsync("volume", "rm", "vms/imported");
        Assert.Contains(
            "vms/imported",
            await cluster.CairnAsync("volume", "trash", "ls", "vms"),
            StringComparison.Ordinal
        );
        await cluster.CairnAsync("volume", "trash", "restore", "vms/imported", "again");
        await VolumeCluster.RunAsync("qemu-img", "compare", "-f", "raw", "-F", "raw", uri, volumes.GetUri("again"));
    }
}
