namespace Cairn.Store.Catalog;

/// <summary>
/// Allocates increasing IDs for collections, keyspaces, objects, omaps and log blocks. None is ever reused.
/// </summary>
internal sealed class CatalogIdAllocator
{
    public ulong Next { get; set; } = 1;

    public ulong Allocate() => Next++;
}
