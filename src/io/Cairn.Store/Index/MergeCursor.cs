namespace Cairn.Store.Index;

/// <summary>
/// Merges cursors, which it owns. Each move advances the cursors that are at the current key, and then selects the
/// lowest key among all of them. If several have that key, the record of the newest wins.
/// </summary>
/// <param name="sources">The cursors, oldest first.</param>
internal sealed class MergeCursor(List<RecordCursor> sources) : RecordCursor
{
    /// <summary>The cursors that are at the current key.</summary>
    private readonly List<RecordCursor> _atCurrentKey = [.. sources];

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
        // If only one cursor moves, and it stays below all others, it remains current without comparing them all.
        bool hadSingleSource = _atCurrentKey.Count == 1;
        bool haveAllMoved = AdvancePastCurrentKey();
        if (hadSingleSource && haveAllMoved && IsCurrentBelowRunnerUp())
        {
            return true;
        }

        SelectLowestKey();
        return _atCurrentKey.Count > 0 && !IsBlocked;
    }

    public override void Dispose()
    {
        foreach (RecordCursor source in sources)
        {
            source.Dispose();
        }
    }

    /// <summary>
    /// Moves the cursors that are at the current key, and drops those that have ended or are blocked.
    /// </summary>
    /// <returns>Whether all of them have another record.</returns>
    private bool AdvancePastCurrentKey()
    {
        bool haveAllMoved = true;

        // All cursors move even if one is blocked, so that their missing pages are read together.
        foreach (RecordCursor source in _atCurrentKey)
        {
            if (source.MoveNext())
            {
                continue;
            }

            haveAllMoved = false;
            IsBlocked |= source.IsBlocked;
            sources.Remove(source);
            source.Dispose();
        }

        return haveAllMoved;
    }

    private bool IsCurrentBelowRunnerUp() => _runnerUp is not null && _current.Key.SequenceCompareTo(_runnerUp.Key) < 0;

    private void ConsiderAsRunnerUp(RecordCursor source)
    {
        if (_runnerUp is null || source.Key.SequenceCompareTo(_runnerUp.Key) < 0)
        {
            _runnerUp = source;
        }
    }

    /// <summary>
    /// Moves to the lowest key of all cursors. It collects the cursors at that key, makes the newest of them current,
    /// and finds the runner-up, which is the cursor with the next higher key.
    /// </summary>
    private void SelectLowestKey()
    {
        _atCurrentKey.Clear();
        _runnerUp = null;
        foreach (RecordCursor source in sources)
        {
            // The first source has nothing to be compared with, so it is treated as a tie and becomes current.
            bool isFirstSource = _atCurrentKey.Count == 0;
            int order = isFirstSource ? 0 : source.Key.SequenceCompareTo(_current.Key);

            // A cursor above the lowest key so far can only be the runner-up.
            if (order > 0)
            {
                ConsiderAsRunnerUp(source);
                continue;
            }

            // This cursor has a new lowest key, so the previous lowest becomes the second lowest: the runner-up.
            if (order < 0)
            {
                _runnerUp = _current;
                _atCurrentKey.Clear();
            }

            // The sources are ordered oldest first, so the newest of those with the same key becomes the current one.
            _current = source;
            _atCurrentKey.Add(source);
        }
    }
}
