using System.Diagnostics;
using System.Net.Sockets;
using System.Text;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>Encryption on the network and of volumes. What needs dm-crypt is in 'scripts/soak encryption'.</summary>
[Soak]
public sealed class EncryptionTests(EncryptionTests.Fixture volumes) : IClassFixture<EncryptionTests.Fixture>
{
    private TestCluster Cluster => volumes.Cluster;

    [Fact]
    public async Task The_mode_changes_in_both_directions_under_fio_and_no_OSD_is_marked_down()
    {
        string uri = await volumes.CreateAsync("switched", "16M");
        await using CairnClient client = await Cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("vms");
        await using WriteRecorder recorder = new(pool);
        recorder.Start();
        using CancellationTokenSource changing = new();
        Task verifying = Task.Run(async () =>
        {
            for (int round = 0; !changing.IsCancellationRequested; round++)
            {
                await VolumeCluster.RunAsync(
                    "fio",
                    "--name=v",
                    "--ioengine=nbd",
                    $"--uri={uri}",
                    "--rw=randwrite",
                    "--bsrange=512-256k",
                    "--iodepth=16",
                    "--size=16m",
                    "--verify=crc32c",
                    "--verify_state_save=0",
                    $"--randseed={round}",
                    "--output-format=terse"
                );
            }
        });
        await volumes.WaitUntilWrittenAsync("switched");

        foreach (string mode in (string[])["secure", "crc", "secure", "crc"])
        {
            await Cluster.CairnAsync("encryption", "set-mode", mode);
            await recorder.WaitForMoreAsync(200);
        }

        await changing.CancelAsync();
        await verifying;
        await recorder.StopAsync();
        await recorder.VerifyAsync(pool);
        Assert.DoesNotContain(" down", await Cluster.CairnAsync("log", "--type", "osd"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_packet_capture_contains_the_data_only_in_crc_mode()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "capturing packets requires root");
        await using CairnClient client = await Cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("vms");
        await Cluster.CairnAsync("encryption", "set-mode", "crc");
        await Hang.UntilAsync(() => IsMarkerCapturedAsync(pool));

        await Cluster.CairnAsync("encryption", "set-mode", "secure");
        await client.RefreshMapAsync(CancellationToken.None);
        Assert.False(await IsMarkerCapturedAsync(pool));

        await Cluster.CairnAsync("encryption", "set-mode", "crc");
        await Hang.UntilAsync(() => IsMarkerCapturedAsync(pool));
    }

    [Fact]
    public async Task Only_an_empty_volume_gets_a_LUKS2_header_and_another_key_never_replaces_it()
    {
        await using CairnClient client = await Cluster.ConnectAsync();
        VolumePool pool = await VolumePool.OpenAsync(client, "vms");
        await using Volume empty = await pool.OpenAsync(await pool.CreateAsync("empty", 32 << 20));
        await using Volume used = await pool.OpenAsync(await pool.CreateAsync("used", 32 << 20));
        await used.WriteAsync(30 << 20, new byte[] { 1 });

        Assert.True(await empty.FormatLuksAsync("right"u8.ToArray()));
        Assert.False(await empty.FormatLuksAsync("wrong"u8.ToArray()));
        await Assert.ThrowsAnyAsync<VolumeException>(() => used.FormatLuksAsync("right"u8.ToArray()));

        string image = Path.Combine(Cluster.DataDirectory, "empty.img");
        await Cluster.CairnAsync("volume", "export", "vms/empty", image);
        await VolumeCluster.RunAsync("cryptsetup", "isLuks", "--type=luks2", image);
        Assert.True(await new Linux.LuksDevice(image).TestAsync("right"u8.ToArray(), null, CancellationToken.None));
        Assert.InRange(await volumes.BytesWrittenAsync("used"), 1, 4096);
    }

    /// <summary>The recipe in docs/encryption.md.</summary>
    [Fact]
    public async Task QEMU_encrypts_a_volume_and_its_clone_opens_with_the_same_key()
    {
        string[] Open(string volume, string key) =>
            [
                "--object",
                $"secret,id=key,data={key}",
                "--image-opts",
                $"driver=luks,key-secret=key,file.driver=nbd,file.path={volumes.Socket},file.export=vms/{volume}",
            ];
        string header = Path.Combine(Cluster.DataDirectory, "header");
        string key = Path.Combine(Cluster.DataDirectory, "key");
        await File.WriteAllTextAsync(key, "right");
        await VolumeCluster.RunAsync("truncate", "-s", "4M", header);
        await VolumeCluster.RunAsync("cryptsetup", "luksFormat", "-q", "--type=luks1", "--iter-time=1", header, key);
        await Cluster.CairnAsync("volume", "import", header, "vms/qemu");
        await Cluster.CairnAsync("volume", "resize", "vms/qemu", "16M");

        await VolumeCluster.RunAsync("qemu-io", [.. Open("qemu", "right"), "-c", "write -P 65 8M 1M"]);
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/qemu@first");
        await Cluster.CairnAsync("volume", "clone", "vms/qemu@first", "vms/qemu-clone");

        await VolumeCluster.RunAsync("qemu-io", [.. Open("qemu-clone", "right"), "-c", "read -P 65 8M 1M"]);
        Assert.NotEqual(
            0,
            (await VolumeCluster.TryRunAsync("qemu-io", [.. Open("qemu", "wrong"), "-c", "length"])).ExitCode
        );
        Assert.DoesNotContain(
            "AAAAAAAA",
            await Cluster.CairnAsync("volume", "export", "vms/qemu", "-"),
            StringComparison.Ordinal
        );
    }

    private async Task<bool> IsMarkerCapturedAsync(PoolContext pool)
    {
        string marker = $"{Guid.NewGuid()}";
        string end = $"{Guid.NewGuid()}";
        string file = Path.Combine(Cluster.DataDirectory, "pcap");
        using Process tcpdump = VolumeCluster.Start(
            "tcpdump",
            "-ilo",
            "-U",
            "--immediate-mode",
            "-B65536",
            "-Zroot",
            $"-w{file}",
            "host",
            Cluster.Address
        );
        try
        {
            // Packets are captured in order, so everything between two datagrams that are in the file is there too.
            async Task WaitUntilCapturedAsync(string text)
            {
                using UdpClient udp = new();
                await Hang.UntilAsync(async () =>
                    await udp.SendAsync(Encoding.ASCII.GetBytes(text), Cluster.Address, 9) > 0
                    && File.Exists(file)
                    && (await File.ReadAllTextAsync(file, Encoding.Latin1)).Contains(text, StringComparison.Ordinal)
                );
            }

            await WaitUntilCapturedAsync($"{Guid.NewGuid()}");
            for (int i = 0; i < 32; i++)
            {
                await pool.WriteFullAsync($"{marker}-{i}", Encoding.ASCII.GetBytes(marker));
                await pool.ReadAsync($"{marker}-{i}");
            }

            await WaitUntilCapturedAsync(end);
            return (await File.ReadAllTextAsync(file, Encoding.Latin1)).Contains(marker, StringComparison.Ordinal);
        }
        finally
        {
            tcpdump.Kill();
            await tcpdump.WaitForExitAsync();
        }
    }

    public sealed class Fixture : VolumeCluster
    {
        protected override int Osds => 3;

        protected override string[] Settings => ["ms_local_sockets=false"];
    }
}
