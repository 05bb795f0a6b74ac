namespace Cairn.Pg.Hosting;

/// <summary>Something that arrived for a PG. The shell defines the type, and keeps in it what it needs to continue.</summary>
public interface IArrival
{
    /// <summary>Bytes of data that it keeps in memory.</summary>
    int Bytes { get; }

    /// <summary>Whether the sender resends it when no answer comes. If so, it may be dropped when too much is waiting.</summary>
    bool IsSentAgain { get; }
}

/// <summary>
/// Holds messages and operations, in order, that can't be delivered yet: they need a map that this OSD lacks, or their PG is still being
/// created.
/// </summary>
internal sealed class Arrivals
{
    // Peers resend unacknowledged messages every second. Without this cap an OSD that gets no maps would run out of memory.
    private const int SentAgainMax = 4096;
    private const long SentAgainBytesMax = 64 << 20;

    private readonly List<IArrival> _waiting = [];
    private int _sentAgain;
    private long _sentAgainBytes;

    public IReadOnlyList<IArrival> Waiting => _waiting;

    /// <returns>False if too much is waiting already. The arrival is then dropped, as if the network had lost it.</returns>
    public bool TryKeep(IArrival arrival)
    {
        if (arrival.IsSentAgain)
        {
            if (_sentAgain >= SentAgainMax || _sentAgainBytes + arrival.Bytes > SentAgainBytesMax)
            {
                return false;
            }

            _sentAgain++;
            _sentAgainBytes += arrival.Bytes;
        }

        _waiting.Add(arrival);
        return true;
    }

    public IReadOnlyList<IArrival> Take(Predicate<IArrival> which)
    {
        IArrival[] taken = [.. _waiting.Where(a => which(a))];
        if (taken.Length > 0)
        {
            _waiting.RemoveAll(which);
            _sentAgain -= taken.Count(static a => a.IsSentAgain);
            _sentAgainBytes -= taken.Where(static a => a.IsSentAgain).Sum(static a => (long)a.Bytes);
        }

        return taken;
    }
}
