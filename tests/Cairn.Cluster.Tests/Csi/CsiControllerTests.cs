using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Admin;
using Cairn.Admin.Auth;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Csi.Wire;
using Cairn.Volumes;
using Grpc.Core;
using static Cairn.Cluster.Tests.Csi.CsiCluster;
using static Cairn.Cluster.Tests.Csi.CsiProcess;
using Mode = Cairn.Csi.Wire.VolumeCapability.Types.AccessMode.Types.Mode;
using Volume = Cairn.Volumes.Volume;

namespace Cairn.Cluster.Tests.Csi;

/// <summary>The controller's contract over its socket, and the access that it gives to nodes.</summary>
public sealed class CsiControllerTests(CsiCluster csi) : IClassFixture<CsiCluster>
{
    [Fact]
    public async Task A_repeated_request_returns_the_same_volume_and_a_different_one_is_a_conflict()
    {
        CreateVolumeRequest request = new(Request("any name: ü")) { Parameters = { ["iops"] = "500", ["bps"] = "10Mi" } };
        CreateVolumeResponse created = await csi.Controller.CreateVolumeAsync(request);
        Assert.Equal(created, await csi.Controller.CreateVolumeAsync(request));
        await AssertFailsAsync(StatusCode.AlreadyExists, csi.Controller.CreateVolumeAsync(Request(request.Name)));
        request.CapacityRange.RequiredBytes++;
        await AssertFailsAsync(StatusCode.AlreadyExists, csi.Controller.CreateVolumeAsync(request));

        string id = created.Volume.VolumeId;
        await csi.Controller.ControllerModifyVolumeAsync(new() { VolumeId = id, MutableParameters = { ["iops"] = "0" } });
        Assert.Equal(new VolumeLimits(0, 10 * MiB), (await csi.Pool.GetAsync(VolumeReference.FromId(id[^32..]))).Limits);
        await csi.Pool.CreateAsync("not-from-csi", 32 * MiB);
        await AssertFailsAsync(StatusCode.AlreadyExists, csi.Controller.CreateVolumeAsync(Request("not-from-csi")));
    }

    [Fact]
    public async Task The_header_of_an_encrypted_volume_comes_on_top_of_its_capacity_and_its_clones_must_be_encrypted()
    {
        static CreateVolumeRequest Encrypted(CreateVolumeRequest request) => new(request) { Parameters = { ["encrypted"] = "true" } };
        Cairn.Csi.Wire.Volume volume = (await csi.Controller.CreateVolumeAsync(Encrypted(Request("luks")))).Volume;
        Assert.Equal((32 * MiB, 48 * MiB), (volume.CapacityBytes, (await csi.Pool.GetAsync("luks")).Size));

        string snapshot = await csi.SnapshotAsync(volume.VolumeId, "of-luks");
        await AssertFailsAsync(StatusCode.InvalidArgument, csi.Controller.CreateVolumeAsync(Request("plain-clone", source: snapshot)));
        CreateVolumeResponse clone = await csi.Controller.CreateVolumeAsync(Encrypted(Request("luks-clone", source: snapshot)));
        Assert.Equal(32 * MiB, clone.Volume.CapacityBytes);
    }

    [Fact]
    public async Task Bad_requests_get_the_status_codes_of_the_specification()
    {
        Controller.ControllerClient client = csi.Controller;
        string id = await csi.CreateAsync("codes");
        CreateVolumeRequest[] invalid =
        [
            Request(""), Request("a", -1), Request("a", capability: Mount("btrfs")), new() { Name = "a" },
            Request("a", capability: Mount(mode: Mode.MultiNodeMultiWriter)), new(Request("a")) { Parameters = { ["replicas"] = "2" } },
            new(Request("a")) { Parameters = { ["pool"] = "other" } }, new(Request("a")) { MutableParameters = { ["iops"] = "-1" } },
        ];
        foreach (CreateVolumeRequest request in invalid)
        {
            await AssertFailsAsync(StatusCode.InvalidArgument, client.CreateVolumeAsync(request));
        }

        await AssertFailsAsync(StatusCode.OutOfRange, client.CreateVolumeAsync(Request("a", long.MaxValue)));
        await AssertFailsAsync(
            StatusCode.OutOfRange, client.CreateVolumeAsync(new(Request("a", source: id)) { CapacityRange = new() { LimitBytes = MiB } }));
        await AssertFailsAsync(StatusCode.NotFound, client.CreateVolumeAsync(Request("a", source: id + "/999999")));
        await AssertFailsAsync(StatusCode.NotFound, csi.PublishAsync(id, "client.k8s-unknown"));
        await AssertFailsAsync(StatusCode.NotFound, csi.PublishAsync("nonsense", await csi.AddHostAsync()));
        await AssertFailsAsync(StatusCode.Aborted, client.ListVolumesAsync(new() { StartingToken = "nonsense" }));
        await AssertFailsAsync(StatusCode.FailedPrecondition, client.DeleteVolumeAsync(new() { VolumeId = Guid.NewGuid() + id[36..] }));
        await client.DeleteVolumeAsync(new() { VolumeId = "nonsense" });
        await Assert.ThrowsAsync<VolumeNotFoundException>(() => csi.Pool.GetAsync("a"));
    }

    [Fact]
    public async Task A_volume_is_published_to_one_node_unless_it_is_shared()
    {
        (string id, string a, string b) = (await csi.CreateAsync("one-node"), await csi.AddHostAsync(), await csi.AddHostAsync());
        await csi.PublishAsync(id, a);
        await csi.PublishAsync(id, a);
        await AssertFailsAsync(StatusCode.AlreadyExists, csi.PublishAsync(id, a, Mount(mode: Mode.SingleNodeReaderOnly)));
        await AssertFailsAsync(StatusCode.FailedPrecondition, csi.PublishAsync(id, b));
        await AssertFailsAsync(StatusCode.FailedPrecondition, csi.PublishAsync(id, b, Block(Mode.MultiNodeMultiWriter)));
        await AssertFailsAsync(StatusCode.FailedPrecondition, csi.Controller.DeleteVolumeAsync(new() { VolumeId = id }));
        await using (Volume other = await csi.Pool.OpenAsync("one-node"))
        {
            await Assert.ThrowsAsync<VolumeLockException>(() => other.WriteAsync(0, new byte[1]).AsTask());
        }

        await csi.UnpublishAsync(id, a);
        await csi.PublishAsync(id, a, Block(Mode.MultiNodeMultiWriter));
        await csi.PublishAsync(id, b, Block(Mode.MultiNodeMultiWriter));
        Assert.Equal([a, b], (await csi.Controller.ControllerGetVolumeAsync(new() { VolumeId = id })).Status.PublishedNodeIds);
        await csi.UnpublishAsync(id, "");
        await csi.Controller.DeleteVolumeAsync(new() { VolumeId = id });
    }

    [Fact]
    public async Task A_node_can_access_only_its_volumes_and_the_snapshots_that_they_depend_on()
    {
        (string parent, string node) = (await csi.CreateAsync("parent"), await csi.AddHostAsync());
        await WriteAsync("parent", 1);
        string snapshot = await csi.SnapshotAsync(parent, "first");
        await WriteAsync("parent", 2);
        string later = await csi.SnapshotAsync(parent, "second");
        string clone = await csi.CreateAsync("child", source: snapshot);
        string sibling = await csi.CreateAsync("twin", source: snapshot);
        await csi.PublishAsync(clone, node, Mount(mode: Mode.SingleNodeReaderOnly));
        await csi.PublishAsync(sibling, node);
        await csi.UnpublishAsync(sibling, node);

        await using CairnClient client = await csi.ConnectAsync(node);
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
        await AssertDeniedAsync(At(snapshot).StatAsync(First));
    }

    [Fact]
    public async Task The_controller_can_issue_only_the_identities_of_its_nodes()
    {
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(csi.Cluster.ConfPath, "client.kubernetes"));
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        string certificates = await admin.Auth.IssueVolumeHostAsync("client.k8s-new", new PublicKey(key));
        string directory = Path.Combine(csi.Cluster.DataDirectory, "new-node");
        AuthAdmin.SaveIdentity(directory, "client.k8s-new", key, certificates);
        await using CairnClient node = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(csi.Cluster.ConfPath, "client.k8s-new") with { TlsDirectory = directory });

        await csi.Cluster.CairnAsync("auth", "add", "client.k8s-backup", "mon", "allow r", "osd", "allow r");
        await AssertDeniedAsync(admin.Auth.IssueVolumeHostAsync("client.other", new PublicKey(key)));
        await AssertDeniedAsync(admin.Auth.AddClientAsync("client.k8s-root", new("allow *", "allow *")));
        await AssertDeniedAsync(admin.Auth.CreateTokenAsync(new(Common.EntityName.Client("k8s-backup"), []), TimeSpan.FromMinutes(1)));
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
            [await csi.CreateAsync($"{name}-1", source: snapshot), await csi.CreateAsync($"{name}-2", 40 * MiB, null, volume)];
        HashSet<string> deleted = [];
        foreach (string step in order.Split(' '))
        {
            deleted.Add(step);
            foreach (string id in step switch { "volume" => [volume], "clone" => clones, _ => [] })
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

            Assert.True(deleted.Contains("clone")
                || (await ReadAsync(csi.Pool, $"{name}-1"), await ReadAsync(csi.Pool, $"{name}-2")) == (7, 7));
        }

        await WaitUntilPurgedAsync(name);
    }

    [Fact]
    public async Task A_group_snapshot_is_created_once_and_deleted_as_a_whole()
    {
        GroupController.GroupControllerClient groups = new(csi.Process.Channel);
        CreateVolumeGroupSnapshotRequest request =
            new() { Name = "both", SourceVolumeIds = { await csi.CreateAsync("data"), await csi.CreateAsync("log") } };
        VolumeGroupSnapshot group = (await groups.CreateVolumeGroupSnapshotAsync(request)).GroupSnapshot;
        string[] members = [.. group.Snapshots.Select(static s => s.SnapshotId)];
        VolumeGroupSnapshot again = (await groups.CreateVolumeGroupSnapshotAsync(request)).GroupSnapshot;
        Assert.Equivalent(members, again.Snapshots.Select(static s => s.SnapshotId));
        request.SourceVolumeIds.RemoveAt(0);
        await AssertFailsAsync(StatusCode.AlreadyExists, groups.CreateVolumeGroupSnapshotAsync(request));
        await AssertFailsAsync(StatusCode.InvalidArgument, csi.Controller.DeleteSnapshotAsync(new() { SnapshotId = members[0] }));
        await groups.DeleteVolumeGroupSnapshotAsync(new() { GroupSnapshotId = group.GroupSnapshotId, SnapshotIds = { members } });
        await AssertFailsAsync(StatusCode.NotFound, groups.GetVolumeGroupSnapshotAsync(new() { GroupSnapshotId = group.GroupSnapshotId }));
    }

    [Fact]
    public async Task Calls_that_are_killed_and_repeated_create_one_volume_and_then_leave_none()
    {
        async Task<int> CountAsync() => (await csi.Cluster.CairnAsync("volume", "ls")).AsSpan().Count("k8s/killed");
        string node = await csi.AddHostAsync();
        string volume = await KillUntilCompleteAsync(() => csi.CreateAsync("killed"));
        string snapshot = await KillUntilCompleteAsync(() => csi.SnapshotAsync(volume, "killed"));
        string clone = await KillUntilCompleteAsync(() => csi.CreateAsync("killed-clone", source: snapshot));
        await KillUntilCompleteAsync(() => csi.PublishAsync(clone, node).ResponseAsync);
        Assert.Equal(2, await CountAsync());
        Assert.Single(await csi.Pool.Snapshots.ListAsync("killed"));
        await KillUntilCompleteAsync(() => csi.Controller.ControllerUnpublishVolumeAsync(new() { VolumeId = clone }).ResponseAsync);
        await KillUntilCompleteAsync(() => csi.Controller.DeleteSnapshotAsync(new() { SnapshotId = snapshot }).ResponseAsync);
        await KillUntilCompleteAsync(() => csi.Controller.DeleteVolumeAsync(new() { VolumeId = clone }).ResponseAsync);
        await KillUntilCompleteAsync(() => csi.Controller.DeleteVolumeAsync(new() { VolumeId = volume }).ResponseAsync);
        Assert.Equal(0, await CountAsync());
        await WaitUntilPurgedAsync("killed");
    }

    [Fact]
    public async Task A_call_that_timed_out_without_monitors_works_afterward_without_a_restart()
    {
        await csi.Process.RestartAsync("--timeout", "2s");
        await csi.Cluster.DevAsync("stop", "mon.a");
        await AssertFailsAsync(StatusCode.DeadlineExceeded, csi.Controller.CreateVolumeAsync(Request("outage")));
        await csi.Cluster.DevAsync("start", "mon.a");
        await Hang.UntilAsync(async () => await Record.ExceptionAsync(() => csi.CreateAsync("outage")) is null);
        await csi.Process.RestartAsync();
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

    private Task WaitUntilPurgedAsync(string prefix) => Hang.UntilAsync(
        async () => !(await csi.Pool.Trash.ListAsync()).Any(t => t.Volume.Name.StartsWith(prefix, StringComparison.Ordinal)));

    /// <summary>Kills the controller later and later in a call, until the call completes first.</summary>
    private async Task<T> KillUntilCompleteAsync<T>(Func<Task<T>> call)
    {
        for (int spins = 10_000; ; spins *= 3)
        {
            await csi.Controller.ListVolumesAsync(new()); // Connects, so that the kill interrupts the call itself.
            Task<T> running = call();
            Thread.SpinWait(spins);
            await csi.Process.RestartAsync();
            if (await Record.ExceptionAsync(() => running) is null)
            {
                return await running;
            }
        }
    }
}
