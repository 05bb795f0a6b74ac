using Cairn.Store;

namespace Cairn.Osd.Reports;

/// <summary>Derives the recent cost of cleaning from the store's totals. It covers the last one to two minutes.</summary>
internal sealed class CleaningCostTracker
{
    private const long WindowMs = 60_000;

    private CleaningCost _atStartOfPreviousWindow;
    private CleaningCost _atStartOfWindow;
    private long _windowEndMs;

    /// <summary>Returns the bytes that were moved for each byte that was freed, or 0 if no writer was slowed down.</summary>
    public double Update(CleaningCost total, long nowMs)
    {
        if (nowMs >= _windowEndMs)
        {
            _atStartOfPreviousWindow = _atStartOfWindow;
            _atStartOfWindow = total;
            _windowEndMs = nowMs + WindowMs;
        }

        long movedBytes = total.MovedBytes - _atStartOfPreviousWindow.MovedBytes;
        long freedBytes = total.FreedBytes - _atStartOfPreviousWindow.FreedBytes;
        return freedBytes > 0 ? (double)movedBytes / freedBytes : 0;
    }
}
