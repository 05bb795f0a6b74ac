namespace Cairn.Store.Catalog;

/// <summary>Allocates numbers for collections, objects and entries. None is reused, so no two index records ever share a key.</summary>
internal sealed class CatalogIds
{
    private ulong _next = 1;

    public ulong Next() => _next++;

    /// <summary>Notes that a number from the checkpoint is already in use.</summary>
    public void Taken(ulong id) => _next = Math.Max(_next, id + 1);
}
