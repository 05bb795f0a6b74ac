using System.Diagnostics;
using Cairn.Cluster.Tests.Harness;
using Cairn.Cluster.Tests.Volumes;
using Cairn.Csi.Wire;
using Grpc.Core;

namespace Cairn.Cluster.Tests.Csi;

/// <summary>
/// A node with its own mounts and devices, its node plugin and its <c>cairn-nbd</c>. Disposing it is a power failure.
/// </summary>
public sealed class CsiNode : IAsyncDisposable
{
    private readonly CsiCluster _cluster;
    private readonly string _directory;
    private Process? _nbd;

    private CsiNode(CsiCluster cluster, string id)
    {
        _cluster = cluster;
        Id = id;
        _directory = Directory.CreateDirectory(Path.Combine(cluster.Cluster.DataDirectory, id)).FullName;
    }

    public string Id { get; }

    public CsiProcess Plugin { get; private set; } = null!;

    public Node.NodeClient Client => new(Plugin.Channel);

    /// <summary>Executables in this directory replace the tools that the plugin runs.</summary>
    public string Tools => Path.Combine(_directory, "tools");

    /// <summary>The prefix that runs a command in the node's mount namespace.</summary>
    private string[] Enter => ["nsenter", "--mount", $"--target={_nbd!.Id}"];

    public static async Task<CsiNode> StartAsync(CsiCluster cluster, params string[] options)
    {
        Assert.SkipUnless(
            Environment.UserName == "root" && File.Exists("/dev/fuse") && File.Exists("/dev/loop-control"),
            "requires root, FUSE and loop devices"
        );
        CsiNode node = new(cluster, await cluster.AddHostAsync());
        string[] identity = ["--conf", cluster.Cluster.ConfPath, "--id", node.Id["client.".Length..]];

        // The node gets its own /dev and /var/lib, and no machine ID, before its cairn-nbd starts.
        node._nbd = VolumeCluster.Start(
            "unshare",
            [
                "--mount",
                "--pid",
                "--fork",
                "--kill-child",
                "env",
                "DOTNET_EnableDiagnostics=0",
                "sh",
                "-ec",
                "\"$0/private-dev\"; mount -t tmpfs tmpfs /var/lib; [ ! -e /etc/machine-id ] || mount --bind /dev/null /etc/machine-id; "
                    + "exec \"$0/Cairn.LoopNbd\" \"$@\" 2>/run/nbd.log",
                AppContext.BaseDirectory,
                "--attach",
                "--json",
                .. identity,
            ]
        );
        Assert.NotNull(await node._nbd.StandardOutput.ReadLineAsync().WaitAsync(Hang.Limit));
        Directory.CreateDirectory(node.Tools);
        node.Plugin = new CsiProcess(
            Path.Combine(node._directory, "csi"),
            [.. node.Enter, "env", $"PATH={node.Tools}:/usr/sbin:/usr/bin"],
            ["node", .. identity]
        );
        await node.Plugin.RestartAsync(options);
        return node;
    }

    public string GetStagingPath(string volume) => Path.Combine(_directory, $"staged-{volume[^8..]}");

    public string GetTargetPath(string volume) => Path.Combine(_directory, $"pod-{volume[^8..]}");

    public AsyncUnaryCall<NodeStageVolumeResponse> StageAsync(string volume, VolumeCapability? capability = null) =>
        Client.NodeStageVolumeAsync(
            new()
            {
                VolumeId = volume,
                StagingTargetPath = GetStagingPath(volume),
                VolumeCapability = capability ?? CsiCluster.Mount(),
            }
        );

    public AsyncUnaryCall<NodeUnstageVolumeResponse> UnstageAsync(string volume) =>
        Client.NodeUnstageVolumeAsync(new() { VolumeId = volume, StagingTargetPath = GetStagingPath(volume) });

    public AsyncUnaryCall<NodePublishVolumeResponse> PublishAsync(
        string volume,
        VolumeCapability? capability = null,
        bool readOnly = false
    ) =>
        Client.NodePublishVolumeAsync(
            new()
            {
                VolumeId = volume,
                StagingTargetPath = GetStagingPath(volume),
                TargetPath = GetTargetPath(volume),
                VolumeCapability = capability ?? CsiCluster.Mount(),
                Readonly = readOnly,
            }
        );

    public AsyncUnaryCall<NodeUnpublishVolumeResponse> UnpublishAsync(string volume) =>
        Client.NodeUnpublishVolumeAsync(new() { VolumeId = volume, TargetPath = GetTargetPath(volume) });

    public Task<NodeGetVolumeStatsResponse> GetStatsAsync(string volume) =>
        Client.NodeGetVolumeStatsAsync(new() { VolumeId = volume, VolumePath = GetTargetPath(volume) }).ResponseAsync;

    /// <summary>Makes all calls that precede the start of a pod.</summary>
    /// <returns>The path at which the pod has the volume.</returns>
    public async Task<string> UseAsync(string volume, VolumeCapability? capability = null)
    {
        await _cluster.PublishAsync(volume, Id, capability);
        await StageAsync(volume, capability);
        await PublishAsync(volume, capability);
        return GetTargetPath(volume);
    }

    /// <summary>Makes all calls that follow the end of a pod.</summary>
    public async Task ReleaseAsync(string volume)
    {
        await UnpublishAsync(volume);
        await UnstageAsync(volume);
        await _cluster.UnpublishAsync(volume, Id);
    }

    public async Task<string> RunAsync(string script) => (await TryRunAsync(script)).EnsureSuccess().Output.Trim();

    public Task<ProcessResult> TryRunAsync(string script) =>
        VolumeCluster.TryRunAsync(Enter[0], [.. Enter[1..], "bash", "-ec", script]);

    /// <summary>Sends a signal to the node's <c>cairn-nbd</c>, which is the child of <c>unshare</c>.</summary>
    public Task SignalAsync(string signal) =>
        VolumeCluster.RunAsync("sh", "-c", $"kill -{signal} $(cat /proc/{_nbd!.Id}/task/*/children)");

    public async ValueTask DisposeAsync()
    {
        // The mount namespace must outlive nbdfuse, which would otherwise unmount the file systems on its own files,
        // and deadlock. unshare exits only after all processes of its PID namespace.
        if (_nbd is { HasExited: false })
        {
            await SignalAsync("KILL");
        }

        if (_nbd is not null)
        {
            await _nbd.WaitForExitAsync();
        }

        await Plugin.DisposeAsync();
        _nbd?.Dispose();
        _nbd = null;
    }
}
