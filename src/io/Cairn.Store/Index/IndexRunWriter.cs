namespace Cairn.Store.Index;

/// <summary>
/// Writes a run as tables of bounded size. The tables are new files that belong to the index only once the manifest
/// lists them, so a crash while they are written leaves the index as it was.
/// </summary>
/// <param name="freeSpace">Called when the disk is full. It returns whether it has freed any space.</param>
internal sealed class IndexRunWriter(TableFiles files, long tableBytes, Func<bool> freeSpace) : IDisposable
{
    private readonly List<IndexTable> _tables = [];
    private IndexTableWriter? _writer;

    /// <summary>Adds a record, whose key must be higher than all earlier ones.</summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isTombstone = false)
    {
        _writer ??= new IndexTableWriter(files, freeSpace);
        _writer.Add(key, value, isTombstone);
        if (_writer.IsFull(tableBytes))
        {
            FinishTable();
        }
    }

    /// <summary>Adds the records of a memtable, except for the tombstones that hide nothing.</summary>
    public void Add(MemTable changes)
    {
        RecordCursor records = changes.Seek([]);
        while (records.MoveNext())
        {
            if (!records.IsObsolete)
            {
                Add(records.Key, records.Value, records.IsTombstone);
            }
        }
    }

    /// <summary>Makes the run durable.</summary>
    /// <returns>An array with the run, or an empty array if it has no records.</returns>
    public IndexRun[] Finish()
    {
        FinishTable();
        if (_tables.Count == 0)
        {
            return [];
        }

        files.SyncDirectory();
        return [new IndexRun(_tables)];
    }

    public void Dispose() => _writer?.Dispose();

    private void FinishTable()
    {
        if (_writer is not null)
        {
            _tables.Add(_writer.Finish());
            _writer.Dispose();
            _writer = null;
        }
    }
}
