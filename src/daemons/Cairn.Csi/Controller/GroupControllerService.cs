using Cairn.Csi.Wire;
using Cairn.Volumes;
using Grpc.Core;
using static Cairn.Csi.CallInterceptor;
using Capability = Cairn.Csi.Wire.GroupControllerServiceCapability.Types.RPC.Types.Type;

namespace Cairn.Csi.Controller;

/// <summary>The CSI calls for crash-consistent snapshots of several volumes.</summary>
internal sealed class GroupControllerService(ClusterVolumes cluster, CsiSnapshots snapshots)
    : GroupController.GroupControllerBase
{
    private const Capability Supported = Capability.CreateDeleteGetVolumeGroupSnapshot;

    public override Task<GroupControllerGetCapabilitiesResponse> GroupControllerGetCapabilities(
        GroupControllerGetCapabilitiesRequest request,
        ServerCallContext context
    ) =>
        Task.FromResult(
            new GroupControllerGetCapabilitiesResponse
            {
                Capabilities = { new GroupControllerServiceCapability { Rpc = new() { Type = Supported } } },
            }
        );

    public override async Task<CreateVolumeGroupSnapshotResponse> CreateVolumeGroupSnapshot(
        CreateVolumeGroupSnapshotRequest request,
        ServerCallContext context
    )
    {
        string name = CsiSnapshots.GroupPrefix + CsiId.ToName(Require(request.Name, "name"));
        return new()
        {
            GroupSnapshot = ToWire(
                await snapshots.CreateAsync(name, request.SourceVolumeIds, request.Parameters, GetToken(context))
            ),
        };
    }

    public override async Task<GetVolumeGroupSnapshotResponse> GetVolumeGroupSnapshot(
        GetVolumeGroupSnapshotRequest request,
        ServerCallContext context
    )
    {
        VolumeSnapshot[] members = await FindAsync(request.GroupSnapshotId, request.SnapshotIds, GetToken(context));
        return members.Length > 0 && members.Length >= request.SnapshotIds.Count
            ? new() { GroupSnapshot = ToWire(members) }
            : throw Error(
                StatusCode.NotFound,
                $"group snapshot '{request.GroupSnapshotId}' does not exist or is incomplete"
            );
    }

    public override async Task<DeleteVolumeGroupSnapshotResponse> DeleteVolumeGroupSnapshot(
        DeleteVolumeGroupSnapshotRequest request,
        ServerCallContext context
    )
    {
        foreach (
            VolumeSnapshot member in await FindAsync(request.GroupSnapshotId, request.SnapshotIds, GetToken(context))
        )
        {
            await snapshots.RemoveAsync(cluster.GetId(member.Volume), GetToken(context));
        }

        return new();
    }

    /// <param name="expected">
    /// The members that the caller knows. An interrupted deletion may have removed some of them.
    /// </param>
    private async Task<VolumeSnapshot[]> FindAsync(string id, ICollection<string> expected, CancellationToken token)
    {
        if (
            Require(id, "group_snapshot_id").Split('/') is not [var fsid, var name]
            || !Guid.TryParse(fsid, out Guid parsed)
            || !name.StartsWith(CsiSnapshots.GroupPrefix, StringComparison.Ordinal)
        )
        {
            return [];
        }

        VolumeSnapshot[] members =
            parsed == cluster.Admin.Fsid
                ? await snapshots.FindAsync(name, token)
                : throw Refused($"{id} belongs to another cluster");
        return expected.Count == 0 || members.All(s => expected.Contains($"{cluster.GetId(s.Volume)}"))
            ? members
            : throw Invalid($"snapshot_ids does not list all members of group snapshot '{id}'");
    }

    private VolumeGroupSnapshot ToWire(VolumeSnapshot[] members) =>
        new()
        {
            GroupSnapshotId = snapshots.GetGroupId(members[0]),
            Snapshots = { members.Select(snapshots.ToWire) },
            CreationTime = snapshots.ToWire(members[0]).CreationTime,
            ReadyToUse = true,
        };
}
