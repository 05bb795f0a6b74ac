using Cairn.Admin;
using Cairn.Client;
using Cairn.Volumes;
using Grpc.Core;

namespace Cairn.Csi;

/// <summary>Translates between the cluster's volumes and their CSI IDs.</summary>
internal sealed class ClusterVolumes(CairnAdmin admin)
{
    public CairnAdmin Admin => admin;

    public static CsiId Parse(string text, string field, bool isSnapshot = false) =>
        CsiId.Parse(Require(text, field), isSnapshot)
        ?? throw Error(
            StatusCode.NotFound,
            $"'{text}' is not the ID of a Cairn {(isSnapshot ? "snapshot" : "volume")}"
        );

    public CsiId GetId(VolumeInfo volume) => new(admin.Fsid, volume.PoolId, volume.Id, volume.SnapshotId);

    /// <remarks>
    /// An ID of another cluster is an error, because "not found" would let the caller forget a volume that exists.
    /// </remarks>
    public Task<VolumePool> OpenPoolAsync(CsiId id, CancellationToken token) =>
        id.Fsid == admin.Fsid
            ? admin.Volumes.OpenPoolAsync(id.Pool, token)
            : throw Refused($"{id} belongs to another cluster; this driver uses cluster {admin.Fsid}");

    public async Task<(VolumePool Pool, VolumeInfo Volume)> GetAsync(CsiId id, CancellationToken token)
    {
        VolumePool pool = await OpenPoolAsync(id, token);
        return (pool, await pool.GetAsync(id.Reference, token));
    }

    /// <summary>Runs an action on a volume or snapshot. It is not an error if that does not exist.</summary>
    public async Task IfExistsAsync(CsiId? id, Func<VolumePool, CsiId, Task> action, CancellationToken token)
    {
        try
        {
            await (id is null ? Task.CompletedTask : action(await OpenPoolAsync(id, token), id));
        }
        catch (CairnException e) when (e is VolumeNotFoundException or PoolNotFoundException)
        {
            // An earlier call has removed it.
        }
    }
}
