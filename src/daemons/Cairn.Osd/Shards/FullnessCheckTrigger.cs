namespace Cairn.Osd.Shards;

/// <summary>Decides when a shard has taken so much data that it must check the store's fullness again.</summary>
/// <remarks>
/// Neither of its two counts is complete. A small request can restore a large snapshot or repair a shard, and the data
/// of a transaction excludes its omap. An ordinary write is in both, so they are not added.
/// </remarks>
internal sealed class FullnessCheckTrigger
{
    /// <summary>In the second between two timed checks, a shard may receive more than the store's headroom.</summary>
    public const long CheckBytes = 8 << 20;

    private long _receivedBytes;
    private long _submittedBytes;

    public bool NeedsCheck => Math.Max(_receivedBytes, _submittedBytes) >= CheckBytes;

    /// <summary>Counts a request or a message that is about to be stored.</summary>
    public void OnReceived(long bytes) => _receivedBytes += bytes;

    /// <summary>Counts the object data of a transaction.</summary>
    public void OnSubmitted(long bytes) => _submittedBytes += bytes;

    public void OnChecked()
    {
        _receivedBytes = 0;
        _submittedBytes = 0;
    }
}
