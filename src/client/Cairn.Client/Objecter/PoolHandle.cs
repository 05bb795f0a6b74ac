using Cairn.Maps;

namespace Cairn.Client.Objecter;

/// <summary>
/// An opened pool. Its ID alone does not identify it, because another map history may have assigned that ID to another
/// pool.
/// </summary>
internal sealed class PoolHandle(OsdMap map, Pool pool)
{
    public long Id { get; } = pool.Id;

    /// <summary>See <see cref="OsdMap.PoolIdentities"/>.</summary>
    public ulong Identity { get; } = map.GetPoolIdentity(pool.Id);

    /// <summary>The name at the time it was opened.</summary>
    public string Name { get; } = pool.Name;

    /// <returns>Null if the pool does not exist in that map.</returns>
    public Pool? Find(OsdMap latest) => latest.FindPool(Id, Identity);
}
