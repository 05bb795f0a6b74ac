using Cairn.Store.Engine;

namespace Cairn.Store.Maintenance;

/// <summary>
/// Ties the rate of writers to the progress of background work that has fallen behind. They then wait often and
/// briefly, instead of running at full speed into a limit that takes seconds to clear. The unit is bytes, and no clock
/// is involved.
/// </summary>
internal sealed class WritePacer(StoreLock storeLock)
{
    /// <summary>Unused credit is capped at this multiple of the latest grant.</summary>
    private const int MaxSavedGrants = 16;

    private bool _isActive;
    private long _credit;

    /// <summary>Whether writers must wait. The caller holds the store's lock.</summary>
    public bool IsBlocking => _isActive && _credit < 0;

    /// <summary>Accounts for a write that has been admitted. The caller holds the store's lock.</summary>
    public void Charge(long bytes)
    {
        if (_isActive)
        {
            _credit -= bytes;
        }
    }

    /// <summary>
    /// Gives throttled writers credit for this many more bytes, or ends the throttling if it is null. Unused credit is
    /// capped, so that it does not add up to a burst.
    /// </summary>
    public void Grant(long? bytes)
    {
        lock (storeLock)
        {
            bool wasBlocking = IsBlocking;
            if (bytes is null)
            {
                // Pacing ends, and any debt of the writers is canceled.
                _isActive = false;
                _credit = 0;
            }
            else
            {
                _isActive = true;
                _credit = Math.Min(_credit + bytes.Value, MaxSavedGrants * bytes.Value);
            }

            if (wasBlocking && !IsBlocking)
            {
                Monitor.PulseAll(storeLock);
            }
        }
    }

    /// <summary>Lets writers run at full speed until the next grant.</summary>
    public void RemoveLimit() => Grant(null);
}
