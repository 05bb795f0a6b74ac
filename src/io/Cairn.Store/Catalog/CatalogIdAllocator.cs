namespace Cairn.Store.Catalog;

/// <summary>Allocates IDs for collections, objects and entries. IDs are never reused, so no two index records ever share a key.</summary>
internal sealed class CatalogIdAllocator
{
    private ulong _next = 1;

    public ulong Allocate() => _next++;

    /// <summary>Records that an ID found in the checkpoint is in use.</summary>
    public void MarkUsed(ulong id) => _next = Math.Max(_next, id + 1);
}
