using Cairn.Objects;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>
/// A dry run that finds out whether all of a damaged shard could be rebuilt from the other shards. It rebuilds one
/// chunk after another and writes nothing. Its only phase is waiting for the current chunk.
/// </summary>
internal sealed class RebuildCheck(ErasureBackend backend, ObjectShard shard, GatherOp owner) : IChunkRebuildObserver
{
    /// <summary>Starts the check. It ends within this call if it needs nothing from the shards.</summary>
    public void Start() => StartChunk(TransferCursor.Start);

    public void OnChunkRebuilt(Push chunk)
    {
        if (chunk.Next is null)
        {
            owner.OnRebuildChecked(shard, canRebuild: true);
            return;
        }

        StartChunk(chunk.Next);
    }

    public void OnChunkFailed(string error) => owner.OnRebuildChecked(shard, canRebuild: false);

    private void StartChunk(TransferCursor from)
    {
        Push? outline = backend.Pushes.Outline(shard.Object, shard.Version, since: Eversion.Zero, from);
        if (outline is null)
        {
            owner.OnRebuildChecked(shard, canRebuild: false);
            return;
        }

        ChunkRebuild rebuild = new(backend, outline, shard.Copy.Shard.Value, without: shard.Copy, this);
        rebuild.Start();
    }
}
