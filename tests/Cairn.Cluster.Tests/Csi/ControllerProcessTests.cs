using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Csi.Wire;
using Cairn.Volumes;
using Grpc.Core;
using static Cairn.Cluster.Tests.Csi.CsiCluster;

namespace Cairn.Cluster.Tests.Csi;

/// <summary>Kills the controller in the middle of its calls. Its contract is tested in Cairn.Csi.Tests.</summary>
[Soak]
public sealed class ControllerProcessTests(SharedCluster shared) : IAsyncLifetime
{
    private const string Pool = "csi-kills";
    private const string Node = "client.csi-kills-node";

    private TestCluster _cluster = null!;
    private CsiProcess _process = null!;

    private Controller.ControllerClient Controller => new(_process.Channel);

    public async ValueTask InitializeAsync()
    {
        const string Id = "csi-kills";
        const string Profile = $"profile volumes-admin pool={Pool}";
        _cluster = await shared.GetAsync();
        await _cluster.CreatePoolAsync(Pool, size: 2, pgs: 2);
        await _cluster.CairnAsync(
            "auth",
            "add",
            $"client.{Id}",
            "mon",
            $"allow r, {Profile}, profile volume-host-issuer user=client.{Id}-*",
            "osd",
            Profile
        );
        await _cluster.CairnAsync("auth", "issue", $"client.{Id}");
        await _cluster.CairnAsync("auth", "add", Node, "mon", "profile volume-host", "osd", "profile volume-host");
        string socket = Path.Combine(_cluster.DataDirectory, Id);
        _process = new CsiProcess(socket, [], "controller", "--conf", _cluster.ConfPath, "--id", Id, "--pool", Pool);
        await _process.RestartAsync();
    }

    public ValueTask DisposeAsync() => _process?.DisposeAsync() ?? ValueTask.CompletedTask;

    [Fact]
    public async Task Calls_that_are_killed_and_repeated_create_one_volume_and_then_leave_none()
    {
        await using CairnClient client = await _cluster.ConnectAsync();
        VolumePool pool = await VolumePool.OpenAsync(client, Pool);
        string volume = await CreateAsync(Request("killed"));
        CreateSnapshotResponse created = await KillUntilCompleteAsync(() =>
            Controller.CreateSnapshotAsync(new() { Name = "killed", SourceVolumeId = volume })
        );
        string snapshot = created.Snapshot.SnapshotId;
        string clone = await CreateAsync(Request("killed-clone", source: snapshot));
        await KillUntilCompleteAsync(() =>
            Controller.ControllerPublishVolumeAsync(
                new()
                {
                    VolumeId = clone,
                    NodeId = Node,
                    VolumeCapability = Mount(),
                }
            )
        );
        Assert.Equal(2, await CountVolumesAsync());
        Assert.Single(await pool.Snapshots.ListAsync("killed"));

        await KillUntilCompleteAsync(() => Controller.ControllerUnpublishVolumeAsync(new() { VolumeId = clone }));
        await KillUntilCompleteAsync(() => Controller.DeleteSnapshotAsync(new() { SnapshotId = snapshot }));
        await KillUntilCompleteAsync(() => Controller.DeleteVolumeAsync(new() { VolumeId = clone }));
        await KillUntilCompleteAsync(() => Controller.DeleteVolumeAsync(new() { VolumeId = volume }));
        Assert.Equal(0, await CountVolumesAsync());
        await Hang.UntilAsync(() => pool.Trash.ListAsync(), static trash => trash.Count == 0);
    }

    private async Task<int> CountVolumesAsync()
    {
        string listing = await _cluster.CairnAsync("volume", "ls", Pool);
        return listing.AsSpan().Count($"{Pool}/killed");
    }

    private async Task<string> CreateAsync(CreateVolumeRequest request)
    {
        CreateVolumeResponse created = await KillUntilCompleteAsync(() => Controller.CreateVolumeAsync(request));
        return created.Volume.VolumeId;
    }

    /// <summary>Kills the controller later and later in a call, until the call completes first.</summary>
    private async Task<T> KillUntilCompleteAsync<T>(Func<AsyncUnaryCall<T>> call)
    {
        for (int spins = 10_000; ; spins *= 3)
        {
            await Controller.ListVolumesAsync(new()); // Connects, so that the kill interrupts the call itself.
            Task<T> running = call().ResponseAsync;
            Thread.SpinWait(spins);
            await _process.RestartAsync();
            if (await Record.ExceptionAsync(() => running) is null)
            {
                return await running;
            }
        }
    }
}
