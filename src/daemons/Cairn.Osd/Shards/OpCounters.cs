namespace Cairn.Osd.Shards;

/// <summary>
/// Counts the client operations that a shard has completed. An operation that both reads and writes counts as a write.
/// </summary>
/// <param name="nowMs">The time at which counting starts.</param>
internal sealed class OpCounters(long nowMs)
{
    public OpLatencyHistogram Reads { get; } = new();

    public OpLatencyHistogram Writes { get; } = new();

    public ClientLoadTracker Clients { get; } = new(nowMs);
}
