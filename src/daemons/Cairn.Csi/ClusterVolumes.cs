using Cairn.Admin;
using Cairn.Client;
using Cairn.Volumes;
using Grpc.Core;

namespace Cairn.Csi;

/// <summary>Translates between the cluster's volumes and their CSI IDs.</summary>
internal sealed class ClusterVolumes(CairnAdmin admin)
{
    public CairnAdmin Admin => admin;

    /// <summary>Parses the ID in a required field of a request. A malformed ID is reported as NOT_FOUND.</summary>
    public static CsiId Parse(string text, string field, bool isSnapshot = false)
    {
        Require(text, field);
        CsiId? id = CsiId.Parse(text, isSnapshot);
        if (id is null)
        {
            string kind = isSnapshot ? "snapshot" : "volume";
            throw Error(StatusCode.NotFound, $"'{text}' is not the ID of a Cairn {kind}");
        }

        return id;
    }

    public CsiId GetId(VolumeInfo volume) => new(admin.Fsid, volume.PoolId, volume.Id, volume.SnapshotId);

    /// <remarks>
    /// An ID of another cluster is an error, because "not found" would let the caller forget a volume that exists.
    /// </remarks>
    public Task<VolumePool> OpenPoolAsync(CsiId id, CancellationToken token)
    {
        if (id.Fsid != admin.Fsid)
        {
            throw Refused($"{id} belongs to another cluster; this driver uses cluster {admin.Fsid}");
        }

        return admin.Volumes.OpenPoolAsync(id.Pool, token);
    }

    public async Task<(VolumePool Pool, VolumeInfo Volume)> GetAsync(CsiId id, CancellationToken token)
    {
        VolumePool pool = await OpenPoolAsync(id, token);
        VolumeInfo volume = await pool.GetAsync(id.Reference, token);
        return (pool, volume);
    }

    /// <summary>
    /// Runs an action on a volume or snapshot. It is not an error if the ID is null or the volume does not exist.
    /// </summary>
    public async Task IfExistsAsync(CsiId? id, Func<VolumePool, CsiId, Task> action, CancellationToken token)
    {
        if (id is null)
        {
            return;
        }

        try
        {
            VolumePool pool = await OpenPoolAsync(id, token);
            await action(pool, id);
        }
        catch (CairnException e) when (e is VolumeNotFoundException or PoolNotFoundException)
        {
            // An earlier call has removed the volume, so there is nothing left to do.
        }
    }
}
