using System.Globalization;
using System.Text;
using Cairn.Csi.Wire;
using Cairn.Linux;
using Cairn.Volumes;
using Grpc.Core;
using static Cairn.Csi.CallInterceptor;
using Capability = Cairn.Csi.Wire.NodeServiceCapability.Types.RPC.Types.Type;
using Unit = Cairn.Csi.Wire.VolumeUsage.Types.Unit;

namespace Cairn.Csi.Node;

/// <summary>
/// The CSI calls that make volumes available on this node. Their reverses do not need the cluster, so pods can be
/// stopped during an outage.
/// </summary>
/// <param name="client">The name of this node's client, which is also its node ID.</param>
internal sealed class NodeService(
    string client,
    ClusterVolumes cluster,
    VolumeAttacher attacher,
    FileSystems fileSystems,
    TimeProvider time
) : Wire.Node.NodeBase
{
    private const string PassphraseKey = "passphrase";

    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(100);

    public override Task<NodeGetInfoResponse> NodeGetInfo(NodeGetInfoRequest request, ServerCallContext context) =>
        Task.FromResult(new NodeGetInfoResponse { NodeId = client });

    public override Task<NodeGetCapabilitiesResponse> NodeGetCapabilities(
        NodeGetCapabilitiesRequest request,
        ServerCallContext context
    ) =>
        Task.FromResult(
            new NodeGetCapabilitiesResponse
            {
                Capabilities =
                {
                    from type in Enum.GetValues<Capability>()
                    where type is not (Capability.Unknown or Capability.VolumeMountGroup)
                    select new NodeServiceCapability { Rpc = new() { Type = type } },
                },
            }
        );

    public override async Task<NodeStageVolumeResponse> NodeStageVolume(
        NodeStageVolumeRequest request,
        ServerCallContext context
    )
    {
        (string path, CancellationToken token) = (
            RequirePath(request.StagingTargetPath, "staging_target_path"),
            GetToken(context)
        );
        VolumeAccessMode mode = VolumeAccessMode.From(request.VolumeCapability);
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");
        (VolumePool pool, VolumeInfo volume) = await cluster.GetAsync(id, token);
        VolumePublication publication = volume.Publications.FirstOrDefault(p => p.Host == client)
            ?? throw Refused($"volume {volume} is not published to {client}");
        if (mode.FileSystem is not null && publication.HasSeveralWriters)
        {
            throw Refused($"volume {volume} is published for writing on several nodes, so it cannot be mounted");
        }

        VolumeAttachment device = await AttachAsync(id, pool, volume, publication, request, token);
        if (mode.FileSystem is null)
        {
            // What the pod writes must not be taken for the remains of an interrupted mkfs.
            bool isFlagged = volume.IsFormatting && !device.IsReadOnly;
            await (isFlagged ? pool.Provisioning.SetFormattingAsync(volume, false, token) : Task.CompletedTask);
            return new();
        }

        bool isMounted = await Mount.FindAsync(path, token) is not null;
        try
        {
            if (!isMounted)
            {
                string type = await fileSystems.EnsureFormattedAsync(pool, volume, device, mode.FileSystem, token);
                Directory.CreateDirectory(path);
                await FileSystems.MountAsync(device, type, path, request.VolumeCapability.Mount.MountFlags, token);
            }

            if (
                await FindMountAsync(device, path, token) is not { } mount
                || (mode.FileSystem != "" && mode.FileSystem != mount.FileSystem)
            )
            {
                throw Error(StatusCode.AlreadyExists, $"another volume or type of file system is mounted at {path}");
            }

            // A clone may be larger than its source, and Kubernetes does not ask for an expansion then.
            bool mayGrow = volume.Labels.ContainsKey(Controller.ControllerService.SourceLabel) && !mount.IsReadOnly;
            await (mayGrow ? FileSystems.GrowAsync(device, mount, path, token) : Task.CompletedTask);
            return new();
        }
        catch (Exception) when (!isMounted && !token.IsCancellationRequested)
        {
            // The kubelet does not unstage a volume after a definite failure. The original error is the one that helps.
            await UnstageAsync(id, path, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            throw;
        }
    }

    public override async Task<NodeUnstageVolumeResponse> NodeUnstageVolume(
        NodeUnstageVolumeRequest request,
        ServerCallContext context
    )
    {
        string path = RequirePath(request.StagingTargetPath, "staging_target_path");
        await UnstageAsync(ClusterVolumes.Parse(request.VolumeId, "volume_id"), path, GetToken(context));
        return new();
    }

    public override async Task<NodePublishVolumeResponse> NodePublishVolume(
        NodePublishVolumeRequest request,
        ServerCallContext context
    )
    {
        (string target, CancellationToken token) = (RequirePath(request.TargetPath, "target_path"), GetToken(context));
        VolumeAccessMode mode = VolumeAccessMode.From(request.VolumeCapability);
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");
        string staging = request.StagingTargetPath is { Length: > 0 } given
            ? given
            : throw Refused("staging_target_path is missing");

        // The kubelet considers a volume staged even if it has been on another node since. The page cache would then be
        // stale.
        await NodeStageVolume(
            new()
            {
                VolumeId = request.VolumeId,
                StagingTargetPath = staging,
                VolumeCapability = request.VolumeCapability,
                Secrets = { request.Secrets },
            },
            context
        );

        VolumeAttachment? device = await FindDeviceAsync(id, token);
        Mount? staged = device is null || mode.FileSystem is null ? null : await FindMountAsync(device, staging, token);
        if (device is null || (mode.FileSystem is not null && staged is null))
        {
            throw Refused($"volume {id} is not staged at '{staging}'");
        }

        bool isReadOnly = request.Readonly || mode.IsReadOnly || staged?.IsReadOnly == true;
        if (mode.FileSystem is null && isReadOnly && !device.IsReadOnly)
        {
            // The kernel allows writes through a device node even on a read-only mount.
            throw Refused(
                "a writable raw block volume cannot be made read-only for one pod; use the access mode ReadOnlyMany"
            );
        }

        if (await Mount.FindAsync(target, token) is not null)
        {
            return
                await FindMountAsync(device, target, token) is { } mount
                && (mount.IsReadOnly == isReadOnly || device.IsReadOnly)
                ? new()
                : throw Error(
                    StatusCode.AlreadyExists,
                    $"another volume is mounted at {target}, or this one in another mode"
                );
        }

        if (mode.IsForOnePod && await Mount.CountAsync(device.Device, token) > (mode.FileSystem is null ? 0 : 1))
        {
            throw Refused($"volume {device.Volume} is already used by another pod on this node");
        }

        Directory.CreateDirectory(mode.FileSystem is null ? Path.GetDirectoryName(target)! : target);
        if (mode.FileSystem is null && !Path.Exists(target))
        {
            File.Create(target).Dispose();
        }

        BindMount.Create(mode.FileSystem is null ? device.Device : staging, target, isReadOnly);
        return new();
    }

    public override async Task<NodeUnpublishVolumeResponse> NodeUnpublishVolume(
        NodeUnpublishVolumeRequest request,
        ServerCallContext context
    )
    {
        Require(request.VolumeId, "volume_id");
        string target = RequirePath(request.TargetPath, "target_path");
        await Mount.RemoveAsync(target, GetToken(context));
        await Tool.RunAsync(["rm", "--force", "--dir", target], GetToken(context));
        return new();
    }

    public override async Task<NodeGetVolumeStatsResponse> NodeGetVolumeStats(
        NodeGetVolumeStatsRequest request,
        ServerCallContext context
    )
    {
        (VolumeAttachment device, Mount mount) = await FindPublishedAsync(
            request.VolumeId,
            request.VolumePath,
            GetToken(context)
        );
        NodeGetVolumeStatsResponse stats = new();
        string problem =
            device.Problem.Length > 0 ? $"volume {device.Volume}: {device.Problem}"
            : mount.IsFileSystemReadOnly && !device.IsReadOnly
                ? "the file system has become read-only; check the node's kernel log"
            : "";
        try
        {
            stats.Usage.AddRange(
                mount.FileSystem is null
                    ? [new VolumeUsage { Unit = Unit.Bytes, Total = device.Size }]
                    : await GetUsageAsync(request.VolumePath, GetToken(context))
            );
        }
        catch (IOException e)
        {
            problem = problem.Length > 0 ? problem : e.Message;
        }

        stats.VolumeCondition = new() { Abnormal = problem.Length > 0, Message = problem.Length > 0 ? problem : "ok" };
        return stats;
    }

    public override async Task<NodeExpandVolumeResponse> NodeExpandVolume(
        NodeExpandVolumeRequest request,
        ServerCallContext context
    )
    {
        (long required, CancellationToken token) = (request.CapacityRange?.RequiredBytes ?? 0, GetToken(context));
        (VolumeAttachment device, Mount mount) = await FindPublishedAsync(request.VolumeId, request.VolumePath, token);
        long size = (await cluster.GetAsync(CsiId.Parse(request.VolumeId)!, token)).Volume.Size;
        if (size < required)
        {
            throw Error(
                StatusCode.OutOfRange,
                $"volume {device.Volume} has only {size} bytes; the controller has not expanded it yet"
            );
        }

        // cairn-nbd learns the new size from its next heartbeat.
        while ((device.Encrypted ?? device).Size < size)
        {
            await Task.Delay(PollInterval, time, token);
            device = await FindDeviceAsync(CsiId.Parse(request.VolumeId)!, token)
                ?? throw Refused("the volume has been detached");
        }

        device = await VolumeAttacher.GrowAsync(device, token);

        // The pod's mount may be read-only.
        string path = request.StagingTargetPath.Length > 0 ? request.StagingTargetPath : request.VolumePath;
        await (mount.FileSystem is null ? Task.CompletedTask : FileSystems.GrowAsync(device, mount, path, token));
        return new() { CapacityBytes = device.Size };
    }

    private static async Task<VolumeUsage[]> GetUsageAsync(string path, CancellationToken token)
    {
        string output = await Tool.RunAsync(["stat", "--file-system", "--format=%S %b %f %a %c %d", path], token);
        long[] n = [.. output.Split(' ').Select(static text => long.Parse(text, CultureInfo.InvariantCulture))];
        return
        [
            new()
            {
                Unit = Unit.Bytes,
                Total = n[0] * n[1],
                Used = n[0] * (n[1] - n[2]),
                Available = n[0] * n[3],
            },
            new()
            {
                Unit = Unit.Inodes,
                Total = n[4],
                Used = n[4] - n[5],
                Available = n[5],
            },
        ];
    }

    /// <returns>Null unless this device is mounted at the path.</returns>
    private static async Task<Mount?> FindMountAsync(VolumeAttachment device, string path, CancellationToken token) =>
        await Mount.FindAsync(path, token) is { } mount
        && mount.Device == await Mount.GetDeviceNumberAsync(device.Device, token)
            ? mount
            : null;

    private static bool IsFenced(VolumeAttachment device) =>
        device.ProblemCode == ErrorCode.VolumeFenced.GetName()
        || device.ProblemCode == ErrorCode.VolumeMounted.GetName();

    private async Task<VolumeAttachment?> FindDeviceAsync(CsiId id, CancellationToken token) =>
        (await attacher.ListAsync(token)).FirstOrDefault(d =>
            d.Id == id.Volume && !d.Volume.Contains('@', StringComparison.Ordinal)
        );

    /// <summary>
    /// If the monitors do not list the device, waits until cairn-nbd has found out whether it has been fenced.
    /// </summary>
    private async Task<VolumeAttachment?> FindSettledDeviceAsync(CsiId id, CancellationToken token)
    {
        while (await FindDeviceAsync(id, token) is { } device)
        {
            if (IsFenced(device) || (await cluster.GetAsync(id, token)).Volume.Users.Any(u => u.Entity == client))
            {
                return device;
            }

            await Task.Delay(PollInterval, time, token);
        }

        return null;
    }

    private async Task<(VolumeAttachment Device, Mount Mount)> FindPublishedAsync(
        string volume,
        string path,
        CancellationToken token
    )
    {
        Require(path, "volume_path");
        return
            await FindDeviceAsync(ClusterVolumes.Parse(volume, "volume_id"), token) is { } device
            && await FindMountAsync(device, path, token) is { } mount
            ? (device, mount)
            : throw Error(StatusCode.NotFound, $"volume {volume} is not mounted at {path}");
    }

    private async Task<VolumeAttachment> AttachAsync(
        CsiId id,
        VolumePool pool,
        VolumeInfo volume,
        VolumePublication publication,
        NodeStageVolumeRequest request,
        CancellationToken token
    )
    {
        VolumeAttachment? old = await FindSettledDeviceAsync(id, token);
        if (old is not null && (old.IsReadOnly != publication.IsReadOnly || IsFenced(old)))
        {
            await UnstageAsync(id, request.StagingTargetPath, token);
            old = null;
        }

        // A passphrase alone also means encryption. Ignoring it would store plaintext for a tenant who expects
        // otherwise.
        bool isEncrypted =
            request.Secrets.Count > 0 || volume.Labels.ContainsKey(Controller.ControllerService.EncryptedLabel);
        byte[]? passphrase =
            !isEncrypted || old?.Encrypted is not null ? null
            : request.Secrets.TryGetValue(PassphraseKey, out string? text) ? Encoding.UTF8.GetBytes(text)
            : throw Invalid(
                $"volume {volume} needs a Secret with the key '{PassphraseKey}'; its storage class must name that as both the node stage "
                    + "secret and the node publish secret"
            );
        if (passphrase is not null && !publication.IsReadOnly)
        {
            await using Volumes.Volume content = await (
                publication.HasSeveralWriters
                    ? pool.OpenSharedAsync(volume, token)
                    : pool.OpenAsync(volume, false, token)
            );
            await content.FormatLuksAsync(passphrase, token);
        }

        VolumeAttachOptions options = new()
        {
            IsReadOnly = publication.IsReadOnly,
            IsShared = publication.HasSeveralWriters,
            Passphrase = passphrase,
        };
        VolumeAttachment device = await attacher.AttachAsync($"{volume}", options, token);
        return device.Id == volume.Id
            ? device
            : throw Error(StatusCode.Aborted, $"volume {volume} has just been renamed");
    }

    /// <summary>
    /// Returns only when the device no longer exists, because the volume may be given to another node next.
    /// </summary>
    private async Task UnstageAsync(CsiId id, string path, CancellationToken token)
    {
        await Mount.RemoveAsync(path, token);
        if (
            await FindDeviceAsync(id, token) is { } device
            && (device.Encrypted is not null || device.ProblemCode != ErrorCode.VolumeMounted.GetName())
        )
        {
            // A bind mount of a device node does not keep the device open, and would give its pod the next volume with
            // that number. The kubelet keeps it open with a loop device, but only while it knows of the pod.
            await (
                await Mount.CountAsync(device.Device, token) == 0
                    ? attacher.RemoveAsync(device, token)
                    : throw Refused($"volume {device.Volume} is still used by a pod on this node")
            );
        }

        while (await FindDeviceAsync(id, token) is not null)
        {
            await Task.Delay(PollInterval, time, token);
        }
    }
}
