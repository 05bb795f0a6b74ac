using Cairn.Pg.Messages;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// An operation that waits for a <see cref="ChunkRebuild"/>. One of its methods is called once, unless the interval
/// ends first.
/// </summary>
internal interface IChunkRebuildObserver
{
    /// <summary>Called with the chunk, which now contains the data of the shard that is being rebuilt.</summary>
    void OnChunkRebuilt(Push chunk);

    /// <summary>Called if too few shards could be read.</summary>
    void OnChunkFailed(string error);
}
