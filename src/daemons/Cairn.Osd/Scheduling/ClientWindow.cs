namespace Cairn.Osd.Scheduling;

/// <summary>
/// Limits the requests that one client has running in a shard, so that it cannot fill the store's queue ahead of other
/// clients. A request stops counting after at most half a second, because one that is stuck in an inactive PG must not
/// hold up the requests for other PGs.
/// </summary>
/// <remarks>Callers pass in the time, in microseconds of one monotonic clock.</remarks>
internal sealed class ClientWindow
{
    /// <summary>This is half of the default of <c>osd_op_queue_depth</c>.</summary>
    public const int MaxRequests = 64;

    public const long MaxBytes = 8 << 20;

    /// <summary>This many small requests can still share their commits.</summary>
    private const int MinRequests = 2;

    private const long PeriodUs = 250_000;

    /// <summary>The running requests that started in the current period and in the one before it.</summary>
    private Period _current = new(number: 0);
    private Period _previous = new(number: 0);

    /// <summary>Whether the client may start another request, of any size.</summary>
    /// <param name="halvings">How many times the limits are halved.</param>
    /// <param name="nowUs">The current time.</param>
    public bool HasRoom(int halvings, long nowUs)
    {
        Advance(nowUs);
        int maxRequests = Math.Max(MaxRequests >> halvings, MinRequests);
        long maxBytes = MaxBytes >> halvings;
        return _current.Requests + _previous.Requests < maxRequests && _current.Bytes + _previous.Bytes < maxBytes;
    }

    /// <summary>Counts a request until its entry is removed.</summary>
    public Entry Add(long bytes, long nowUs)
    {
        Advance(nowUs);
        _current.Requests++;
        _current.Bytes += bytes;
        return new Entry(_current, bytes);
    }

    private void Advance(long nowUs)
    {
        long number = nowUs / PeriodUs;
        if (number <= _current.Number)
        {
            return;
        }

        _previous = number == _current.Number + 1 ? _current : new Period(number - 1);
        _current = new Period(number);
    }

    /// <summary>A running request.</summary>
    internal sealed class Entry(Period period, long bytes)
    {
        public void Remove()
        {
            period.Requests--;
            period.Bytes -= bytes;
        }
    }

    /// <summary>The running requests that started in one period.</summary>
    internal sealed class Period(long number)
    {
        public long Number => number;

        public int Requests { get; set; }

        public long Bytes { get; set; }
    }
}
