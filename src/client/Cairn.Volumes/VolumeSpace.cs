using Cairn.Client;
using Cairn.Maps.Namespaces;

namespace Cairn.Volumes;

/// <summary>
/// Reports the space that volumes use, from counts that the OSDs keep. The data that a clone shares with its parent
/// counts only for the parent. It is thread-safe.
/// </summary>
public sealed class VolumeSpace
{
    private readonly VolumePool _pool;

    internal VolumeSpace(VolumePool pool) => _pool = pool;

    /// <summary>
    /// Returns the space that a volume and each of its snapshots use. Its size does not affect the cost.
    /// </summary>
    /// <param name="volume">A volume of this pool.</param>
    /// <param name="timeout">How long to wait for the OSDs.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>Null if that is unknown at the moment. See <see cref="PoolContext.GetNamespaceUsageAsync"/>.</returns>
    public async Task<NamespaceUsage?> GetAsync(
        VolumeInfo volume,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    )
    {
        PoolContext objects = ObjectNames.GetContext(_pool.Context, volume.Id);
        while (true)
        {
            try
            {
                return await objects.GetNamespaceUsageAsync(timeout, cancellationToken).NoContext();
            }
            catch (FencedException)
            {
                // A command has fenced the volume's readers during the query, so it is repeated.
            }
        }
    }

    /// <summary>Returns the bytes that each of these volumes uses, including its snapshots.</summary>
    /// <param name="volumes">Volumes of this pool.</param>
    /// <param name="timeout">How long to wait for the OSDs.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <returns>Null if that is unknown at the moment. See <see cref="PoolContext.GetNamespaceUsageAsync"/>.</returns>
    public async Task<IReadOnlyList<long>?> GetTotalsAsync(
        IReadOnlyList<VolumeInfo> volumes,
        TimeSpan timeout,
        CancellationToken cancellationToken = default
    )
    {
        if (volumes.Count == 0)
        {
            return [];
        }

        try
        {
            string[] ids = [.. volumes.Select(static volume => volume.Id)];
            return await _pool
                .Context.GetNamespaceTotalsAsync(VolumeNamespace.Prefix, ids, timeout, cancellationToken)
                .NoContext();
        }
        catch (CairnException e) when (e.Status == CairnStatus.PermissionDenied)
        {
            // A client whose capabilities name single volumes may ask only about one of them at a time.
            return await GetEachTotalAsync(volumes, timeout, cancellationToken).NoContext();
        }
    }

    private async Task<IReadOnlyList<long>?> GetEachTotalAsync(
        IReadOnlyList<VolumeInfo> volumes,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        List<long> totals = [];
        foreach (VolumeInfo volume in volumes)
        {
            NamespaceUsage? usage = await GetAsync(volume, timeout, cancellationToken).NoContext();
            if (usage is null)
            {
                return null;
            }

            totals.Add(usage.TotalBytes);
        }

        return totals;
    }
}
