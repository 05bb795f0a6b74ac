using Cairn.Admin.Status;
using Cairn.Csi.Wire;
using Cairn.Volumes;
using Grpc.Core;
using static Cairn.Csi.CallInterceptor;
using Capability = Cairn.Csi.Wire.ControllerServiceCapability.Types.RPC.Types.Type;

namespace Cairn.Csi.Controller;

/// <summary>The CSI calls that manage volumes in the cluster.</summary>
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
    private const string RequestLabel = "csi/request";

    private const string ClaimLabel = "csi/claim";

    /// <summary>Returns the size that pods see. The LUKS header of an encrypted volume comes on top of it.</summary>
    public static long GetCapacity(VolumeInfo volume) => volume.Size - GetOverhead(volume.Labels);

    public override Task<ControllerGetCapabilitiesResponse> ControllerGetCapabilities(
        ControllerGetCapabilitiesRequest request,
        ServerCallContext context
    ) =>
        Task.FromResult(
            new ControllerGetCapabilitiesResponse
            {
                Capabilities =
                {
                    from type in Enum.GetValues<Capability>()
                    where type != Capability.Unknown
                    select new ControllerServiceCapability { Rpc = new() { Type = type } },
                },
            }
        );

    public override async Task<CreateVolumeResponse> CreateVolume(
        CreateVolumeRequest request,
        ServerCallContext context
    )
    {
        (string name, CancellationToken token) = (CsiId.ToName(Require(request.Name, "name")), GetToken(context));
        long minBytes = request.VolumeCapabilities.DefaultIfEmpty().Max(static c => VolumeAccessMode.From(c).MinBytes);
        VolumeSettings settings = VolumeParameters.GetLimits(request.Parameters, request.MutableParameters) with
        {
            HasStrictLock = true,
        };
        VolumePool pool = await cluster.Admin.Volumes.OpenPoolAsync(
            VolumeParameters.GetPool(request.Parameters, options.Pools),
            token
        );
        Dictionary<string, string> labels = CreateLabels(request);
        VolumeInfo volume;
        try
        {
            // A retry must succeed even if the source has been deleted in the meantime.
            volume = await pool.GetAsync(name, token);
        }
        catch (VolumeNotFoundException)
        {
            (VolumeSource? source, long sourceBytes) = await FindSourceAsync(
                request.VolumeContentSource,
                GetOverhead(labels),
                token
            );
            long size =
                VolumeParameters.GetSize(request.CapacityRange, Math.Max(minBytes, sourceBytes)) + GetOverhead(labels);
            try
            {
                volume = await pool.Provisioning.CreateAsync(
                    name,
                    size,
                    settings with
                    {
                        Labels = labels,
                    },
                    source,
                    token
                );
            }
            catch (VolumeExistsException)
            {
                volume = await pool.GetAsync(name, token); // An attempt that timed out has completed after all.
            }
        }

        return
            volume.Labels.GetValueOrDefault(RequestLabel) == labels[RequestLabel]
            && VolumeParameters.Contains(request.CapacityRange, GetCapacity(volume))
            ? new() { Volume = ToWire(volume) }
            : throw Error(
                StatusCode.AlreadyExists,
                $"volume {volume} already exists with another size, source or parameters"
            );
    }

    public override async Task<DeleteVolumeResponse> DeleteVolume(
        DeleteVolumeRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        await cluster.IfExistsAsync(
            CsiId.Parse(Require(request.VolumeId, "volume_id")),
            (pool, id) => pool.Provisioning.RemoveAsync(id.Reference, options.TrashRetention, token),
            token
        );
        return new();
    }

    public override async Task<ControllerPublishVolumeResponse> ControllerPublishVolume(
        ControllerPublishVolumeRequest request,
        ServerCallContext context
    )
    {
        (VolumeAccessMode mode, CancellationToken token) = (
            VolumeAccessMode.From(request.VolumeCapability),
            GetToken(context)
        );
        VolumePublication publication = new(
            Require(request.NodeId, "node_id"),
            request.Readonly || mode.IsReadOnly,
            mode.IsShared
        );
        (VolumePool pool, VolumeInfo volume) = await cluster.GetAsync(
            ClusterVolumes.Parse(request.VolumeId, "volume_id"),
            token
        );
        if (publication.HasSeveralWriters && volume is { IsClone: true, Publications: [] })
        {
            // Several writers cannot coordinate their copy-ups. A retry resumes.
            await pool.Clones.FlattenAsync(volume, null, token);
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
        await cluster.IfExistsAsync(
            CsiId.Parse(Require(request.VolumeId, "volume_id")),
            (pool, id) =>
                pool.Provisioning.UnpublishAsync(
                    id.Reference,
                    request.NodeId.Length > 0 ? request.NodeId : null,
                    token
                ),
            token
        );
        return new();
    }

    public override async Task<ValidateVolumeCapabilitiesResponse> ValidateVolumeCapabilities(
        ValidateVolumeCapabilitiesRequest request,
        ServerCallContext context
    )
    {
        CsiId id =
            request.VolumeCapabilities.Count > 0
                ? ClusterVolumes.Parse(request.VolumeId, "volume_id")
                : throw Invalid("volume_capabilities is required");
        await cluster.GetAsync(id, GetToken(context));
        return
            request.VolumeCapabilities.Select(VolumeAccessMode.GetProblem).OfType<string>().FirstOrDefault()
                is { } problem
            ? new() { Message = problem }
            : new() { Confirmed = new() { VolumeCapabilities = { request.VolumeCapabilities } } };
    }

    public override async Task<ListVolumesResponse> ListVolumes(ListVolumesRequest request, ServerCallContext context)
    {
        List<VolumeInfo> all = [];
        foreach (string name in options.Pools)
        {
            VolumePool pool = await cluster.Admin.Volumes.OpenPoolAsync(name, GetToken(context));
            all.AddRange(
                await pool.ListAsync(GetToken(context))
                    .Where(static v => v.Labels.ContainsKey(RequestLabel) || v.Publications.Count > 0)
                    .ToListAsync(GetToken(context))
            );
        }

        (VolumeInfo[] page, string next) = GetPage(
            all,
            request.StartingToken,
            request.MaxEntries,
            isSnapshot: false,
            static v => v
        );
        return new()
        {
            NextToken = next,
            Entries =
            {
                page.Select(v => new ListVolumesResponse.Types.Entry
                {
                    Volume = ToWire(v),
                    Status = new()
                    {
                        PublishedNodeIds = { v.Publications.Select(static p => p.Host) },
                        VolumeCondition = GetCondition(v),
                    },
                }),
            },
        };
    }

    public override async Task<ControllerGetVolumeResponse> ControllerGetVolume(
        ControllerGetVolumeRequest request,
        ServerCallContext context
    )
    {
        (_, VolumeInfo v) = await cluster.GetAsync(
            ClusterVolumes.Parse(request.VolumeId, "volume_id"),
            GetToken(context)
        );
        return new()
        {
            Volume = ToWire(v),
            Status = new()
            {
                PublishedNodeIds = { v.Publications.Select(static p => p.Host) },
                VolumeCondition = GetCondition(v),
            },
        };
    }

    public override async Task<GetCapacityResponse> GetCapacity(GetCapacityRequest request, ServerCallContext context)
    {
        string pool = VolumeParameters.GetPool(request.Parameters, options.Pools);
        SpaceUsage usage = await cluster.Admin.Cluster.GetSpaceUsageAsync(GetToken(context));
        bool isSupported = request.VolumeCapabilities.All(static c => VolumeAccessMode.GetProblem(c) is null);
        if (usage.Pools.FirstOrDefault(p => isSupported && p.Name == pool) is not { } used)
        {
            return new();
        }

        ulong quota = (await cluster.Admin.Pools.ListAsync(GetToken(context)))
            .FirstOrDefault(p => p.Id == used.Id)
            ?.QuotaMaxBytes
            ?? 0;
        ulong left = quota == 0 ? ulong.MaxValue : quota - Math.Min(quota, used.Bytes);
        return new() { AvailableCapacity = (long)Math.Min(used.AvailableBytes, left) };
    }

    public override async Task<ControllerExpandVolumeResponse> ControllerExpandVolume(
        ControllerExpandVolumeRequest request,
        ServerCallContext context
    )
    {
        Require(request.VolumeId, "volume_id");
        CapacityRange range = request.CapacityRange ?? throw Invalid("capacity_range is required");
        (VolumePool pool, VolumeInfo volume) = await cluster.GetAsync(
            ClusterVolumes.Parse(request.VolumeId, "volume_id"),
            GetToken(context)
        );
        long size =
            range.RequiredBytes == 0
                ? volume.Size
                : VolumeParameters.GetSize(range, GetCapacity(volume)) + GetOverhead(volume.Labels);
        volume =
            size > volume.Size ? await pool.ResizeAsync(volume, size, cancellationToken: GetToken(context)) : volume;

        // For a raw block device too, so that the claim shows the new size only once the pod can use it.
        return new() { CapacityBytes = GetCapacity(volume), NodeExpansionRequired = true };
    }

    public override async Task<ControllerModifyVolumeResponse> ControllerModifyVolume(
        ControllerModifyVolumeRequest request,
        ServerCallContext context
    )
    {
        CsiId id = ClusterVolumes.Parse(request.VolumeId, "volume_id");
        VolumeSettings limits = VolumeParameters.GetLimits(new Dictionary<string, string>(), request.MutableParameters);
        await (await cluster.OpenPoolAsync(id, GetToken(context))).UpdateAsync(id.Reference, limits, GetToken(context));
        return new();
    }

    public override async Task<CreateSnapshotResponse> CreateSnapshot(
        CreateSnapshotRequest request,
        ServerCallContext context
    )
    {
        string name = CsiId.ToName(Require(request.Name, "name"));
        VolumeSnapshot[] created = await snapshots.CreateAsync(
            name,
            [request.SourceVolumeId],
            request.Parameters,
            GetToken(context)
        );
        return new() { Snapshot = snapshots.ToWire(created[0]) };
    }

    public override async Task<DeleteSnapshotResponse> DeleteSnapshot(
        DeleteSnapshotRequest request,
        ServerCallContext context
    )
    {
        CsiId? id = CsiId.Parse(Require(request.SnapshotId, "snapshot_id"), isSnapshot: true);
        if (await snapshots.ListAsync(id, GetToken(context)) is [var snapshot])
        {
            await (
                snapshots.GetGroupId(snapshot) is { Length: > 0 } group
                    ? throw Invalid($"snapshot {snapshot} is part of the group snapshot {group}; delete that instead")
                    : snapshots.RemoveAsync(id!, GetToken(context))
            );
        }

        return new();
    }

    public override async Task<ListSnapshotsResponse> ListSnapshots(
        ListSnapshotsRequest request,
        ServerCallContext context
    )
    {
        CsiId? source = CsiId.Parse(request.SourceVolumeId);
        IEnumerable<VolumeSnapshot> all = request switch
        {
            { SnapshotId.Length: > 0 } => await snapshots.ListAsync(
                CsiId.Parse(request.SnapshotId, isSnapshot: true),
                GetToken(context)
            ),
            { SourceVolumeId.Length: > 0 } => await snapshots.ListAsync(source, GetToken(context)),
            _ => await snapshots.FindAsync("", GetToken(context)),
        };
        (VolumeSnapshot[] page, string next) = GetPage(
            all.Where(s => request.SourceVolumeId.Length == 0 || s.Volume.Id == source?.Volume),
            request.StartingToken,
            request.MaxEntries,
            isSnapshot: true,
            static s => s.Volume
        );
        return new()
        {
            NextToken = next,
            Entries = { page.Select(s => new ListSnapshotsResponse.Types.Entry { Snapshot = snapshots.ToWire(s) }) },
        };
    }

    private static int GetOverhead(IReadOnlyDictionary<string, string> labels) =>
        labels.GetValueOrDefault(EncryptedLabel) is { Length: > 0 } ? VolumeEncryption.HeaderBytes : 0;

    private static Dictionary<string, string> CreateLabels(CreateVolumeRequest request)
    {
        const int MaxLabelLength = 255;
        string source = request.VolumeContentSource?.Snapshot?.SnapshotId
            ?? request.VolumeContentSource?.Volume?.VolumeId
            ?? "";
        string Get(string key) => request.Parameters.GetValueOrDefault(VolumeParameters.SidecarPrefix + key, "");
        string claim = $"{Get("pvc/namespace")}/{Get("pvc/name")}".Trim('/');
        IEnumerable<KeyValuePair<string, string>> parameters = VolumeParameters
            .GetOwn(request.Parameters)
            .Concat(VolumeParameters.GetOwn(request.MutableParameters));
        return new()
        {
            [RequestLabel] = CsiId.Hash(
                string.Join('\0', parameters.Select(static p => $"{p.Key}={p.Value}").Append(source))
            ),
            [SourceLabel] = source,
            [EncryptedLabel] = VolumeParameters.IsEncrypted(request.Parameters) ? "true" : "",
            [ClaimLabel] = claim[..Math.Min(claim.Length, MaxLabelLength)],
        };
    }

    private static VolumeCondition GetCondition(VolumeInfo volume) =>
        volume.Damage.Length > 0 ? new() { Abnormal = true, Message = $"the volume is damaged: {volume.Damage}" }
        : volume.WaitReason.Length > 0 ? new() { Abnormal = true, Message = $"I/O is blocked: {volume.WaitReason}" }
        : new() { Message = "ok" };

    private async Task<(VolumeSource? Source, long Bytes)> FindSourceAsync(
        VolumeContentSource? source,
        int overhead,
        CancellationToken token
    )
    {
        if (source is null)
        {
            return (null, 0);
        }

        bool isSnapshot = source.Snapshot is not null;
        CsiId id = ClusterVolumes.Parse(
            source.Snapshot?.SnapshotId ?? source.Volume?.VolumeId ?? "",
            "the ID of the source",
            isSnapshot
        );
        VolumePool pool = await cluster.OpenPoolAsync(id, token);
        VolumeInfo found = isSnapshot
            ? (await pool.Snapshots.GetAsync(id.Reference, $"{id.Snapshot}", token)).Volume
            : await pool.GetAsync(id.Reference, token);
        return GetOverhead(found.Labels) == overhead
            ? (new VolumeSource(pool, id.Reference, isSnapshot ? $"{id.Snapshot}" : null), GetCapacity(found))
            : throw Invalid(
                $"{found} is {(overhead > 0 ? "not " : "")}encrypted, and the storage class of a clone must match its source"
            );
    }

    /// <summary>
    /// The token is the ID of the last entry, so changes between two calls make no other entry appear twice or vanish.
    /// </summary>
    private (T[] Page, string NextToken) GetPage<T>(
        IEnumerable<T> all,
        string token,
        int max,
        bool isSnapshot,
        Func<T, VolumeInfo> getInfo
    )
    {
        if (token.Length > 0 && CsiId.Parse(token, isSnapshot) is null)
        {
            throw Error(StatusCode.Aborted, $"invalid starting_token '{token}'");
        }

        string GetId(T item) => $"{cluster.GetId(getInfo(item))}";
        T[] rest =
        [
            .. all.Where(item => string.CompareOrdinal(GetId(item), token) > 0).OrderBy(GetId, StringComparer.Ordinal),
        ];
        return max < 0 ? throw Invalid("max_entries must not be negative")
            : max == 0 || max >= rest.Length ? (rest, "")
            : (rest[..max], GetId(rest[max - 1]));
    }

    private Wire.Volume ToWire(VolumeInfo volume) =>
        new()
        {
            VolumeId = $"{cluster.GetId(volume)}",
            CapacityBytes = GetCapacity(volume),
            ContentSource =
                volume.Labels.GetValueOrDefault(SourceLabel) is not { } source ? null
                : CsiId.Parse(source) is null ? new() { Snapshot = new() { SnapshotId = source } }
                : new() { Volume = new() { VolumeId = source } },
        };
}
