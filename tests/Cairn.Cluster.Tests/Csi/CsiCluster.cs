using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Csi.Wire;
using Cairn.Volumes;
using Mode = Cairn.Csi.Wire.VolumeCapability.Types.AccessMode.Types.Mode;

namespace Cairn.Cluster.Tests.Csi;

/// <summary>
/// A cluster with the pool "k8s", and a controller that has only the capabilities that the guide gives it.
/// </summary>
public sealed class CsiCluster : IAsyncLifetime
{
    public const long MiB = 1 << 20;

    private CairnClient? _client;
    private int _hosts;

    public TestCluster Cluster { get; private set; } = null!;

    public CsiProcess Process { get; private set; } = null!;

    /// <summary>The pool, as the administrator sees it.</summary>
    public VolumePool Pool { get; private set; } = null!;

    public Controller.ControllerClient Controller => new(Process.Channel);

    public static VolumeCapability Block(Mode mode = Mode.SingleNodeWriter) =>
        new()
        {
            Block = new(),
            AccessMode = new() { Mode = mode },
        };

    public static VolumeCapability Mount(string type = "ext4", Mode mode = Mode.SingleNodeWriter) =>
        new()
        {
            Mount = new() { FsType = type },
            AccessMode = new() { Mode = mode },
        };

    public static CreateVolumeRequest Request(
        string name,
        long size = 32 * MiB,
        VolumeCapability? capability = null,
        string? source = null
    ) =>
        new()
        {
            Name = name,
            CapacityRange = new() { RequiredBytes = size },
            VolumeCapabilities = { capability ?? Mount() },
            VolumeContentSource = source is null ? null : CreateContentSource(source),
        };

    private static VolumeContentSource CreateContentSource(string source)
    {
        bool isVolume = source.Count('/') == 2;
        if (isVolume)
        {
            return new() { Volume = new() { VolumeId = source } };
        }

        return new() { Snapshot = new() { SnapshotId = source } };
    }

    public async ValueTask InitializeAsync()
    {
        Cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await Cluster.CreatePoolAsync("k8s", size: 2, pgs: 8);
        await AddClientAsync(
            "kubernetes",
            "allow r, profile volumes-admin pool=k8s, profile volume-host-issuer user=client.k8s-*",
            "profile volumes-admin pool=k8s"
        );
        _client = await Cluster.ConnectAsync();
        Pool = await VolumePool.OpenAsync(_client, "k8s");
        Process = new CsiProcess(
            Path.Combine(Cluster.DataDirectory, "controller"),
            [],
            "controller",
            "--conf",
            Cluster.ConfPath,
            "--id",
            "kubernetes",
            "--pool",
            "k8s"
        );
        await Process.RestartAsync();
    }

    /// <returns>The node ID.</returns>
    public Task<string> AddHostAsync() =>
        AddClientAsync($"k8s-{Interlocked.Increment(ref _hosts)}", "profile volume-host", "profile volume-host");

    public async Task<string> CreateAsync(
        string name,
        long size = 32 * MiB,
        VolumeCapability? capability = null,
        string? source = null
    ) => (await Controller.CreateVolumeAsync(Request(name, size, capability, source))).Volume.VolumeId;

    public async Task<string> SnapshotAsync(string volume, string name) =>
        (await Controller.CreateSnapshotAsync(new() { Name = name, SourceVolumeId = volume })).Snapshot.SnapshotId;

    public Grpc.Core.AsyncUnaryCall<ControllerPublishVolumeResponse> PublishAsync(
        string volume,
        string node,
        VolumeCapability? capability = null
    ) =>
        Controller.ControllerPublishVolumeAsync(
            new()
            {
                VolumeId = volume,
                NodeId = node,
                VolumeCapability = capability ?? Mount(),
            }
        );

    public Task UnpublishAsync(string volume, string node) =>
        Controller.ControllerUnpublishVolumeAsync(new() { VolumeId = volume, NodeId = node }).ResponseAsync;

    public async ValueTask DisposeAsync()
    {
        if (Process is not null)
        {
            await Process.DisposeAsync();
        }

        if (_client is not null)
        {
            await _client.DisposeAsync();
        }

        if (Cluster is not null)
        {
            await Cluster.DisposeAsync();
        }
    }

    private async Task<string> AddClientAsync(string id, string mon, string osd)
    {
        await Cluster.CairnAsync("auth", "add", $"client.{id}", "mon", mon, "osd", osd);
        await Cluster.CairnAsync("auth", "issue", $"client.{id}");
        return $"client.{id}";
    }
}
