namespace Cairn.Store.Reading;

/// <summary>
/// One object being read from front to back: how far it was read ahead of its reader. The window doubles, so that what only looks like a
/// sequence costs little, and the next piece is asked for when half of the last is left. Under the store's lock.
/// </summary>
/// <remarks>
/// Source: Linux, on-demand readahead (<c>mm/readahead.c</c>). The window doubles, and the next one is read before it is used up.
/// </remarks>
internal sealed class ReadStream(int windowMax)
{
    public const int WindowMin = 128 << 10;

    private int _window = WindowMin;
    private ulong _from;
    private ulong _to;

    /// <summary>The running readahead. It completes when the window is in the cache.</summary>
    public Task UnderWay { get; set; } = Task.CompletedTask;

    /// <summary>Whether the range is already being read ahead. Reading it again would only be slower.</summary>
    public bool IsUnderWay(ulong from, ulong to) => !UnderWay.IsCompleted && from < _to && to > _from;

    /// <summary>Records that the reader has reached <paramref name="readTo"/>.</summary>
    /// <returns>What to read ahead now; empty if nothing.</returns>
    public (ulong From, ulong To) Advance(ulong readTo, ulong size)
    {
        ulong from = Math.Max(_to, readTo);
        ulong to = Math.Min(size, readTo + (ulong)_window);
        // A reader that is past the window has got all of it, so the task is about to end.
        bool isAwaited = !UnderWay.IsCompleted && readTo < _to;
        if (isAwaited || from >= to || from - readTo > (ulong)_window / 2)
        {
            return default;
        }

        _window = Math.Min(2 * _window, windowMax);
        return (_from, _to) = (from, to);
    }
}
