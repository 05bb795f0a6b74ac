namespace Cairn.Store.Maintenance;

/// <summary>Allocates a unique ID for each run. A checkpoint may need one while other runs are being merged.</summary>
internal sealed class IndexRunIdAllocator(ulong nextId)
{
    /// <summary>The next unused ID.</summary>
    public ulong NextId { get; private set; } = nextId;

    public ulong Allocate() => NextId++;
}
