using System.Buffers;

namespace Cairn.Store.Index;

/// <summary>
/// Puts a checkpoint's records into the index, on another thread while the caller takes in those that follow: either is half of what a
/// start does.
/// </summary>
internal sealed class IndexLoading(IndexStore index) : IDisposable
{
    /// <summary>
    /// The size of one batch of values. A small store never fills a batch, so the caller's thread inserts its values at the end.
    /// </summary>
    private const int BytesTogether = 1 << 20;

    private Records _filling = new();
    private Records _spare = new();
    private Task _putting = Task.CompletedTask;

    public void Add(IndexKey key, ReadOnlySpan<byte> value)
    {
        _filling.Keys.Add((key, value.Length));
        _filling.Values.Write(value);
        if (_filling.Values.WrittenCount >= BytesTogether)
        {
            _putting.GetAwaiter().GetResult();
            (Records full, _filling, _spare) = (_filling, _spare, _filling);
            _putting = Task.Run(() => Put(full));
        }
    }

    /// <summary>Call this after the last record. It returns when the index has them all.</summary>
    public void End()
    {
        _putting.GetAwaiter().GetResult();
        Put(_filling);
    }

    /// <summary>Waits until the background thread no longer uses the index, even if loading was cut short.</summary>
    public void Dispose() => ((IAsyncResult)_putting).AsyncWaitHandle.WaitOne();

    private void Put(Records records)
    {
        ReadOnlySpan<byte> values = records.Values.WrittenSpan;
        foreach ((IndexKey key, int length) in records.Keys)
        {
            index.Load(key, values[..length]);
            values = values[length..];
        }

        records.Keys.Clear();
        records.Values.ResetWrittenCount();
    }

    private sealed class Records
    {
        public List<(IndexKey Key, int Length)> Keys { get; } = [];

        public ArrayBufferWriter<byte> Values { get; } = new();
    }
}
