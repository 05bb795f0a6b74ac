using System.Diagnostics;
using System.Text;
using System.Text.Json;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>Tests the commands that show, refuse and force changes to volumes and their pools.</summary>
public sealed class VolumeCommandLineTests(VolumeCluster volumes) : IClassFixture<VolumeCluster>
{
    private TestCluster Cluster => volumes.Cluster;

    [Fact]
    [Soak]
    public async Task An_idle_reader_is_listed_and_blocks_removal_until_it_is_forced()
    {
        await volumes.CreateAsync("idle", "1M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/idle@s");
        await Cluster.CairnAsync("volume", "set", "vms/idle", "lock", "strict");
        await Cluster.CairnAsync("volume", "set", "vms/idle", "label", "owner=a=b");
        ErrorAssert.Mentions(await Cluster.CairnAsync("volume", "info", "vms/idle"), "strict", "owner=a=b");
        await using CairnClient client = await Cluster.ConnectAsync();
        await using Volume reader = await (await VolumePool.OpenAsync(client, "vms")).Snapshots.OpenAsync("idle", "s");

        using JsonDocument status = JsonDocument.Parse(
            await Cluster.CairnAsync("volume", "status", "vms/idle", "-f", "json")
        );
        JsonElement user = Assert.Single(status.RootElement.GetProperty("users").EnumerateArray());
        Assert.Equal(
            ("s", "read-only"),
            (user.GetProperty("snapshot").GetString(), user.GetProperty("mode").GetString())
        );
        ErrorAssert.Printed(
            ErrorCode.VolumeInUse,
            (await Cluster.TryCairnAsync("volume", "rm", "vms/idle")).Error,
            "--force"
        );
        string[][] commands =
        [
            ["snapshot", "rm", "vms/idle@s", "--force"],
            ["break-lock", "vms/idle"],
            ["readmit", "vms/idle"],
            ["break-lock", "vms/idle", "--host", "other"],
            ["rm", "vms/idle"],
            ["trash", "purge", "vms/idle"],
        ];
        foreach (string[] command in commands)
        {
            using JsonDocument result = JsonDocument.Parse(
                await Cluster.CairnAsync(["volume", .. command, "-f", "json"])
            );
            ErrorAssert.Mentions(result.RootElement.GetProperty("message").GetString(), "vms/idle");
        }
    }

    [Fact]
    public async Task An_idle_NBD_client_is_listed_and_gets_errors_after_a_forced_restore()
    {
        const string Script = """
            import sys
            print('connected', flush=True)
            sys.stdin.read()
            for call in (lambda: h.pread(4096, 0), lambda: h.pread(4096, 8 << 20), lambda: h.pwrite(b'x' * 4096, 0)):
                try:
                    call()
                    print('succeeded', end=' ')
                except nbd.Error:
                    print('failed', end=' ')
            """;
        string uri = await volumes.CreateAsync("guarded", "16M");
        await Cluster.CairnAsync("volume", "snapshot", "create", "vms/guarded@empty");
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "write -P 1 0 4k");
        await volumes.WaitUntilClosedAsync("guarded");
        using Process idle = VolumeCluster.Start("nbdsh", "-u", uri, "-c", Script);
        Assert.Equal("connected", await idle.StandardOutput.ReadLineAsync());

        ErrorAssert.Mentions(
            await Cluster.CairnAsync("volume", "status", "vms/guarded"),
            $"[{volumes.Server.Id}]",
            "GUEST",
            "pid ",
            "read-write"
        );
        string[][] commands =
        [
            ["rm", "vms/guarded"],
            ["restore", "vms/guarded@empty"],
            ["resize", "vms/guarded", "4M", "--allow-shrink"],
        ];
        foreach (string[] command in commands)
        {
            ProcessResult refused = await Cluster.TryCairnAsync(["volume", .. command]);
            ErrorAssert.Printed(ErrorCode.VolumeInUse, refused.Error, $"[{volumes.Server.Id}]");
        }

        await Cluster.CairnAsync("volume", "restore", "vms/guarded@empty", "--force");
        idle.StandardInput.Close();
        Assert.Equal("failed failed failed ", await idle.StandardOutput.ReadToEndAsync().WaitAsync(Hang.Limit));
        await VolumeCluster.RunAsync("qemu-io", "-f", "raw", uri, "-c", "read -P 0 0 4k", "-c", "write -P 2 0 4k");
    }

    [Fact]
    public async Task The_content_of_an_image_never_selects_the_format()
    {
        string file = Path.Combine(volumes.DataDirectory, "guest.raw");
        byte[] image = new byte[8192];
        "rbd diff v1\ns\0\u0010\0\0\0\0\0\0e"u8.CopyTo(image);
        await File.WriteAllBytesAsync(file, image);
        ErrorAssert.Printed(
            ErrorCode.WrongFileType,
            (await Cluster.TryCairnAsync("volume", "import", file, "vms/guest")).Error,
            "--raw"
        );
        ErrorAssert.Printed(
            ErrorCode.FileCorrupt,
            (await Cluster.TryCairnAsync("volume", "import-diff", file, "vms/guest")).Error
        );
        Assert.DoesNotContain(
            "1 file",
            await Cluster.CairnAsync("volume", "import", file, "vms/guest", "--raw"),
            StringComparison.Ordinal
        );
        ErrorAssert.Mentions(await Cluster.CairnAsync("volume", "export", "vms/guest", file), "replaced");
        Assert.Equal(image, await File.ReadAllBytesAsync(file));
        Assert.Equal(
            Encoding.ASCII.GetString(image),
            await Cluster.CairnAsync("volume", "export", "vms/guest", "/dev/stdout")
        );
    }

    [Fact]
    public async Task The_largest_volume_can_be_inspected()
    {
        await volumes.CreateAsync("huge", $"{1L << 60}");
        Assert.Equal(0, await volumes.BytesWrittenAsync("huge"));
    }

    [Fact]
    public async Task Removing_a_pool_requires_confirmation_only_if_it_has_objects()
    {
        await Cluster.CreatePoolAsync("empty", pgs: 1);
        await Cluster.CairnAsync("pool", "rm", "empty", "empty");
        await Cluster.CreatePoolAsync("used", pgs: 1);
        await Cluster.CairnAsync("put", "-p", "used", Cluster.ConfPath, "object");
        ErrorAssert.Printed(
            ErrorCode.ConfirmationRequired,
            (await Cluster.TryCairnAsync("pool", "rm", "used", "used")).Error,
            "object"
        );
        await Hang.UntilAsync(
            () => Cluster.CairnAsync("pg", "dump", "-p", "used", "-f", "json"),
            static pgs => pgs.Contains("\"objects\":1", StringComparison.Ordinal)
        );
        ErrorAssert.Printed(
            ErrorCode.ConfirmationRequired,
            (await Cluster.TryCairnAsync("pool", "rm", "used", "used")).Error,
            "1 object"
        );
        await Cluster.CairnAsync("pool", "rm", "used", "used", "--yes-i-really-mean-it");
    }
}
