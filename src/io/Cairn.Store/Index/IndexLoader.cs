using System.Buffers;

namespace Cairn.Store.Index;

/// <summary>
/// Inserts a checkpoint's records into the index on a background thread while the caller decodes the next ones. Each accounts for half of
/// the startup time.
/// </summary>
internal sealed class IndexLoader(IndexStore index) : IDisposable
{
    /// <summary>
    /// The size of one batch of values. A small store never fills a batch, so the caller's thread inserts its values at the end.
    /// </summary>
    private const int BatchBytes = 1 << 20;

    private RecordBatch _filling = new();
    private RecordBatch _spare = new();
    private Task _insertTask = Task.CompletedTask;

    public void Add(IndexKey key, ReadOnlySpan<byte> value)
    {
        _filling.Keys.Add((key, value.Length));
        _filling.Values.Write(value);
        if (_filling.Values.WrittenCount >= BatchBytes)
        {
            _insertTask.GetAwaiter().GetResult();
            (RecordBatch full, _filling, _spare) = (_filling, _spare, _filling);
            _insertTask = Task.Run(() => InsertBatch(full));
        }
    }

    /// <summary>Waits until all records have been inserted. Must be called after the last record.</summary>
    public void Complete()
    {
        _insertTask.GetAwaiter().GetResult();
        InsertBatch(_filling);
    }

    /// <summary>Waits until the background thread no longer uses the index, even if loading was aborted.</summary>
    public void Dispose() => ((IAsyncResult)_insertTask).AsyncWaitHandle.WaitOne();

    private void InsertBatch(RecordBatch recordBatch)
    {
        ReadOnlySpan<byte> values = recordBatch.Values.WrittenSpan;
        foreach ((IndexKey key, int length) in recordBatch.Keys)
        {
            index.Load(key, values[..length]);
            values = values[length..];
        }

        recordBatch.Keys.Clear();
        recordBatch.Values.ResetWrittenCount();
    }

    private sealed class RecordBatch
    {
        public List<(IndexKey Key, int Length)> Keys { get; } = [];

        public ArrayBufferWriter<byte> Values { get; } = new();
    }
}
