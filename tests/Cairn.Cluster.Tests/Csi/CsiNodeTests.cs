using Cairn.Cluster.Tests.Harness;
using Cairn.Csi.Wire;
using Grpc.Core;
using static Cairn.Cluster.Tests.Csi.CsiCluster;
using static Cairn.Cluster.Tests.Csi.CsiProcess;
using Mode = Cairn.Csi.Wire.VolumeCapability.Types.AccessMode.Types.Mode;

namespace Cairn.Cluster.Tests.Csi;

/// <summary>
/// The node plugin with real file systems. Most tests replay an incident that users of another CSI driver have
/// reported.
/// </summary>
[Soak]
public sealed class CsiNodeTests(CsiCluster csi) : IClassFixture<CsiCluster>
{
    private const string WriteFile = "dd if=/dev/urandom bs=64k count=4 conv=fsync status=none";

    /// <remarks>longhorn/longhorn#14042</remarks>
    [Fact]
    public async Task A_volume_with_data_is_not_formatted_if_a_read_fails_or_its_superblock_is_lost()
    {
        await using CsiNode node = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync("used");
        string path = await node.UseAsync(volume);
        await node.RunAsync($"echo data >{path}/file");
        await node.ReleaseAsync(volume);
        await node.RunAsync("touch /run/fail-reads");
        await csi.PublishAsync(volume, node.Id);
        await AssertFailsAsync(StatusCode.Internal, node.StageAsync(volume));
        await node.RunAsync("rm /run/fail-reads");
        await AssertFailsAsync(StatusCode.FailedPrecondition, node.StageAsync(volume, Mount("xfs")));
        Assert.Equal("data", await node.RunAsync($"cat {await node.UseAsync(volume)}/file"));

        await node.ReleaseAsync(volume);
        await node.RunAsync($"dd if=/dev/zero of={await node.UseAsync(volume, Block())} bs=4k count=1 conv=fsync");
        await node.ReleaseAsync(volume);
        await csi.PublishAsync(volume, node.Id);
        Assert.Contains(
            "contains data",
            (await AssertFailsAsync(StatusCode.FailedPrecondition, node.StageAsync(volume))).Message
        );
    }

    [Theory]
    [InlineData("ext4", "dd if=/dev/urandom of=$device bs=64k seek=1 count=1 conv=fsync")]
    [InlineData("xfs", "/usr/sbin/mkfs.xfs -q $device; printf '\\1' | dd of=$device bs=1 seek=126 conv=fsync")]
    public async Task An_interrupted_mkfs_is_repeated_on_the_next_node(string type, string partialMkfs)
    {
        await using CsiNode first = await CsiNode.StartAsync(csi),
            second = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync($"interrupted-{type}", capability: Mount(type));
        ReplaceTool(first, $"mkfs.{type}", $"device=${{@: -1}}; {partialMkfs}; kill -9 $PPID");
        await Assert.ThrowsAsync<RpcException>(() => first.UseAsync(volume, Mount(type)));
        await first.Plugin.RestartAsync();
        await first.ReleaseAsync(volume);
        await second.RunAsync($"{WriteFile} of={await second.UseAsync(volume, Mount(type))}/file");
        Assert.False((await csi.Pool.GetAsync($"interrupted-{type}")).IsFormatting);
    }

    /// <remarks>ceph/ceph-csi#1929</remarks>
    [Fact]
    public async Task The_plugin_can_be_killed_after_any_step_and_pods_do_not_notice()
    {
        await using CsiNode node = await CsiNode.StartAsync(csi);
        string busy = await csi.CreateAsync("busy");
        string volume = await csi.CreateAsync("steps");
        string path = await node.UseAsync(busy);
        Task<string> fio = node.RunAsync(
            $"cd {path}; until [ -e /run/stop ]; do "
                + "fio --name=f --size=2m --rw=randwrite --direct=1 --verify=crc32c --rate_iops=500; done"
        );
        foreach (string tool in (string[])["findmnt", "od", "blkid", "mkfs.ext4", "mount", "stat", "umount", "rm"])
        {
            ReplaceTool(
                node,
                tool,
                $"PATH=/usr/sbin:/usr/bin; {tool} \"$@\"; status=$?; read -r left </run/steps; "
                    + "echo $((left - 1)) >/run/steps; [ $left != 0 ] || kill -9 $PPID; exit $status"
            );
        }

        await csi.PublishAsync(volume, node.Id);
        await KillAtEachStepAsync(node, () => node.StageAsync(volume).ResponseAsync);
        await KillAtEachStepAsync(node, () => node.PublishAsync(volume, readOnly: true).ResponseAsync);
        Assert.Contains("Read-only", (await node.TryRunAsync($"touch {node.GetTargetPath(volume)}/file")).Error);
        await KillAtEachStepAsync(node, () => node.UnpublishAsync(volume).ResponseAsync);
        await KillAtEachStepAsync(node, () => node.UnstageAsync(volume).ResponseAsync);
        Assert.Equal(
            "busy",
            await node.RunAsync($"! grep -q {volume[^8..]} /proc/self/mounts; touch /run/stop; ls /dev/cairn/k8s")
        );
        await fio;
    }

    /// <remarks>rook/rook#1507, rook/rook#14832, ceph/ceph-csi#859</remarks>
    [Fact]
    public async Task After_a_power_failure_another_node_replays_the_log_and_is_not_harmed_by_a_late_fence()
    {
        await using CsiNode first = await CsiNode.StartAsync(csi),
            second = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync("power", capability: Mount("xfs"));
        string sum = await first.RunAsync(
            $"cd {await first.UseAsync(volume, Mount("xfs"))}; {WriteFile} of=file; cksum file"
        );
        await first.DisposeAsync();
        await AssertFailsAsync(StatusCode.FailedPrecondition, csi.PublishAsync(volume, second.Id));
        await csi.UnpublishAsync(volume, first.Id);
        string path = await second.UseAsync(volume, Mount("xfs"));
        await csi.UnpublishAsync(volume, first.Id);
        Assert.Equal(sum, await second.RunAsync($"cd {path}; {WriteFile} of=other; cksum file"));
    }

    /// <remarks>ceph/ceph-csi#5828</remarks>
    [Fact]
    public async Task A_frozen_node_cannot_write_after_it_wakes_and_can_get_the_volume_back()
    {
        await using CsiNode first = await CsiNode.StartAsync(csi),
            second = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync("frozen");
        string old = await first.UseAsync(volume);
        await first.RunAsync($"{WriteFile} of={old}/file");
        await first.SignalAsync("STOP");
        Task<ProcessResult> late = first.TryRunAsync($"{WriteFile} of={old}/file");
        await csi.UnpublishAsync(volume, first.Id);
        string sum = await second.RunAsync($"cd {await second.UseAsync(volume)}; {WriteFile} of=file; cksum file");
        await first.SignalAsync("CONT");
        Assert.NotEqual(0, (await late).ExitCode);
        Assert.True((await first.GetStatsAsync(volume)).VolumeCondition.Abnormal);

        await first.UnpublishAsync(volume);
        await second.ReleaseAsync(volume);
        Assert.Equal(sum, await first.RunAsync($"cd {await first.UseAsync(volume)}; {WriteFile} of=other; cksum file"));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)] // The kubelet does not stage a volume again until it has unstaged it.
    public async Task A_read_only_mount_from_an_earlier_publication_is_not_reused(bool stagesAgain)
    {
        await using CsiNode reader = await CsiNode.StartAsync(csi),
            writer = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync($"stale{stagesAgain}");
        VolumeCapability readOnly = Mount(mode: Mode.MultiNodeReaderOnly);
        foreach (string text in (string[])["old", "new"])
        {
            await writer.RunAsync($"echo {text} >{await writer.UseAsync(volume)}/file");
            await writer.ReleaseAsync(volume);
            await csi.PublishAsync(volume, reader.Id, readOnly);
            if (stagesAgain || text == "old")
            {
                await reader.StageAsync(volume, readOnly).ResponseAsync;
            }

            await reader.PublishAsync(volume, readOnly);
            Assert.Equal(text, await reader.RunAsync($"cat {reader.GetTargetPath(volume)}/file"));
            await reader.SignalAsync("STOP");
            await csi.UnpublishAsync(volume, reader.Id);
            await reader.SignalAsync("CONT");
            await reader.UnpublishAsync(volume);
        }
    }

    [Fact]
    public async Task Publishing_again_fails_for_a_pod_that_still_has_a_fenced_device()
    {
        await using CsiNode first = await CsiNode.StartAsync(csi),
            second = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync("survivor");
        await first.UseAsync(volume);
        await csi.UnpublishAsync(volume, first.Id);
        await second.UseAsync(volume);
        await second.ReleaseAsync(volume);
        await csi.PublishAsync(volume, first.Id, Mount());

        await AssertFailsAsync(StatusCode.FailedPrecondition, first.PublishAsync(volume, Mount()));
    }

    [Fact]
    public async Task Staging_that_fails_leaves_no_device_because_the_kubelet_will_not_unstage_it()
    {
        await using CsiNode node = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync("blank");
        VolumeCapability readOnly = Mount(mode: Mode.MultiNodeReaderOnly);
        await csi.PublishAsync(volume, node.Id, readOnly);
        await AssertFailsAsync(StatusCode.FailedPrecondition, node.StageAsync(volume, readOnly));
        Assert.Equal("", await node.RunAsync("find /dev -path '/dev/cairn/*' -type l"));
    }

    [Fact]
    public async Task Pods_that_start_together_get_the_volume_even_if_its_staging_was_lost()
    {
        await using CsiNode node = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync("together");
        await node.RunAsync($"echo data >{await node.UseAsync(volume)}/file");
        await node.UnpublishAsync(volume);
        await node.UnstageAsync(volume);
        string[] targets = [.. "abc".Select(pod => node.GetTargetPath(volume) + pod)];
        await Task.WhenAll(
            targets.Select(target =>
                node.Client.NodePublishVolumeAsync(
                    new()
                    {
                        VolumeId = volume,
                        StagingTargetPath = node.GetStagingPath(volume),
                        TargetPath = target,
                        VolumeCapability = Mount(),
                    }
                ).ResponseAsync
            )
        );
        Assert.Equal("data\ndata\ndata", await node.RunAsync($"cat {string.Join("/file ", targets)}/file"));
    }

    /// <remarks>fenio/tns-csi#204</remarks>
    [Fact]
    public async Task Unstaging_fails_as_long_as_the_device_cannot_be_removed()
    {
        await using CsiNode node = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync("held");
        VolumeCapability onePod = Mount(mode: Mode.SingleNodeSingleWriter);
        NodePublishVolumeRequest second = new()
        {
            VolumeId = volume,
            StagingTargetPath = node.GetStagingPath(volume),
            TargetPath = await node.UseAsync(volume, onePod) + "2",
            VolumeCapability = onePod,
        };
        await AssertFailsAsync(StatusCode.FailedPrecondition, node.Client.NodePublishVolumeAsync(second));
        await AssertFailsAsync(StatusCode.FailedPrecondition, node.UnstageAsync(volume));
        await AssertFailsAsync(StatusCode.FailedPrecondition, csi.PublishAsync(volume, await csi.AddHostAsync()));
        await node.ReleaseAsync(volume);
    }

    [Fact]
    public async Task A_pod_keeps_its_raw_device_while_it_or_a_volume_with_the_same_name_is_unstaged()
    {
        await using CsiNode node = await CsiNode.StartAsync(csi);
        string old = await csi.CreateAsync("reused");
        string path = await node.UseAsync(old, Block());
        await node.RunAsync($"printf a | dd of={path} conv=fsync");
        await AssertFailsAsync(StatusCode.FailedPrecondition, node.UnstageAsync(old));
        await csi.Cluster.CairnAsync("volume", "rename", "k8s/reused", "renamed");
        string volume = await csi.CreateAsync("reused");
        await node.UseAsync(volume, Block());
        await node.ReleaseAsync(volume);
        Assert.Equal("a", await node.RunAsync($"head -c 1 {path}"));
    }

    [Fact]
    public async Task A_subPath_with_the_name_of_a_device_does_not_block_its_unstaging()
    {
        await using CsiNode node = await CsiNode.StartAsync(csi);
        string tenant = await csi.CreateAsync("tenant");
        string victim = await csi.CreateAsync("victim");
        string path = await node.UseAsync(tenant);
        string other = await node.UseAsync(victim);
        await node.RunAsync(
            $"cd {path}; name=$(basename $(findmnt -no SOURCE {other})); mkdir $name; mount --bind $name $name"
        );
        await node.ReleaseAsync(victim);
    }

    /// <remarks>kubernetes/kubernetes#31272</remarks>
    [Fact]
    public async Task While_IO_is_stalled_calls_return_and_succeed_once_it_resumes()
    {
        await using CsiNode node = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync("stalled");
        await node.RunAsync($"echo data >{await node.UseAsync(volume)}/file");
        await csi.Cluster.CairnAsync("osd", "set", "pause");
        try
        {
            Assert.Equal(2, (await node.GetStatsAsync(volume)).Usage.Count);
            await node.UnpublishAsync(volume);
            await node.Plugin.RestartAsync("--timeout", "2s");
            await AssertFailsAsync(StatusCode.DeadlineExceeded, node.UnstageAsync(volume));
        }
        finally
        {
            await csi.Cluster.CairnAsync("osd", "unset", "pause");
        }

        await Hang.UntilAsync(async () =>
            await Record.ExceptionAsync(() => node.UnstageAsync(volume).ResponseAsync) is null
        );
        await node.Plugin.RestartAsync();
        Assert.Equal("data", await node.RunAsync($"cat {await node.UseAsync(volume)}/file"));
    }

    /// <remarks>ceph/ceph-csi#3604</remarks>
    [Fact]
    public async Task A_raw_block_clone_can_be_written_on_two_nodes_but_not_mounted()
    {
        await using CsiNode first = await CsiNode.StartAsync(csi),
            second = await CsiNode.StartAsync(csi);
        VolumeCapability shared = Block(Mode.MultiNodeMultiWriter);
        string source = await csi.CreateAsync("raw");
        await first.RunAsync($"printf a | dd of={await first.UseAsync(source, Block())} conv=fsync");
        string volume = await csi.CreateAsync("shared", source: source);
        string here = await first.UseAsync(volume, shared);
        string there = await second.UseAsync(volume, shared);
        await first.RunAsync($"printf b | dd of={here} bs=4k seek=1 conv=sync oflag=direct");
        await second.RunAsync($"printf c | dd of={there} bs=4k seek=2 conv=sync oflag=direct");
        Assert.Equal("abc", await first.RunAsync($"dd if={here} bs=4k count=3 iflag=direct | tr -d '\\0'"));
        await AssertFailsAsync(StatusCode.FailedPrecondition, second.StageAsync(volume));
        Assert.Equal(32 * MiB, (await second.GetStatsAsync(volume)).Usage[0].Total);
    }

    [Fact]
    public async Task A_mounted_volume_grows_and_its_larger_clone_is_mounted_next_to_it()
    {
        await using CsiNode node = await CsiNode.StartAsync(csi);
        string volume = await csi.CreateAsync("growing", capability: Mount("xfs"));
        string path = await node.UseAsync(volume, Mount("xfs"));
        string sum = await node.RunAsync($"cd {path}; {WriteFile} of=file; cksum file");
        CapacityRange range = new() { RequiredBytes = 1000 * MiB };
        await csi.Controller.ControllerExpandVolumeAsync(new() { VolumeId = volume, CapacityRange = range });
        await node.Client.NodeExpandVolumeAsync(
            new()
            {
                VolumeId = volume,
                VolumePath = path,
                CapacityRange = range,
            }
        );
        Assert.InRange((await node.GetStatsAsync(volume)).Usage[0].Total, 900 * MiB, 1000 * MiB);

        string clone = await csi.CreateAsync("larger", 2000 * MiB, source: await csi.SnapshotAsync(volume, "grown"));
        Assert.Equal(sum, await node.RunAsync($"cd {await node.UseAsync(clone, Mount("xfs"))}; cksum file"));
        Assert.InRange((await node.GetStatsAsync(clone)).Usage[0].Total, 1900 * MiB, 2000 * MiB);
    }

    [Fact]
    public async Task A_volume_moves_to_another_node_while_a_PG_of_its_pool_is_down()
    {
        await using CsiCluster own = new();
        await own.InitializeAsync();
        await using CsiNode first = await CsiNode.StartAsync(own),
            second = await CsiNode.StartAsync(own);
        await own.Cluster.CairnAsync("pool", "set", "k8s", "min_size", "2");
        await using Client.CairnClient client = await own.Cluster.ConnectAsync();
        await own.Cluster.DevAsync("stop", "osd.2");
        await Hang.UntilAsync(() => Task.FromResult(!client.Map.IsUp(new(2))));
        string volume;
        do
        {
            volume = await own.CreateAsync($"v{Guid.NewGuid():N}", 4 * MiB, Block());
        } while (
            client
                .Map.MapPg(client.Map.ObjectToPg(1, $"volume:{volume[^32..]}", "0000000000000000"))
                .Acting.Count(o => o.IsValid) < 2
        );

        await first.RunAsync($"printf a | dd of={await first.UseAsync(volume, Block())} conv=fsync");
        await first.ReleaseAsync(volume);
        Assert.Equal("a", await second.RunAsync($"head -c 1 {await second.UseAsync(volume, Block())}"));
    }

    private static void ReplaceTool(CsiNode node, string name, string script)
    {
        File.WriteAllText(Path.Combine(node.Tools, name), $"#!/bin/bash\n{script}\n");
        File.SetUnixFileMode(Path.Combine(node.Tools, name), UnixFileMode.UserRead | UnixFileMode.UserExecute);
    }

    /// <summary>
    /// Kills the plugin after the first tool that a call runs, then after the second, until the call completes.
    /// </summary>
    private static async Task KillAtEachStepAsync(CsiNode node, Func<Task> call)
    {
        for (int steps = 0; ; steps++)
        {
            await node.RunAsync($"echo {steps} >/run/steps");
            if (await Record.ExceptionAsync(call) is not { } error)
            {
                return;
            }

            Assert.True(await node.RunAsync("cat /run/steps") == "-1", $"the call failed without a kill: {error}");
            await node.Plugin.RestartAsync();
        }
    }
}
