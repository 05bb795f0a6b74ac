namespace Cairn.Buckets;

/// <summary>
/// Counts the operations that wait for one PG. If that PG does not answer, their number is limited, so that they cannot
/// take all of a user's places in the gateway. It has no clock, and is thread-safe.
/// </summary>
internal sealed class PgQueue
{
    /// <summary>This is half of the places that a user gets by default.</summary>
    public const int MaxOverdue = 96;

    private readonly Lock _gate = new();
    private int _waiting;
    private long _silentSinceMs;
    private long _lastLeftMs = int.MinValue;

    /// <summary>Whether <see cref="TryEnter"/> would refuse an operation.</summary>
    public bool IsFull(long nowMs)
    {
        lock (_gate)
        {
            return _waiting >= MaxOverdue && nowMs - _silentSinceMs > PgOutages.MaxDelayMs;
        }
    }

    /// <summary>Adds an operation, unless the PG is silent and has too many. It must be followed by <see cref="Leave"/>.</summary>
    public bool TryEnter(long nowMs)
    {
        lock (_gate)
        {
            // A PG that has not been asked is not silent. One whose operations have just timed out still is.
            if (_waiting == 0 && nowMs - _lastLeftMs > PgOutages.MaxDelayMs)
            {
                _silentSinceMs = nowMs;
            }

            if (IsFull(nowMs))
            {
                return false;
            }

            _waiting++;
            return true;
        }
    }

    /// <param name="isAnswered">False if the operation has timed out, or was canceled.</param>
    public void Leave(bool isAnswered, long nowMs)
    {
        lock (_gate)
        {
            _waiting--;
            _lastLeftMs = nowMs;
            if (isAnswered)
            {
                _silentSinceMs = nowMs;
            }
        }
    }
}
