using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>The files of the index's tables. Thread-safe.</summary>
/// <param name="nextId">The first ID that no table has had.</param>
internal sealed class TableFiles(IBlockStorage storage, ulong nextId) : IDisposable
{
    private readonly Dictionary<ulong, IBlockFile> _open = [];
    private readonly Lock _lock = new();
    private ulong _nextId = nextId;

    public ulong NextId => Volatile.Read(ref _nextId);

    public (ulong Id, IBlockFile File) Create()
    {
        ulong id = Interlocked.Increment(ref _nextId) - 1;
        IBlockFile file = storage.Open(IndexTable.GetFileName(id), create: true);
        Register(id, file);
        return (id, file);
    }

    /// <exception cref="StoreFailedException">The table is missing.</exception>
    public void Open(IndexTable table)
    {
        string name = IndexTable.GetFileName(table.Id);
        try
        {
            IBlockFile file = storage.Open(name, create: false);
            Register(table.Id, file);
        }
        catch (FileNotFoundException e)
        {
            throw new StoreFailedException($"the index checkpoint refers to {name}, which is missing", e);
        }
    }

    /// <summary>Returns the file of a table that has not been deleted.</summary>
    public IBlockFile Get(ulong id)
    {
        lock (_lock)
        {
            return _open[id];
        }
    }

    /// <summary>
    /// Deletes a table that no run lists. Reads that are still in flight return garbage or fail, but are never used.
    /// </summary>
    public void Delete(ulong id)
    {
        lock (_lock)
        {
            _open.Remove(id, out IBlockFile? file);
            file?.Dispose();
        }

        storage.Delete(IndexTable.GetFileName(id));
    }

    /// <summary>Makes the names of new tables durable.</summary>
    public void SyncDirectory() => storage.SyncDirectory("index");

    public void Dispose()
    {
        lock (_lock)
        {
            foreach (IBlockFile file in _open.Values)
            {
                file.Dispose();
            }
        }
    }

    private void Register(ulong id, IBlockFile file)
    {
        lock (_lock)
        {
            _open[id] = file;
        }
    }
}
