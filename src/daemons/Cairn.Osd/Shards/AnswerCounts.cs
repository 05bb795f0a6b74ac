namespace Cairn.Osd.Shards;

/// <summary>The clients' operations that a shard has answered. An operation that also writes counts as a write.</summary>
/// <param name="nowMs">When counting begins.</param>
internal sealed class AnswerCounts(long nowMs)
{
    public LatencyCounts Reads { get; } = new();

    public LatencyCounts Writes { get; } = new();

    public ClientCounts Clients { get; } = new(nowMs);
}
