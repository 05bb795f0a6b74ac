using Cairn.Client;
using Cairn.Control;
using Cairn.Volumes;
using Grpc.Core;

namespace Cairn.Csi;

/// <summary>Translates between the cluster's volumes and their CSI IDs.</summary>
internal sealed class ClusterVolumes(ServiceClient monitors)
{
    public Guid Fsid => monitors.Fsid;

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

    public CsiId GetId(VolumeInfo volume) => new(monitors.Fsid, volume.PoolId, volume.Id, volume.SnapshotId);

    /// <remarks>
    /// An ID of another cluster is an error, because "not found" would let the caller forget a volume that exists.
    /// </remarks>
    public async Task<VolumePool> OpenPoolAsync(CsiId id, CancellationToken token)
    {
        if (id.Fsid != monitors.Fsid)
        {
            throw Refused($"{id} belongs to another cluster; this driver uses cluster {monitors.Fsid}");
        }

        string name = await monitors.GetPoolNameAsync(id.Pool, token);
        return await OpenPoolAsync(name, token);
    }

    public async Task<VolumePool> OpenPoolAsync(string name, CancellationToken token)
    {
        CairnClient client = await monitors.GetClientAsync(token);
        return await VolumePool.OpenAsync(client, name, token);
    }

    /// <inheritdoc cref="ServiceClient.GetAvailableBytesAsync"/>
    public Task<ulong> GetAvailableBytesAsync(string pool, CancellationToken token) =>
        monitors.GetAvailableBytesAsync(pool, token);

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
