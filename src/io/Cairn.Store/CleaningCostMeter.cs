namespace Cairn.Store;

/// <summary>The work that the cleaner has done while it was slowing writers down.</summary>
/// <param name="MovedBytes">The live data that it has moved out of segments.</param>
/// <param name="FreedBytes">The space that this has freed.</param>
public readonly record struct CleaningCost(long MovedBytes, long FreedBytes);

/// <summary>Adds up the <see cref="CleaningCost"/> since the store was opened. Thread-safe.</summary>
internal sealed class CleaningCostMeter
{
    private readonly Lock _lock = new();
    private CleaningCost _total;

    public CleaningCost Total
    {
        get
        {
            lock (_lock)
            {
                return _total;
            }
        }
    }

    public void Record(long movedBytes, long freedBytes)
    {
        lock (_lock)
        {
            _total = new CleaningCost(_total.MovedBytes + movedBytes, _total.FreedBytes + freedBytes);
        }
    }
}
