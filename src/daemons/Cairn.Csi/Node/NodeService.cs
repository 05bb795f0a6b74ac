using System.Globalization;
using Cairn.Csi.Controller;
using Cairn.Csi.Wire;
using Cairn.Linux;
using Cairn.Volumes;
using Grpc.Core;
using static Cairn.Csi.CallInterceptor;
using Capability = Cairn.Csi.Wire.NodeServiceCapability.Types.RPC.Types.Type;
using Unit = Cairn.Csi.Wire.VolumeUsage.Types.Unit;

namespace Cairn.Csi.Node;

/// <summary>
/// The CSI calls that make volumes available on this node. Staging attaches a volume and mounts its file system once
/// for the node, and publishing binds that mount, or the raw device, to a pod's path. Unpublishing and unstaging do not
/// need the cluster, so pods can be stopped during an outage.
/// </summary>
/// <param name="client">The name of this node's client, which is also its node ID.</param>
internal sealed class NodeService(string client, ClusterVolumes cluster, NodeDevices devices, FileSystems fileSystems)
    : Wire.Node.NodeBase
{
    public override Task<NodeGetInfoResponse> NodeGetInfo(NodeGetInfoRequest request, ServerCallContext context) =>
        Task.FromResult(new NodeGetInfoResponse { NodeId = client });

    public override Task<NodeGetCapabilitiesResponse> NodeGetCapabilities(
        NodeGetCapabilitiesRequest request,
        ServerCallContext context
    )
    {
        NodeGetCapabilitiesResponse response = new();
        foreach (Capability type in Enum.GetValues<Capability>())
        {
            if (type is not (Capability.Unknown or Capability.VolumeMountGroup))
            {
                response.Capabilities.Add(new NodeServiceCapability { Rpc = new() { Type = type } });
            }
        }

        return Task.FromResult(response);
    }

    /// <summary>
    /// Attaches a volume to this node. Unless it is a raw block volume, its file system is also mounted at the staging
    /// path, after being created if the volume is empty.
    /// </summary>
    public override async Task<NodeStageVolumeResponse> NodeStageVolume(
        NodeStageVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        string path = RequirePath(request.StagingTargetPath, "staging_target_path");
        VolumeAccessMode mode = VolumeAccessMode.From(request.VolumeCapability);
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");

        (VolumePool pool, VolumeInfo volume) = await cluster.GetAsync(id, token);
        VolumePublication publication = GetPublication(volume, mode);
        VolumeAttachment device = await devices.AttachAsync(id, pool, volume, publication, request, token);
        if (mode.IsRawBlock)
        {
            // An earlier use as a file system may have been interrupted during mkfs, and left the flag that permits
            // formatting again. It is cleared, or else a later mount could format over the pod's raw data.
            if (volume.IsFormatting && !device.IsReadOnly)
            {
                await pool.Provisioning.SetFormattingAsync(volume, isFormatting: false, token);
            }

            return new();
        }

        await StageFileSystemAsync(
            id,
            pool,
            volume,
            device,
            path,
            wantedType: mode.FileSystem,
            request.VolumeCapability.Mount.MountFlags,
            token
        );
        return new();
    }

    public override async Task<NodeUnstageVolumeResponse> NodeUnstageVolume(
        NodeUnstageVolumeRequest request,
        ServerCallContext context
    )
    {
        string path = RequirePath(request.StagingTargetPath, "staging_target_path");
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");

        await devices.UnstageAsync(id, path, GetToken(context));
        return new();
    }

    /// <summary>
    /// Makes a volume available at a pod's path, after staging it: attaching it to this node and mounting any file
    /// system at the staging path. The call can be repeated.
    /// </summary>
    public override async Task<NodePublishVolumeResponse> NodePublishVolume(
        NodePublishVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        string target = RequirePath(request.TargetPath, "target_path");
        VolumeAccessMode mode = VolumeAccessMode.From(request.VolumeCapability);
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");
        string stagingPath = request.StagingTargetPath;
        if (stagingPath.Length == 0)
        {
            throw Refused("staging_target_path is missing");
        }

        // The kubelet (Kubernetes' node agent) skips staging if it has staged the volume before, even if another node
        // has used it since. Staging again here replaces such an outdated device and its cached data.
        await NodeStageVolume(ToStageRequest(request), context);
        (VolumeAttachment device, Mount? stagedMount) = await FindStagedAsync(id, mode, stagingPath, token);

        bool isReadOnly = request.Readonly || mode.IsReadOnly || stagedMount?.IsReadOnly == true;
        if (mode.IsRawBlock && isReadOnly)
        {
            // A read-only mount does not prevent writes through a device node, so the device itself must be read-only.
            RequireReadOnlyDevice(device);
        }

        await BindToPodAsync(device, mode, stagingPath, target, isReadOnly, token);
        return new();
    }

    public override async Task<NodeUnpublishVolumeResponse> NodeUnpublishVolume(
        NodeUnpublishVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        Require(request.VolumeId, "volume_id");
        string target = RequirePath(request.TargetPath, "target_path");

        await Mount.RemoveAsync(target, token);
        await Tool.RunAsync(["rm", "--force", "--dir", target], token);
        return new();
    }

    /// <summary>Reports a published volume's usage and health. A raw block volume has only a total size.</summary>
    public override async Task<NodeGetVolumeStatsResponse> NodeGetVolumeStats(
        NodeGetVolumeStatsRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        (VolumeAttachment device, Mount mount) = await FindPublishedAsync(request.VolumeId, request.VolumePath, token);

        NodeGetVolumeStatsResponse stats = new();
        string problem = GetProblem(device, mount);
        try
        {
            VolumeUsage[] usage = await GetVolumeUsageAsync(device, mount, request.VolumePath, token);
            stats.Usage.AddRange(usage);
        }
        catch (IOException e)
        {
            // A failure to read the usage is reported as the volume's problem, unless another is already known.
            if (problem.Length == 0)
            {
                problem = e.Message;
            }
        }

        bool isAbnormal = problem.Length > 0;
        stats.VolumeCondition = new() { Abnormal = isAbnormal, Message = isAbnormal ? problem : "ok" };
        return stats;
    }

    /// <summary>
    /// Grows a volume's device, and its file system if it has one, after the controller has expanded the volume.
    /// </summary>
    public override async Task<NodeExpandVolumeResponse> NodeExpandVolume(
        NodeExpandVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        long requiredBytes = request.CapacityRange?.RequiredBytes ?? 0;
        (VolumeAttachment device, Mount mount) = await FindPublishedAsync(request.VolumeId, request.VolumePath, token);

        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");
        (_, VolumeInfo volume) = await cluster.GetAsync(id, token);
        if (volume.Size < requiredBytes)
        {
            throw Error(
                StatusCode.OutOfRange,
                $"volume {device.Volume} has only {volume.Size} bytes; the controller has not expanded it yet"
            );
        }

        VolumeAttachment grown = await devices.GrowAsync(id, device, volume.Size, token);
        if (mount.FileSystem is not null)
        {
            // The staging path is preferred, because the pod's mount may be read-only.
            string path = request.StagingTargetPath.Length > 0 ? request.StagingTargetPath : request.VolumePath;
            await FileSystems.GrowAsync(grown, mount, path, token);
        }

        return new() { CapacityBytes = grown.Size };
    }

    private static NodeStageVolumeRequest ToStageRequest(NodePublishVolumeRequest request) =>
        new()
        {
            VolumeId = request.VolumeId,
            StagingTargetPath = request.StagingTargetPath,
            VolumeCapability = request.VolumeCapability,
            Secrets = { request.Secrets },
        };

    /// <summary>Creates the empty file to which a device node is bound.</summary>
    private static void CreateFileIfMissing(string path)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        if (!Path.Exists(path))
        {
            File.Create(path).Dispose();
        }
    }

    /// <summary>
    /// Throws if the device is writable. The kernel allows writes through a device node even on a read-only mount.
    /// </summary>
    private static void RequireReadOnlyDevice(VolumeAttachment device)
    {
        if (!device.IsReadOnly)
        {
            throw Refused(
                "a writable raw block volume cannot be made read-only for one pod; use the access mode ReadOnlyMany"
            );
        }
    }

    /// <summary>
    /// Binds the raw device, or the file system at the staging path, to a pod's path, unless an earlier call has done
    /// so.
    /// </summary>
    private static async Task BindToPodAsync(
        VolumeAttachment device,
        VolumeAccessMode mode,
        string stagingPath,
        string target,
        bool isReadOnly,
        CancellationToken token
    )
    {
        bool isTargetMounted = await Mount.FindAsync(target, token) is not null;
        if (isTargetMounted)
        {
            await RequireAlreadyPublishedAsync(device, target, isReadOnly, token);
            return;
        }

        if (mode.IsForOnePod)
        {
            await RequireNoOtherPodAsync(device, mode, token);
        }

        if (mode.IsRawBlock)
        {
            CreateFileIfMissing(target);
            BindMount.Create(device.Device, target, isReadOnly);
        }
        else
        {
            Directory.CreateDirectory(target);
            BindMount.Create(stagingPath, target, isReadOnly);
        }
    }

    /// <summary>Describes what is wrong with a published volume, or returns an empty string.</summary>
    private static string GetProblem(VolumeAttachment device, Mount mount)
    {
        if (device.Problem.Length > 0)
        {
            return $"volume {device.Volume}: {device.Problem}";
        }

        if (mount.IsFileSystemReadOnly && !device.IsReadOnly)
        {
            return "the file system has become read-only; check the node's kernel log";
        }

        return "";
    }

    private static async Task<VolumeUsage[]> GetVolumeUsageAsync(
        VolumeAttachment device,
        Mount mount,
        string path,
        CancellationToken token
    )
    {
        bool isRawBlock = mount.FileSystem is null;
        if (isRawBlock)
        {
            return [new VolumeUsage { Unit = Unit.Bytes, Total = device.Size }];
        }

        return await GetFileSystemUsageAsync(path, token);
    }

    /// <summary>Returns the usage of the file system at a path, in bytes and in inodes.</summary>
    private static async Task<VolumeUsage[]> GetFileSystemUsageAsync(string path, CancellationToken token)
    {
        string output = await Tool.RunAsync(["stat", "--file-system", "--format=%S %b %f %a %c %d", path], token);
        long[] fields = [.. output.Split(' ').Select(static text => long.Parse(text, CultureInfo.InvariantCulture))];
        long blockSize = fields[0];
        long totalBlocks = fields[1];
        long freeBlocks = fields[2];
        long availableBlocks = fields[3];
        long totalInodes = fields[4];
        long freeInodes = fields[5];

        VolumeUsage bytes = new()
        {
            Unit = Unit.Bytes,
            Total = blockSize * totalBlocks,
            Used = blockSize * (totalBlocks - freeBlocks),
            Available = blockSize * availableBlocks,
        };
        VolumeUsage inodes = new()
        {
            Unit = Unit.Inodes,
            Total = totalInodes,
            Used = totalInodes - freeInodes,
            Available = freeInodes,
        };
        return [bytes, inodes];
    }

    /// <returns>Null unless this device is mounted at the path.</returns>
    private static async Task<Mount?> FindMountAsync(VolumeAttachment device, string path, CancellationToken token)
    {
        Mount? mount = await Mount.FindAsync(path, token);
        if (mount is null)
        {
            return null;
        }

        string deviceNumber = await Mount.GetDeviceNumberAsync(device.Device, token);
        return mount.Device == deviceNumber ? mount : null;
    }

    /// <summary>
    /// Returns the mount at the staging path. It must be of this device, and of the wanted type if there is one.
    /// </summary>
    private static async Task<Mount> GetStagedMountAsync(
        VolumeAttachment device,
        string path,
        string wantedType,
        CancellationToken token
    )
    {
        Mount? mount = await FindMountAsync(device, path, token);
        bool hasWantedType = wantedType == "" || wantedType == mount?.FileSystem;
        if (mount is null || !hasWantedType)
        {
            throw Error(StatusCode.AlreadyExists, $"another volume or type of file system is mounted at {path}");
        }

        return mount;
    }

    /// <summary>
    /// Grows a clone's file system to the size of its device. A clone may be larger than its source, and Kubernetes
    /// does not ask for an expansion then.
    /// </summary>
    private static async Task GrowIfCloneAsync(
        VolumeInfo volume,
        VolumeAttachment device,
        Mount mount,
        string path,
        CancellationToken token
    )
    {
        bool isClone = volume.Labels.ContainsKey(ControllerService.SourceLabel);
        if (isClone && !mount.IsReadOnly)
        {
            await FileSystems.GrowAsync(device, mount, path, token);
        }
    }

    /// <summary>Throws unless the mount at the target is the one that the publish call would have created.</summary>
    private static async Task RequireAlreadyPublishedAsync(
        VolumeAttachment device,
        string target,
        bool isReadOnly,
        CancellationToken token
    )
    {
        Mount? mount = await FindMountAsync(device, target, token);
        bool hasWantedMode = mount?.IsReadOnly == isReadOnly || device.IsReadOnly;
        if (mount is null || !hasWantedMode)
        {
            throw Error(
                StatusCode.AlreadyExists,
                $"another volume is mounted at {target}, or this one in another mode"
            );
        }
    }

    private static async Task RequireNoOtherPodAsync(
        VolumeAttachment device,
        VolumeAccessMode mode,
        CancellationToken token
    )
    {
        // A file system is mounted once at the staging path. Any other mount belongs to a pod.
        int stagingMounts = mode.IsRawBlock ? 0 : 1;
        int mounts = await Mount.CountAsync(device.Device, token);
        if (mounts > stagingMounts)
        {
            throw Refused($"volume {device.Volume} is already used by another pod on this node");
        }
    }

    /// <summary>Returns the volume's publication to this node, which must allow the access mode.</summary>
    private VolumePublication GetPublication(VolumeInfo volume, VolumeAccessMode mode)
    {
        VolumePublication? publication = volume.Publications.FirstOrDefault(p => p.Host == client);
        if (publication is null)
        {
            throw Refused($"volume {volume} is not published to {client}");
        }

        if (!mode.IsRawBlock && publication.HasSeveralWriters)
        {
            throw Refused($"volume {volume} is published for writing on several nodes, so it cannot be mounted");
        }

        return publication;
    }

    /// <summary>
    /// Mounts the file system at the staging path unless it is already mounted, and creates it first if the volume is
    /// empty. A writable clone's file system is grown to fit its device. If a new mount fails, the volume is detached.
    /// </summary>
    private async Task StageFileSystemAsync(
        CsiId id,
        VolumePool pool,
        VolumeInfo volume,
        VolumeAttachment device,
        string path,
        string wantedType,
        IEnumerable<string> mountFlags,
        CancellationToken token
    )
    {
        bool wasMounted = await Mount.FindAsync(path, token) is not null;
        try
        {
            if (!wasMounted)
            {
                string type = await fileSystems.EnsureFormattedAsync(pool, volume, device, wantedType, token);
                Directory.CreateDirectory(path);
                await FileSystems.MountAsync(device, type, path, mountFlags, token);
            }

            // This throws if the path has a mount of another device or of another type.
            Mount mount = await GetStagedMountAsync(device, path, wantedType, token);
            await GrowIfCloneAsync(volume, device, mount, path, token);
        }
        catch (Exception) when (!wasMounted && !token.IsCancellationRequested)
        {
            // The kubelet does not unstage a volume after a definite failure (as opposed to a timeout), so that is done
            // here. If the cleanup fails too, the original error is the more useful one.
            await devices.UnstageAsync(id, path, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            throw;
        }
    }

    /// <summary>Returns a staged volume's device and mount. The mount is null for a raw block device.</summary>
    private async Task<(VolumeAttachment Device, Mount? Mount)> FindStagedAsync(
        CsiId id,
        VolumeAccessMode mode,
        string stagingPath,
        CancellationToken token
    )
    {
        VolumeAttachment device = await devices.FindAsync(id, token) ?? throw CreateNotStagedError();
        if (mode.IsRawBlock)
        {
            return (device, null);
        }

        Mount mount = await FindMountAsync(device, stagingPath, token) ?? throw CreateNotStagedError();
        return (device, mount);

        RpcException CreateNotStagedError() => Refused($"volume {id} is not staged at '{stagingPath}'");
    }

    /// <summary>Returns a volume's device and its mount at a path, or throws NOT_FOUND.</summary>
    private async Task<(VolumeAttachment Device, Mount Mount)> FindPublishedAsync(
        string volumeId,
        string path,
        CancellationToken token
    )
    {
        Require(path, "volume_path");
        CsiId id = ClusterVolumes.Parse(volumeId, "volume_id");

        VolumeAttachment device = await devices.FindAsync(id, token) ?? throw CreateNotMountedError();
        Mount mount = await FindMountAsync(device, path, token) ?? throw CreateNotMountedError();
        return (device, mount);

        RpcException CreateNotMountedError() =>
            Error(StatusCode.NotFound, $"volume {volumeId} is not mounted at {path}");
    }
}
