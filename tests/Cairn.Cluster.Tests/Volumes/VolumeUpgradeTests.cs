using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps.Volumes;
using Cairn.Volumes;
using Google.Protobuf;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>Tests the migration of a volume directory that clients wrote. <c>scripts/soak upgrade</c> uses a real older release.</summary>
public sealed class VolumeUpgradeTests
{
    [Fact]
    public async Task A_legacy_volume_is_usable_before_and_after_the_monitors_take_over_the_catalog()
    {
        const string Option = "mon_debug_max_feature_level";
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, $"{Option}=8");
        await cluster.CreatePoolAsync("vms", pgs: 4);
        await using CairnClient client = await cluster.ConnectAsync();
        VolumeRecord record = new() { Id = new string('a', 32), Name = "old", Size = 8 << 20, ObjectSize = 4 << 20 };
        await (await client.OpenPoolAsync("vms")).SetOmapAsync(
            "volumes", [new($"volume/{record.Id}", record.ToByteArray()), new("name/old", ByteString.CopyFromUtf8(record.Id).Memory)]);

        VolumePool pool = await VolumePool.OpenAsync(client, "vms");
        await using Volume volume = await pool.OpenAsync("old");
        await volume.WriteAsync(0, "before"u8.ToArray());
        ErrorAssert.Printed(ErrorCode.UpgradeRequired, (await cluster.TryCairnAsync("volume", "create", "vms/new", "1M")).Error);

        await cluster.DevAsync("kill", "mon.a");
        string[] conf = await File.ReadAllLinesAsync(cluster.ConfPath);
        await File.WriteAllLinesAsync(cluster.ConfPath, conf.Where(static line => !line.StartsWith(Option, StringComparison.Ordinal)));
        await cluster.DevAsync("start", "mon.a");
        await cluster.CairnAsync("wait", "feature-level", "--timeout", $"{Hang.Limit.TotalSeconds}s");
        Assert.DoesNotContain("monitor feature level", await cluster.CairnAsync("versions"), StringComparison.Ordinal);
        await Hang.UntilAsync(() => cluster.TryCairnAsync("volume", "snapshot", "create", "vms/old@s"), static run => run.ExitCode == 0);

        // The writer registers the handle that it opened before the migration, and keeps its lock.
        await Hang.UntilAsync(
            () => cluster.CairnAsync("volume", "status", "vms/old"),
            static status => status.Contains($"[{Environment.ProcessId}]", StringComparison.Ordinal));
        await volume.WriteAsync(0, "after!"u8.ToArray());
        ErrorAssert.Printed(ErrorCode.VolumeInUse, (await cluster.TryCairnAsync("volume", "rm", "vms/old")).Error);
        await using Volume snapshot = await pool.Snapshots.OpenAsync("old", "s");
        byte[] read = new byte[6];
        await snapshot.ReadAsync(0, read);
        Assert.Equal("before"u8.ToArray(), read);
    }
}
