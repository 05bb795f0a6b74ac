using Cairn.Client;
using Cairn.Csi.Wire;
using Cairn.Volumes;
using Grpc.Core;
using static Cairn.Csi.Tests.ControllerFixture;
using Mode = Cairn.Csi.Wire.VolumeCapability.Types.AccessMode.Types.Mode;
using Volume = Cairn.Volumes.Volume;

namespace Cairn.Csi.Tests;

/// <summary>The controller's contract over its socket, and the access that it gives to nodes.</summary>
public sealed class CsiControllerTests(ControllerFixture csi) : IClassFixture<ControllerFixture>
{
    [Fact]
    public async Task A_repeated_request_returns_the_same_volume_and_a_different_one_is_a_conflict()
    {
        CreateVolumeRequest request = new(Request("any name: ü"))
        {
            Parameters = { ["iops"] = "500", ["bps"] = "10Mi" },
        };
        CreateVolumeResponse created = await csi.Controller.CreateVolumeAsync(request);
        Assert.Equal(created, await csi.Controller.CreateVolumeAsync(request));
        await AssertFailsAsync(StatusCode.AlreadyExists, csi.Controller.CreateVolumeAsync(Request(request.Name)));
        request.CapacityRange.RequiredBytes++;
        await AssertFailsAsync(StatusCode.AlreadyExists, csi.Controller.CreateVolumeAsync(request));

        string id = created.Volume.VolumeId;
        await csi.Controller.ControllerModifyVolumeAsync(
            new() { VolumeId = id, MutableParameters = { ["iops"] = "0" } }
        );
        Assert.Equal(
            new VolumeLimits(0, 10 * MiB),
            (await csi.Pool.GetAsync(VolumeReference.FromId(id[^32..]))).Limits
        );
        await csi.Pool.CreateAsync("not-from-csi", 32 * MiB);
        await AssertFailsAsync(StatusCode.AlreadyExists, csi.Controller.CreateVolumeAsync(Request("not-from-csi")));
    }

    [Fact]
    public async Task The_header_of_an_encrypted_volume_comes_on_top_of_its_capacity_and_its_clones_must_be_encrypted()
    {
        static CreateVolumeRequest Encrypted(CreateVolumeRequest request) =>
            new(request) { Parameters = { ["encrypted"] = "true" } };
        Cairn.Csi.Wire.Volume volume = (await csi.Controller.CreateVolumeAsync(Encrypted(Request("luks")))).Volume;
        Assert.Equal((32 * MiB, 48 * MiB), (volume.CapacityBytes, (await csi.Pool.GetAsync("luks")).Size));

        string snapshot = await csi.SnapshotAsync(volume.VolumeId, "of-luks");
        await AssertFailsAsync(
            StatusCode.InvalidArgument,
            csi.Controller.CreateVolumeAsync(Request("plain-clone", source: snapshot))
        );
        CreateVolumeResponse clone = await csi.Controller.CreateVolumeAsync(
            Encrypted(Request("luks-clone", source: snapshot))
        );
        Assert.Equal(32 * MiB, clone.Volume.CapacityBytes);
    }

    [Fact]
    public async Task Bad_requests_get_the_status_codes_of_the_specification()
    {
        Wire.Controller.ControllerClient client = csi.Controller;
        string id = await csi.CreateAsync("codes");
        CreateVolumeRequest[] invalid =
        [
            Request(""),
            Request("a", -1),
            Request("a", capability: Mount("btrfs")),
            new() { Name = "a" },
            Request("a", capability: Mount(mode: Mode.MultiNodeMultiWriter)),
            new(Request("a")) { Parameters = { ["replicas"] = "2" } },
            new(Request("a")) { Parameters = { ["pool"] = "other" } },
            new(Request("a")) { MutableParameters = { ["iops"] = "-1" } },
        ];
        foreach (CreateVolumeRequest request in invalid)
        {
            await AssertFailsAsync(StatusCode.InvalidArgument, client.CreateVolumeAsync(request));
        }

        await AssertFailsAsync(StatusCode.OutOfRange, client.CreateVolumeAsync(Request("a", long.MaxValue)));
        await AssertFailsAsync(
            StatusCode.OutOfRange,
            client.CreateVolumeAsync(new(Request("a", source: id)) { CapacityRange = new() { LimitBytes = MiB } })
        );
        await AssertFailsAsync(StatusCode.NotFound, client.CreateVolumeAsync(Request("a", source: id + "/999999")));
        await AssertFailsAsync(StatusCode.NotFound, csi.PublishAsync(id, "client.k8s-unknown"));
        await AssertFailsAsync(StatusCode.NotFound, csi.PublishAsync("nonsense", await csi.AddHostAsync()));
        await AssertFailsAsync(StatusCode.Aborted, client.ListVolumesAsync(new() { StartingToken = "nonsense" }));
        await AssertFailsAsync(
            StatusCode.FailedPrecondition,
            client.DeleteVolumeAsync(new() { VolumeId = Guid.NewGuid() + id[36..] })
        );
        await client.DeleteVolumeAsync(new() { VolumeId = "nonsense" });
        await Assert.ThrowsAsync<VolumeNotFoundException>(() => csi.Pool.GetAsync("a"));
    }

    [Fact]
    public async Task A_volume_is_published_to_one_node_unless_it_is_shared()
    {
        string id = await csi.CreateAsync("one-node");
        string a = await csi.AddHostAsync();
        string b = await csi.AddHostAsync();
        await csi.PublishAsync(id, a);
        await csi.PublishAsync(id, a);
        await AssertFailsAsync(
            StatusCode.AlreadyExists,
            csi.PublishAsync(id, a, Mount(mode: Mode.SingleNodeReaderOnly))
        );
        await AssertFailsAsync(StatusCode.FailedPrecondition, csi.PublishAsync(id, b));
        await AssertFailsAsync(
            StatusCode.FailedPrecondition,
            csi.PublishAsync(id, b, Block(Mode.MultiNodeMultiWriter))
        );
        await AssertFailsAsync(
            StatusCode.FailedPrecondition,
            csi.Controller.DeleteVolumeAsync(new() { VolumeId = id })
        );
        await using (Volume other = await csi.Pool.OpenAsync("one-node"))
        {
            await Assert.ThrowsAsync<VolumeLockException>(() => other.WriteAsync(0, new byte[1]).AsTask());
        }

        await csi.UnpublishAsync(id, a);
        await csi.PublishAsync(id, a, Block(Mode.MultiNodeMultiWriter));
        await csi.PublishAsync(id, b, Block(Mode.MultiNodeMultiWriter));
        Assert.Equal(
            [a, b],
            (await csi.Controller.ControllerGetVolumeAsync(new() { VolumeId = id })).Status.PublishedNodeIds
        );
        await csi.UnpublishAsync(id, "");
        await csi.Controller.DeleteVolumeAsync(new() { VolumeId = id });
    }

    [Fact]
    public async Task A_read_only_file_system_is_shared_with_readers_but_not_with_a_block_writer()
    {
        string id = await csi.CreateAsync("cached");
        string a = await csi.AddHostAsync();
        string b = await csi.AddHostAsync();
        VolumeCapability fileSystem = Mount(mode: Mode.MultiNodeReaderOnly);
        VolumeCapability blockWriter = Block(Mode.MultiNodeMultiWriter);

        await csi.PublishAsync(id, a, fileSystem);
        await AssertFailsAsync(StatusCode.FailedPrecondition, csi.PublishAsync(id, b, blockWriter));
        await csi.PublishAsync(id, b, fileSystem);
        await csi.UnpublishAsync(id, "");

        await csi.PublishAsync(id, a, blockWriter);
        await AssertFailsAsync(StatusCode.FailedPrecondition, csi.PublishAsync(id, b, fileSystem));
        await csi.PublishAsync(id, b, Block(Mode.MultiNodeReaderOnly));
    }

    [Fact]
    public async Task A_node_can_access_only_its_volumes_and_the_snapshots_that_they_depend_on()
    {
        string parent = await csi.CreateAsync("parent");
        string node = await csi.AddHostAsync();
        await WriteAsync("parent", 1);
        string snapshot = await csi.SnapshotAsync(parent, "first");
        await WriteAsync("parent", 2);
        string later = await csi.SnapshotAsync(parent, "second");
        string clone = await csi.CreateAsync("child", source: snapshot);
        string sibling = await csi.CreateAsync("twin", source: snapshot);
        await csi.PublishAsync(clone, node, Mount(mode: Mode.SingleNodeReaderOnly));
        await csi.PublishAsync(sibling, node);
        await csi.UnpublishAsync(sibling, node);

        await using CairnClient client = await csi.Cluster.ConnectAsync(node);
        VolumePool pool = await VolumePool.OpenAsync(client, "k8s");
        Assert.Equal(1, await ReadAsync(pool, "child"));
        await Assert.ThrowsAsync<VolumeNotFoundException>(() => pool.OpenAsync("parent", readOnly: true));
        await AssertDeniedAsync(pool.CreateAsync("mine", MiB));
        await AssertDeniedAsync(pool.Snapshots.CreateAsync("child"));
        await AssertDeniedAsync(pool.ResizeAsync("child", 64 * MiB));
        await AssertDeniedAsync(pool.Provisioning.PublishAsync("child", new(node)));
        await AssertDeniedAsync(pool.Provisioning.SetFormattingAsync("child", true));

        // A compromised node bypasses the library.
        const string First = "0000000000000000";
        PoolContext objects = (await client.OpenPoolAsync("k8s")).WithNamespace($"volume:{parent[^32..]}");
        PoolContext At(string id) => objects.AtSnapshot(long.Parse(id.Split('/')[^1]));
        await At(snapshot).StatAsync(First);
        await AssertDeniedAsync(At(later).StatAsync(First));
        await AssertDeniedAsync(objects.StatAsync(First));
        await AssertDeniedAsync(objects.WithNamespace($"volume:{clone[^32..]}").WriteAsync(First, 0, new byte[1]));
        await csi.UnpublishAsync(clone, node);
        await csi.PublishAsync(parent, node);
        await client.RefreshMapAsync();
        await AssertDeniedAsync(At(snapshot).StatAsync(First));
    }

    [Theory]
    [InlineData("volume snapshot clone")]
    [InlineData("snapshot volume clone")]
    [InlineData("volume clone snapshot")]
    [InlineData("clone snapshot volume")]
    public async Task Volumes_snapshots_and_clones_can_be_deleted_in_any_order_and_leave_nothing(string order)
    {
        string name = order.Replace(' ', '-');
        string volume = await csi.CreateAsync(name);
        await WriteAsync(name, 7);
        string snapshot = await csi.SnapshotAsync(volume, name);
        string[] clones =
        [
            await csi.CreateAsync($"{name}-1", source: snapshot),
            await csi.CreateAsync($"{name}-2", 40 * MiB, null, volume),
        ];
        HashSet<string> deleted = [];
        foreach (string step in order.Split(' '))
        {
            deleted.Add(step);
            foreach (
                string id in step switch
                {
                    "volume" => [volume],
                    "clone" => clones,
                    _ => [],
                }
            )
            {
                await csi.Controller.DeleteVolumeAsync(new() { VolumeId = id });
            }

            await csi.Controller.DeleteSnapshotAsync(new() { SnapshotId = step == "snapshot" ? snapshot : "nonsense" });
            ListSnapshotsResponse listed = await csi.Controller.ListSnapshotsAsync(new());
            Assert.Equal(!deleted.Contains("snapshot"), listed.Entries.Any(e => e.Snapshot.SnapshotId == snapshot));
            if (!deleted.Contains("snapshot"))
            {
                string restored = await csi.CreateAsync($"{name}-3", source: snapshot);
                Assert.Equal(7, await ReadAsync(csi.Pool, $"{name}-3"));
                await csi.Controller.DeleteVolumeAsync(new() { VolumeId = restored });
            }

            Assert.True(
                deleted.Contains("clone")
                    || (await ReadAsync(csi.Pool, $"{name}-1"), await ReadAsync(csi.Pool, $"{name}-2")) == (7, 7)
            );
        }

        await WaitUntilPurgedAsync(name);
    }

    [Fact]
    public async Task A_group_snapshot_is_created_once_and_deleted_as_a_whole()
    {
        GroupController.GroupControllerClient groups = new(csi.Channel);
        CreateVolumeGroupSnapshotRequest request = new()
        {
            Name = "both",
            SourceVolumeIds = { await csi.CreateAsync("data"), await csi.CreateAsync("log") },
        };
        VolumeGroupSnapshot group = (await groups.CreateVolumeGroupSnapshotAsync(request)).GroupSnapshot;
        string[] members = [.. group.Snapshots.Select(static s => s.SnapshotId)];
        VolumeGroupSnapshot again = (await groups.CreateVolumeGroupSnapshotAsync(request)).GroupSnapshot;
        Assert.Equivalent(members, again.Snapshots.Select(static s => s.SnapshotId));
        request.SourceVolumeIds.RemoveAt(0);
        await AssertFailsAsync(StatusCode.AlreadyExists, groups.CreateVolumeGroupSnapshotAsync(request));
        await AssertFailsAsync(
            StatusCode.InvalidArgument,
            csi.Controller.DeleteSnapshotAsync(new() { SnapshotId = members[0] })
        );
        await groups.DeleteVolumeGroupSnapshotAsync(
            new() { GroupSnapshotId = group.GroupSnapshotId, SnapshotIds = { members } }
        );
        await AssertFailsAsync(
            StatusCode.NotFound,
            groups.GetVolumeGroupSnapshotAsync(new() { GroupSnapshotId = group.GroupSnapshotId })
        );
    }

    [Fact]
    public async Task A_call_that_timed_out_without_monitors_works_afterward_without_a_restart()
    {
        await csi.RestartAsync("--timeout", "2s");
        await csi.Cluster.StopMonitorAsync();
        await AssertFailsAsync(StatusCode.DeadlineExceeded, csi.Controller.CreateVolumeAsync(Request("outage")));
        await csi.Cluster.StartMonitorAsync();
        await Hang.UntilAsync(async () => await Record.ExceptionAsync(() => csi.CreateAsync("outage")) is null);
        await csi.RestartAsync();
    }

    private static async Task AssertFailsAsync<T>(StatusCode expected, AsyncUnaryCall<T> call)
    {
        RpcException error = await Assert.ThrowsAsync<RpcException>(() => call.ResponseAsync);
        Assert.True(error.StatusCode == expected, $"expected {expected}: {error.Status}");
    }

    private static async Task AssertDeniedAsync(Task call) =>
        Assert.Equal(CairnStatus.PermissionDenied, (await Assert.ThrowsAnyAsync<CairnException>(() => call)).Status);

    private static async Task<int> ReadAsync(VolumePool pool, string name)
    {
        await using Volume volume = await pool.OpenAsync(name, readOnly: true);
        byte[] data = new byte[1];
        await volume.ReadAsync(0, data);
        return data[0];
    }

    private async Task WriteAsync(string name, byte value)
    {
        await using Volume volume = await csi.Pool.OpenAsync(name);
        await volume.WriteAsync(0, new[] { value });
    }

    private Task WaitUntilPurgedAsync(string prefix) =>
        Hang.UntilAsync(async () =>
            !(await csi.Pool.Trash.ListAsync()).Any(t => t.Volume.Name.StartsWith(prefix, StringComparison.Ordinal))
        );
}
