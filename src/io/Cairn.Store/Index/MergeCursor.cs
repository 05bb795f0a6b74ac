namespace Cairn.Store.Index;

/// <summary>Merges cursors, which it owns. If several have a key, the newest wins.</summary>
/// <param name="sources">The cursors, oldest first.</param>
internal sealed class MergeCursor(List<RecordCursor> sources) : RecordCursor
{
    /// <summary>The cursors that are at the current key.</summary>
    private readonly List<RecordCursor> _consumed = [.. sources];

    /// <summary>
    /// The cursor with the lowest key among the others. Until that key is reached, they need no comparison.
    /// </summary>
    private RecordCursor? _runnerUp;

    private RecordCursor _current = null!;

    public override ReadOnlySpan<byte> Key => _current.Key;

    public override ReadOnlySpan<byte> Value => _current.Value;

    public override bool IsTombstone => _current.IsTombstone;

    public override bool MoveNext()
    {
        bool isAlone = _consumed.Count == 1 && _runnerUp is not null;

        // All cursors move even if one is blocked, so that their missing pages are read together.
        foreach (RecordCursor source in _consumed)
        {
            if (!source.MoveNext())
            {
                (IsBlocked, isAlone) = (IsBlocked || source.IsBlocked, false);
                sources.Remove(source);
                source.Dispose();
            }
        }

        if (isAlone && _current.Key.SequenceCompareTo(_runnerUp!.Key) < 0)
        {
            return true;
        }

        _consumed.Clear();
        _runnerUp = null;
        foreach (RecordCursor source in sources)
        {
            int order = _consumed.Count == 0 ? 0 : source.Key.SequenceCompareTo(_current.Key);
            if (order > 0)
            {
                _runnerUp = _runnerUp is null || source.Key.SequenceCompareTo(_runnerUp.Key) < 0 ? source : _runnerUp;
                continue;
            }

            if (order < 0)
            {
                _runnerUp = _current;
                _consumed.Clear();
            }

            _consumed.Add(_current = source);
        }

        return _consumed.Count > 0 && !IsBlocked;
    }

    public override void Dispose() => sources.ForEach(static source => source.Dispose());
}
