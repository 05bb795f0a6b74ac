using Cairn.Csi.Wire;
using Cairn.Volumes;
using Grpc.Core;
using static Cairn.Csi.CallInterceptor;
using Capability = Cairn.Csi.Wire.ControllerServiceCapability.Types.RPC.Types.Type;

namespace Cairn.Csi.Controller;

/// <summary>
/// The CSI calls that manage volumes in the cluster. The service stores nothing: each call reads the monitors' catalog
/// to find out what is left to do, so a call that was interrupted can be repeated.
/// </summary>
internal sealed class ControllerService(ClusterVolumes cluster, CsiSnapshots snapshots, ControllerOptions options)
    : Wire.Controller.ControllerBase
{
    /// <summary>The ID of the volume or snapshot that the volume was cloned from.</summary>
    public const string SourceLabel = "csi/source";

    /// <summary>Present if the volume must not be used without a key.</summary>
    public const string EncryptedLabel = "csi/encrypted";

    /// <summary>
    /// A hash of the request that created the volume, by which a retry is distinguished from a conflict.
    /// </summary>
    private const string RequestLabel = Maps.Volumes.VolumeLabels.CsiRequest;

    /// <summary>The PersistentVolumeClaim for which the volume was created, as NAMESPACE/NAME.</summary>
    private const string ClaimLabel = "csi/claim";

    private const int MaxLabelLength = 255;

    /// <summary>Returns the size that pods see. The LUKS header of an encrypted volume comes on top of it.</summary>
    public static long GetCapacity(VolumeInfo volume) => volume.Size - GetEncryptionHeaderBytes(volume.Labels);

    public override Task<ControllerGetCapabilitiesResponse> ControllerGetCapabilities(
        ControllerGetCapabilitiesRequest request,
        ServerCallContext context
    )
    {
        ControllerGetCapabilitiesResponse response = new();
        foreach (Capability type in Enum.GetValues<Capability>())
        {
            if (type != Capability.Unknown)
            {
                response.Capabilities.Add(new ControllerServiceCapability { Rpc = new() { Type = type } });
            }
        }

        return Task.FromResult(response);
    }

    /// <summary>
    /// Creates a volume or a clone. If an earlier call with the same request has already created it, that volume is
    /// returned.
    /// </summary>
    public override async Task<CreateVolumeResponse> CreateVolume(
        CreateVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        string name = CsiId.ToName(Require(request.Name, "name"));
        long minBytes = GetMinBytes(request.VolumeCapabilities);
        VolumeSettings limits = VolumeParameters.GetLimits(request.Parameters, request.MutableParameters);
        string poolName = VolumeParameters.GetPool(request.Parameters, options.Pools);
        VolumePool pool = await cluster.OpenPoolAsync(poolName, token);
        Dictionary<string, string> labels = CreateLabels(request);

        // The volume is looked up before its source, because a retry must succeed even if the source has been deleted
        // in the meantime.
        VolumeInfo? volume = await FindVolumeAsync(pool, name, token);
        if (volume is null)
        {
            VolumeSettings settings = limits with { HasStrictLock = true, Labels = labels };
            int headerBytes = GetEncryptionHeaderBytes(labels);
            volume = await ProvisionAsync(request, pool, name, settings, minBytes, headerBytes, token);
        }

        // The label holds a hash of the parameters and the source, to distinguish a retry from a reuse of the name.
        RequireCreatedByRequest(volume, request, labels[RequestLabel]);

        // A clone with too many ancestors is flattened, which copies their data into it. If the call times out during
        // that, its retry resumes the work.
        volume = await pool.Clones.LimitDepthAsync(volume, token);
        return new() { Volume = ToWire(volume) };
    }

    public override async Task<DeleteVolumeResponse> DeleteVolume(
        DeleteVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        CsiId? volumeId = CsiId.Parse(Require(request.VolumeId, "volume_id"));

        await cluster.IfExistsAsync(
            volumeId,
            (pool, id) => pool.Provisioning.RemoveAsync(id.Reference, options.TrashRetention, token),
            token
        );
        return new();
    }

    /// <summary>Gives a node access to a volume, in the requested mode.</summary>
    public override async Task<ControllerPublishVolumeResponse> ControllerPublishVolume(
        ControllerPublishVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        VolumeAccessMode mode = VolumeAccessMode.From(request.VolumeCapability);
        string node = Require(request.NodeId, "node_id");
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");

        (VolumePool pool, VolumeInfo volume) = await cluster.GetAsync(id, token);
        VolumePublication publication = new(node, IsReadOnly: request.Readonly || mode.IsReadOnly, mode.IsShared)
        {
            ExcludesWriters = mode.IsShared && !mode.IsRawBlock,
        };
        bool isFirstPublication = volume.Publications.Count == 0;
        if (publication.HasSeveralWriters && volume.IsClone && isFirstPublication)
        {
            // A clone copies data from its parent on the first write, which several writers cannot coordinate.
            // Flattening copies all of it in advance. If this call times out, its retry resumes the flattening.
            await pool.Clones.FlattenAsync(volume, progress: null, token);
        }

        await pool.Provisioning.PublishAsync(volume, publication, token);
        return new();
    }

    public override async Task<ControllerUnpublishVolumeResponse> ControllerUnpublishVolume(
        ControllerUnpublishVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        CsiId? volumeId = CsiId.Parse(Require(request.VolumeId, "volume_id"));

        // A request without a node ID unpublishes the volume from all nodes.
        string? node = request.NodeId.Length > 0 ? request.NodeId : null;
        await cluster.IfExistsAsync(
            volumeId,
            (pool, id) => pool.Provisioning.UnpublishAsync(id.Reference, node, token),
            token
        );
        return new();
    }

    /// <summary>Confirms the requested capabilities, or reports the first one that is not supported.</summary>
    public override async Task<ValidateVolumeCapabilitiesResponse> ValidateVolumeCapabilities(
        ValidateVolumeCapabilitiesRequest request,
        ServerCallContext context
    )
    {
        if (request.VolumeCapabilities.Count == 0)
        {
            throw Invalid("volume_capabilities is required");
        }

        // The volume is fetched only to fail the call if it does not exist.
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");
        await cluster.GetAsync(id, GetToken(context));

        foreach (VolumeCapability capability in request.VolumeCapabilities)
        {
            string? problem = VolumeAccessMode.GetProblem(capability);
            if (problem is not null)
            {
                return new() { Message = problem };
            }
        }

        return new() { Confirmed = new() { VolumeCapabilities = { request.VolumeCapabilities } } };
    }

    /// <summary>Lists one page of the driver's volumes, each with its health and the nodes that may use it.</summary>
    public override async Task<ListVolumesResponse> ListVolumes(ListVolumesRequest request, ServerCallContext context)
    {
        List<VolumeInfo> all = await ListDriverVolumesAsync(GetToken(context));
        (VolumeInfo[] page, string nextToken) = GetPage(
            all,
            request.StartingToken,
            request.MaxEntries,
            isSnapshot: false,
            static volume => volume
        );

        ListVolumesResponse response = new() { NextToken = nextToken };
        foreach (VolumeInfo volume in page)
        {
            ListVolumesResponse.Types.Entry entry = new()
            {
                Volume = ToWire(volume),
                Status = new() { PublishedNodeIds = { GetNodeIds(volume) }, VolumeCondition = GetCondition(volume) },
            };
            response.Entries.Add(entry);
        }

        return response;
    }

    public override async Task<ControllerGetVolumeResponse> ControllerGetVolume(
        ControllerGetVolumeRequest request,
        ServerCallContext context
    )
    {
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");
        (_, VolumeInfo volume) = await cluster.GetAsync(id, GetToken(context));
        return new()
        {
            Volume = ToWire(volume),
            Status = new() { PublishedNodeIds = { GetNodeIds(volume) }, VolumeCondition = GetCondition(volume) },
        };
    }

    /// <summary>
    /// Returns the free space of a pool, limited by its quota. The result is 0 if the pool does not exist or a
    /// capability is not supported.
    /// </summary>
    public override async Task<GetCapacityResponse> GetCapacity(GetCapacityRequest request, ServerCallContext context)
    {
        CancellationToken token = GetToken(context);
        string poolName = VolumeParameters.GetPool(request.Parameters, options.Pools);

        ulong availableBytes = await cluster.GetAvailableBytesAsync(poolName, token);
        bool isSupported = request.VolumeCapabilities.All(static c => VolumeAccessMode.GetProblem(c) is null);
        if (!isSupported)
        {
            return new();
        }

        return new() { AvailableCapacity = (long)availableBytes };
    }

    /// <summary>Grows a volume to the required size. A volume that is already large enough is not changed.</summary>
    public override async Task<ControllerExpandVolumeResponse> ControllerExpandVolume(
        ControllerExpandVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        Require(request.VolumeId, "volume_id");
        CapacityRange range = request.CapacityRange ?? throw Invalid("capacity_range is required");
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");

        (VolumePool pool, VolumeInfo volume) = await cluster.GetAsync(id, token);
        bool hasRequiredSize = range.RequiredBytes != 0;
        if (hasRequiredSize)
        {
            long usableBytes = VolumeParameters.GetSize(range, minBytes: GetCapacity(volume));
            long sizeWithHeader = usableBytes + GetEncryptionHeaderBytes(volume.Labels);
            if (sizeWithHeader > volume.Size)
            {
                volume = await pool.ResizeAsync(volume, sizeWithHeader, cancellationToken: token);
            }
        }

        // Expansion on the node is required even for a raw block device, so that the claim shows the new size only once
        // the pod can use it.
        return new() { CapacityBytes = GetCapacity(volume), NodeExpansionRequired = true };
    }

    public override async Task<ControllerModifyVolumeResponse> ControllerModifyVolume(
        ControllerModifyVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");
        VolumeSettings limits = VolumeParameters.GetLimits(new Dictionary<string, string>(), request.MutableParameters);

        VolumePool pool = await cluster.OpenPoolAsync(id, token);
        await pool.UpdateAsync(id.Reference, limits, token);
        return new();
    }

    public override async Task<CreateSnapshotResponse> CreateSnapshot(
        CreateSnapshotRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        string name = CsiId.ToName(Require(request.Name, "name"));

        VolumeSnapshot[] created = await snapshots.CreateAsync(
            name,
            [request.SourceVolumeId],
            request.Parameters,
            token
        );
        return new() { Snapshot = snapshots.ToWire(created[0]) };
    }

    /// <summary>
    /// Deletes a snapshot that is not part of a group. It is not an error if the snapshot does not exist.
    /// </summary>
    public override async Task<DeleteSnapshotResponse> DeleteSnapshot(
        DeleteSnapshotRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        CsiId? id = CsiId.Parse(Require(request.SnapshotId, "snapshot_id"), isSnapshot: true);

        // A malformed ID is null, for which the list is empty. A valid ID matches at most one snapshot.
        VolumeSnapshot[] found = await snapshots.ListAsync(id, token);
        if (id is null || found.Length != 1)
        {
            return new();
        }

        VolumeSnapshot snapshot = found[0];
        string groupId = snapshots.GetGroupId(snapshot);
        if (groupId.Length > 0)
        {
            throw Invalid($"snapshot {snapshot} is part of the group snapshot {groupId}; delete that instead");
        }

        await snapshots.RemoveAsync(id, token);
        return new();
    }

    /// <summary>Lists one page of the snapshots that match the request's filters.</summary>
    public override async Task<ListSnapshotsResponse> ListSnapshots(
        ListSnapshotsRequest request,
        ServerCallContext context
    )
    {
        IEnumerable<VolumeSnapshot> all = await FindSnapshotsAsync(request, GetToken(context));

        // A paging token is the ID of the last snapshot returned. GetPage derives each ID from snapshot.Volume, and
        // isSnapshot makes it validate the starting token as a snapshot ID.
        (VolumeSnapshot[] page, string nextToken) = GetPage(
            all,
            request.StartingToken,
            request.MaxEntries,
            isSnapshot: true,
            static snapshot => snapshot.Volume
        );

        ListSnapshotsResponse response = new() { NextToken = nextToken };
        foreach (VolumeSnapshot snapshot in page)
        {
            response.Entries.Add(new ListSnapshotsResponse.Types.Entry { Snapshot = snapshots.ToWire(snapshot) });
        }

        return response;
    }

    /// <summary>
    /// Returns the size of the LUKS header if the labels mark the volume as encrypted, and otherwise 0.
    /// </summary>
    private static int GetEncryptionHeaderBytes(IReadOnlyDictionary<string, string> labels)
    {
        bool isEncrypted = !string.IsNullOrEmpty(labels.GetValueOrDefault(EncryptedLabel));
        return isEncrypted ? VolumeEncryption.HeaderBytes : 0;
    }

    /// <summary>Validates the capabilities, and returns the smallest size that suits all of them.</summary>
    private static long GetMinBytes(IEnumerable<VolumeCapability> capabilities)
    {
        // An empty list becomes one null capability, which is rejected as missing.
        return capabilities.DefaultIfEmpty().Max(static capability => VolumeAccessMode.From(capability).MinBytes);
    }

    /// <summary>Returns the ID of the snapshot or volume to clone, or an empty string if there is none.</summary>
    private static string GetSourceId(VolumeContentSource? source) =>
        source?.Snapshot?.SnapshotId ?? source?.Volume?.VolumeId ?? "";

    private static Dictionary<string, string> CreateLabels(CreateVolumeRequest request)
    {
        string sourceId = GetSourceId(request.VolumeContentSource);
        return new()
        {
            [RequestLabel] = HashRequest(request, sourceId),
            [SourceLabel] = sourceId,
            [EncryptedLabel] = VolumeParameters.IsEncrypted(request.Parameters) ? "true" : "",
            [ClaimLabel] = GetClaimName(request),
        };
    }

    /// <summary>Returns the value for <see cref="RequestLabel"/>, which covers the parameters and the source.</summary>
    private static string HashRequest(CreateVolumeRequest request, string sourceId)
    {
        KeyValuePair<string, string>[] parameters =
        [
            .. VolumeParameters.GetOwn(request.Parameters),
            .. VolumeParameters.GetOwn(request.MutableParameters),
        ];
        string[] parts = [.. parameters.Select(static p => $"{p.Key}={p.Value}"), sourceId];
        return CsiId.Hash(string.Join('\0', parts));
    }

    /// <summary>Throws if the volume is the result of a different request with the same name.</summary>
    private static void RequireCreatedByRequest(VolumeInfo volume, CreateVolumeRequest request, string requestHash)
    {
        bool isSameRequest = volume.Labels.GetValueOrDefault(RequestLabel) == requestHash;
        if (!isSameRequest || !VolumeParameters.Contains(request.CapacityRange, GetCapacity(volume)))
        {
            throw Error(
                StatusCode.AlreadyExists,
                $"volume {volume} already exists with another size, source or parameters"
            );
        }
    }

    private static string GetClaimName(CreateVolumeRequest request)
    {
        string claimNamespace = request.Parameters.GetValueOrDefault(
            VolumeParameters.SidecarPrefix + "pvc/namespace",
            ""
        );
        string claimName = request.Parameters.GetValueOrDefault(VolumeParameters.SidecarPrefix + "pvc/name", "");
        string claim = $"{claimNamespace}/{claimName}".Trim('/');
        return claim[..Math.Min(claim.Length, MaxLabelLength)];
    }

    private static IEnumerable<string> GetNodeIds(VolumeInfo volume) => volume.Publications.Select(static p => p.Host);

    private static VolumeCondition GetCondition(VolumeInfo volume)
    {
        if (volume.Damage.Length > 0)
        {
            return new() { Abnormal = true, Message = $"the volume is damaged: {volume.Damage}" };
        }

        if (volume.WaitReason.Length > 0)
        {
            return new() { Abnormal = true, Message = $"I/O is blocked: {volume.WaitReason}" };
        }

        return new() { Message = "ok" };
    }

    /// <summary>Returns what the volume was cloned from, or null if it was created empty.</summary>
    private static VolumeContentSource? GetContentSource(VolumeInfo volume)
    {
        string? sourceId = volume.Labels.GetValueOrDefault(SourceLabel);
        if (sourceId is null)
        {
            return null;
        }

        bool isVolumeId = CsiId.Parse(sourceId) is not null;
        if (isVolumeId)
        {
            return new() { Volume = new() { VolumeId = sourceId } };
        }

        return new() { Snapshot = new() { SnapshotId = sourceId } };
    }

    private static async Task<VolumeInfo> CreateOrGetVolumeAsync(
        VolumePool pool,
        string name,
        long size,
        VolumeSettings settings,
        VolumeSource? source,
        CancellationToken token
    )
    {
        try
        {
            return await pool.Provisioning.CreateAsync(name, size, settings, source, token);
        }
        catch (VolumeExistsException)
        {
            // An earlier attempt that timed out has completed after all.
            return await pool.GetAsync(name, token);
        }
    }

    /// <returns>Null if the pool has no volume with this name.</returns>
    private static async Task<VolumeInfo?> FindVolumeAsync(VolumePool pool, string name, CancellationToken token)
    {
        try
        {
            return await pool.GetAsync(name, token);
        }
        catch (VolumeNotFoundException)
        {
            return null;
        }
    }

    /// <summary>Creates the requested volume, either empty or as a clone of the source in the request.</summary>
    /// <param name="minBytes">The smallest capacity that the requested file system allows.</param>
    /// <param name="headerBytes">The size of the encryption header, which is added to the capacity.</param>
    private async Task<VolumeInfo> ProvisionAsync(
        CreateVolumeRequest request,
        VolumePool pool,
        string name,
        VolumeSettings settings,
        long minBytes,
        int headerBytes,
        CancellationToken token
    )
    {
        (VolumeSource? source, long sourceBytes) = await FindSourceAsync(
            request.VolumeContentSource,
            headerBytes,
            token
        );
        long capacity = VolumeParameters.GetSize(request.CapacityRange, Math.Max(minBytes, sourceBytes));
        return await CreateOrGetVolumeAsync(pool, name, capacity + headerBytes, settings, source, token);
    }

    /// <summary>
    /// Finds the volume or snapshot to clone, and checks that it is encrypted if and only if the clone is.
    /// </summary>
    /// <returns>The source and its capacity, or null and 0 if the request has no source.</returns>
    private async Task<(VolumeSource? Source, long Bytes)> FindSourceAsync(
        VolumeContentSource? source,
        int cloneHeaderBytes,
        CancellationToken token
    )
    {
        if (source is null)
        {
            return (null, 0);
        }

        bool isSnapshot = source.Snapshot is not null;
        CsiId id = ClusterVolumes.Parse(GetSourceId(source), "the ID of the source", isSnapshot);
        string? snapshotId = isSnapshot ? $"{id.Snapshot}" : null;

        VolumePool pool = await cluster.OpenPoolAsync(id, token);
        VolumeInfo sourceInfo = await GetVolumeOrSnapshotAsync(pool, id, snapshotId, token);

        // Only an encrypted volume has a header, so cloneHeaderBytes is 0 exactly if the clone is not encrypted.
        RequireSameEncryption(sourceInfo, cloneHeaderBytes);
        return (new VolumeSource(pool, id.Reference, snapshotId), GetCapacity(sourceInfo));
    }

    /// <summary>Describes a volume as it was at a snapshot, or as it is now if the snapshot ID is null.</summary>
    private static async Task<VolumeInfo> GetVolumeOrSnapshotAsync(
        VolumePool pool,
        CsiId id,
        string? snapshotId,
        CancellationToken token
    )
    {
        if (snapshotId is null)
        {
            return await pool.GetAsync(id.Reference, token);
        }

        VolumeSnapshot snapshot = await pool.Snapshots.GetAsync(id.Reference, snapshotId, token);
        return snapshot.Volume;
    }

    /// <summary>Throws if only one of a source and its clone is encrypted.</summary>
    private static void RequireSameEncryption(VolumeInfo source, int cloneHeaderBytes)
    {
        // Only an encrypted volume has a header.
        if (GetEncryptionHeaderBytes(source.Labels) != cloneHeaderBytes)
        {
            string sourceState = cloneHeaderBytes > 0 ? "not encrypted" : "encrypted";
            throw Invalid($"{source} is {sourceState}, and the storage class of a clone must match its source");
        }
    }

    /// <summary>Lists the volumes in the driver's pools that the driver has created or that are published.</summary>
    private async Task<List<VolumeInfo>> ListDriverVolumesAsync(CancellationToken token)
    {
        List<VolumeInfo> volumes = [];
        foreach (string poolName in options.Pools)
        {
            VolumePool pool = await cluster.OpenPoolAsync(poolName, token);
            await foreach (VolumeInfo volume in pool.ListAsync(token))
            {
                if (volume.Labels.ContainsKey(RequestLabel) || volume.Publications.Count > 0)
                {
                    volumes.Add(volume);
                }
            }
        }

        return volumes;
    }

    /// <summary>
    /// Finds the snapshots that match the request's snapshot ID and source volume, both of which are optional.
    /// </summary>
    private async Task<IEnumerable<VolumeSnapshot>> FindSnapshotsAsync(
        ListSnapshotsRequest request,
        CancellationToken token
    )
    {
        bool hasSourceFilter = request.SourceVolumeId.Length > 0;
        CsiId? sourceId = CsiId.Parse(request.SourceVolumeId);

        // A malformed ID is parsed as null. ListAsync accepts the ID of a snapshot or a volume, and finds nothing for
        // null.
        VolumeSnapshot[] found;
        if (request.SnapshotId.Length > 0)
        {
            CsiId? snapshotId = CsiId.Parse(request.SnapshotId, isSnapshot: true);
            found = await snapshots.ListAsync(snapshotId, token);
        }
        else if (hasSourceFilter)
        {
            found = await snapshots.ListAsync(sourceId, token);
        }
        else
        {
            // An empty name matches all named snapshots.
            found = await snapshots.FindAsync(name: "", token);
        }

        // If both filters are given, the lookup has used only the snapshot ID, so the source is checked here.
        return hasSourceFilter ? found.Where(snapshot => snapshot.Volume.Id == sourceId?.Volume) : found;
    }

    /// <summary>
    /// Returns the next page of a listing, in the order of the IDs. The token is the ID of the last entry of the
    /// previous page, so changes between two calls make no other entry appear twice or vanish.
    /// </summary>
    /// <returns>The page, and the token for the next page, which is empty after the last one.</returns>
    private (T[] Page, string NextToken) GetPage<T>(
        IEnumerable<T> all,
        string startingToken,
        int maxEntries,
        bool isSnapshot,
        Func<T, VolumeInfo> getInfo
    )
    {
        ValidateStartingToken(startingToken, isSnapshot);

        Func<T, string> getId = item => cluster.GetId(getInfo(item)).ToString();
        IEnumerable<T> afterToken = all.Where(item => string.CompareOrdinal(getId(item), startingToken) > 0);
        T[] remaining = [.. afterToken.OrderBy(getId, StringComparer.Ordinal)];
        if (maxEntries < 0)
        {
            throw Invalid("max_entries must not be negative");
        }

        bool isUnlimited = maxEntries == 0;
        bool isLastPage = isUnlimited || maxEntries >= remaining.Length;
        if (isLastPage)
        {
            return (remaining, NextToken: "");
        }

        T[] page = remaining[..maxEntries];
        return (page, NextToken: getId(page[^1]));
    }

    /// <summary>Throws unless the token is empty, or is an ID of the kind that is being listed.</summary>
    private static void ValidateStartingToken(string startingToken, bool isSnapshot)
    {
        if (startingToken.Length > 0 && CsiId.Parse(startingToken, isSnapshot) is null)
        {
            throw Error(StatusCode.Aborted, $"invalid starting_token '{startingToken}'");
        }
    }

    private Wire.Volume ToWire(VolumeInfo volume) =>
        new()
        {
            VolumeId = cluster.GetId(volume).ToString(),
            CapacityBytes = GetCapacity(volume),
            ContentSource = GetContentSource(volume),
        };
}
