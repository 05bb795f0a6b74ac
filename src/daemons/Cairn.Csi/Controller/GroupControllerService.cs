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
    )
    {
        GroupControllerServiceCapability capability = new() { Rpc = new() { Type = Supported } };
        return Task.FromResult(new GroupControllerGetCapabilitiesResponse { Capabilities = { capability } });
    }

    public override async Task<CreateVolumeGroupSnapshotResponse> CreateVolumeGroupSnapshot(
        CreateVolumeGroupSnapshotRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        string name = CsiSnapshots.GroupPrefix + CsiId.ToName(Require(request.Name, "name"));

        VolumeSnapshot[] members = await snapshots.CreateAsync(
            name,
            request.SourceVolumeIds,
            request.Parameters,
            token
        );
        return new() { GroupSnapshot = ToWire(members) };
    }

    public override async Task<GetVolumeGroupSnapshotResponse> GetVolumeGroupSnapshot(
        GetVolumeGroupSnapshotRequest request,
        ServerCallContext context
    )
    {
        VolumeSnapshot[] members = await FindAsync(request.GroupSnapshotId, request.SnapshotIds, GetToken(context));
        if (members.Length == 0 || members.Length < request.SnapshotIds.Count)
        {
            throw Error(
                StatusCode.NotFound,
                $"group snapshot '{request.GroupSnapshotId}' does not exist or is incomplete"
            );
        }

        return new() { GroupSnapshot = ToWire(members) };
    }

    public override async Task<DeleteVolumeGroupSnapshotResponse> DeleteVolumeGroupSnapshot(
        DeleteVolumeGroupSnapshotRequest request,
        ServerCallContext context
    )
    {
        CancellationToken token = GetToken(context);
        VolumeSnapshot[] members = await FindAsync(request.GroupSnapshotId, request.SnapshotIds, token);
        foreach (VolumeSnapshot member in members)
        {
            await snapshots.RemoveAsync(cluster.GetId(member.Volume), token);
        }

        return new();
    }

    /// <summary>
    /// Finds the members of a group snapshot. The result is empty if the ID is malformed or the group does not exist.
    /// </summary>
    /// <param name="expected">
    /// The members that the caller knows. An interrupted deletion may have removed some of them.
    /// </param>
    private async Task<VolumeSnapshot[]> FindAsync(string id, ICollection<string> expected, CancellationToken token)
    {
        Require(id, "group_snapshot_id");

        if (!TryParseGroupId(id, out Guid fsid, out string name))
        {
            return [];
        }

        if (fsid != cluster.Fsid)
        {
            throw Refused($"{id} belongs to another cluster");
        }

        VolumeSnapshot[] members = await snapshots.FindAsync(name, token);
        IEnumerable<string> memberIds = members.Select(member => cluster.GetId(member.Volume).ToString());
        bool hasUnexpectedMember = expected.Count > 0 && !memberIds.All(expected.Contains);
        if (hasUnexpectedMember)
        {
            throw Invalid($"snapshot_ids does not list all members of group snapshot '{id}'");
        }

        return members;
    }

    /// <summary>Parses a group snapshot's ID, which has the form FSID/NAME.</summary>
    private static bool TryParseGroupId(string id, out Guid fsid, out string name)
    {
        fsid = Guid.Empty;
        name = "";
        if (id.Split('/') is not [string fsidText, string nameText])
        {
            return false;
        }

        name = nameText;
        return Guid.TryParse(fsidText, out fsid) && name.StartsWith(CsiSnapshots.GroupPrefix, StringComparison.Ordinal);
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
