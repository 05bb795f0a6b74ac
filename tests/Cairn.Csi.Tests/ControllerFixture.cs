using System.Net.Sockets;
using Cairn.Client;
using Cairn.Csi.Wire;
using Cairn.Messaging.ControlPlane;
using Cairn.Volumes;
using Grpc.Net.Client;
using Mode = Cairn.Csi.Wire.VolumeCapability.Types.AccessMode.Types.Mode;

namespace Cairn.Csi.Tests;

/// <summary>
/// A cluster with the pool "k8s", and a controller that has only the capabilities that the guide gives it.
/// </summary>
public sealed class ControllerFixture : IAsyncLifetime
{
    public const long MiB = 1 << 20;

    private CairnClient? _client;
    private InProcessService? _controller;
    private int _hosts;

    public InProcessCluster Cluster { get; private set; } = null!;

    public GrpcChannel Channel { get; private set; } = null!;

    /// <summary>The pool, as the administrator sees it.</summary>
    public VolumePool Pool { get; private set; } = null!;

    public Wire.Controller.ControllerClient Controller => new(Channel);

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

    /// <param name="source">The ID of a volume or of a snapshot.</param>
    public static CreateVolumeRequest Request(
        string name,
        long size = 32 * MiB,
        VolumeCapability? capability = null,
        string? source = null
    )
    {
        CreateVolumeRequest request = new()
        {
            Name = name,
            CapacityRange = new() { RequiredBytes = size },
            VolumeCapabilities = { capability ?? Mount() },
        };
        if (source is not null)
        {
            bool isVolume = source.Count('/') == 2;
            request.VolumeContentSource = isVolume
                ? new() { Volume = new() { VolumeId = source } }
                : new() { Snapshot = new() { SnapshotId = source } };
        }

        return request;
    }

    public async ValueTask InitializeAsync()
    {
        Cluster = await InProcessCluster.StartAsync();
        await Cluster.CreatePoolAsync("k8s");
        await AddClientAsync(
            "kubernetes",
            "allow r, profile volumes-admin pool=k8s, profile volume-host-issuer user=client.k8s-*",
            "profile volumes-admin pool=k8s"
        );
        _client = await Cluster.ConnectAsync();
        Pool = await VolumePool.OpenAsync(_client, "k8s");
        await RestartAsync();
    }

    public async Task RestartAsync(params string[] options)
    {
        await StopAsync();
        string socket = Path.Combine(Cluster.DataDirectory, "controller");
        _controller = InProcessService.Start(
            CsiCommandLine.Build(),
            [
                "controller",
                "--conf",
                Cluster.ConfPath,
                "--id",
                "kubernetes",
                "--pool",
                "k8s",
                "--socket",
                socket,
                .. options,
            ]
        );
        await _controller.WaitUntilListeningAsync(new UnixDomainSocketEndPoint(socket));
        Channel = GrpcChannelFactory.CreateLocal(socket);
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
        await StopAsync();
        if (_client is not null)
        {
            await _client.DisposeAsync();
        }

        if (Cluster is not null)
        {
            await Cluster.DisposeAsync();
        }
    }

    private async Task StopAsync()
    {
        Channel?.Dispose();
        if (_controller is not null)
        {
            await _controller.DisposeAsync();
        }
    }

    private async Task<string> AddClientAsync(string id, string mon, string osd)
    {
        await Cluster.CairnAsync("auth", "add", $"client.{id}", "mon", mon, "osd", osd);
        await Cluster.CairnAsync("auth", "issue", $"client.{id}");
        return $"client.{id}";
    }
}
