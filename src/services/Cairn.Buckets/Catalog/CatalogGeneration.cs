using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// Identifies the events after which no mirror or cache of the catalog can be trusted. Before a lockout, a thief may
/// have written anything to a mirror. A loss may have rolled back the catalog, or a mirror that a change has counted on.
/// </summary>
/// <param name="LastLoss">The epoch of the last loss in the catalog's pool, or zero.</param>
internal readonly record struct CatalogGeneration(ulong LockoutId, uint LastLoss)
{
    public static CatalogGeneration Of(OsdMap map, long pool) =>
        new(ServiceKeyOwner.S3.FindTrust(map)?.LockoutId ?? 0, map.Losses.GetLastIn(pool).Value);

    public static CatalogGeneration Of(MirrorHeader header) => new(header.LockoutId, header.LastLoss);
}
