using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>Iterates over several runs in key order. If a key occurs in more than one run, the newest entry wins.</summary>
internal sealed class IndexRunMerger : IDisposable
{
    /// <summary>The readers of the runs, oldest first. Each is at its first entry that has not been consumed.</summary>
    private readonly List<IndexRunReader> _readers = [];
    private readonly List<IndexRunReader> _consumed = [];
    private IndexRunReader? _current;

    public IndexRunMerger(IBlockStorage storage, IEnumerable<IndexRun> runs)
    {
        foreach (IndexRun run in runs)
        {
            var reader = new IndexRunReader(storage, run);
            _readers.Add(reader);
            _consumed.Add(reader);
        }
    }

    public IndexKey Key => _current!.Key;

    public bool IsTombstone => _current!.IsTombstone;

    public ReadOnlySpan<byte> Value => _current!.Value;

    public bool MoveNext()
    {
        foreach (IndexRunReader reader in _consumed)
        {
            if (!reader.MoveNext())
            {
                _readers.Remove(reader);
                reader.Dispose();
            }
        }

        _consumed.Clear();
        _current = null;
        foreach (IndexRunReader reader in _readers)
        {
            int order = _current is null ? -1 : reader.Key.CompareTo(_current.Key);
            if (order < 0)
            {
                _consumed.Clear();
            }

            if (order <= 0)
            {
                _current = reader; // On equal keys, the later reader belongs to the newer run.
                _consumed.Add(reader);
            }
        }

        return _current is not null;
    }

    public void Dispose()
    {
        foreach (IndexRunReader reader in _readers)
        {
            reader.Dispose();
        }
    }
}
