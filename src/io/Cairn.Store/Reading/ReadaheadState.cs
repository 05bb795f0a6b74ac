namespace Cairn.Store.Reading;

/// <summary>
/// The readahead state of an object that is being read sequentially. The window starts small and doubles, so a false
/// positive costs little. The next window is requested when half of the previous one remains. Guarded by the store's
/// lock.
/// </summary>
/// <remarks>
/// Source: Linux, on-demand readahead (<c>mm/readahead.c</c>). The window doubles, and the next one is read before it
/// is used up.
/// </remarks>
internal sealed class ReadaheadState(int maxWindow)
{
    public const int MinWindow = 128 << 10;

    private int _windowBytes = MinWindow;

    // This is the range of the latest readahead.
    private ulong _latestFrom;
    private ulong _latestTo;

    /// <summary>The readahead in progress. It completes when the window is in the cache.</summary>
    public Task Pending { get; set; } = Task.CompletedTask;

    /// <summary>Whether the range is already being read ahead. Reading it again would only be slower.</summary>
    public bool IsInFlight(ulong from, ulong to) => !Pending.IsCompleted && from < _latestTo && to > _latestFrom;

    /// <summary>
    /// Returns the range to read ahead once the reader has reached <paramref name="readEnd"/>, which may be empty.
    /// </summary>
    public (ulong From, ulong To) GetDueRange(ulong readEnd, ulong size)
    {
        ulong from = Math.Max(_latestTo, readEnd);
        ulong to = Math.Min(size, readEnd + (ulong)_windowBytes);
        if (from >= to)
        {
            return default;
        }

        ulong bytesAhead = from - readEnd;
        bool isDue = bytesAhead <= (ulong)_windowBytes / 2;
        return isDue ? (from, to) : default;
    }

    /// <summary>
    /// Records that a sequential reader has reached <paramref name="readEnd"/> in an object of the given size, and
    /// moves the readahead window if it is time to.
    /// </summary>
    /// <returns>The range to read ahead now, which may be empty.</returns>
    public (ulong From, ulong To) Advance(ulong readEnd, ulong size)
    {
        (ulong from, ulong to) = GetDueRange(readEnd, size);
        bool isDue = from != to;
        if (!isDue)
        {
            return default;
        }

        // Nothing starts while the previous readahead (Pending) still runs and the reader is within its window. If the
        // reader has reached the end of that window, the task is about to complete, so the next one can start.
        if (!Pending.IsCompleted && readEnd < _latestTo)
        {
            return default;
        }

        // The reads are still sequential, so the next window is twice as large.
        _windowBytes = Math.Min(2 * _windowBytes, maxWindow);
        _latestFrom = from;
        _latestTo = to;
        return (from, to);
    }
}
