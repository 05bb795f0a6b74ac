using Cairn.Store.Engine;
using Cairn.Store.Extents;

namespace Cairn.Store.Staging;

/// <summary>
/// Destages small writes in place: if their WAL file is a segment, the data stays permanently where the WAL wrote it.
/// The caller holds the store's lock.
/// </summary>
internal sealed class InPlaceDestager(EngineContext engine)
{
    /// <summary>
    /// The number of writes destaged per submission. This is more than a submission adds, so no backlog builds up.
    /// </summary>
    private const int BlobsPerSubmission = 4;

    private readonly ulong _delay = (ulong)engine.Options.InPlaceDestageDelay;

    /// <summary>
    /// Destages a few of the writes that have become durable. Each submitter does this inline, because the affected
    /// objects are still in the CPU cache. Objects with several extents are left to the destager, which coalesces
    /// adjacent writes.
    /// </summary>
    public void DestageDurableWrites()
    {
        for (int i = 0; i < BlobsPerSubmission; i++)
        {
            if (
                engine.Staging.NextCandidate is not { IsLocationPending: false } blob
                || blob.Id.Sequence + _delay > engine.Sequence
            )
            {
                return;
            }

            if (
                blob
                    is {
                        ExtentRefs: 1,
                        Location: not null,
                        Chunk: { IsCached: true, Id.Number: 0, Extents: [{ IsStaged: true } only] }
                    }
                && only.Write == blob.Id
            )
            {
                DestageInPlace(blob.Chunk, 0, blob);
            }

            if (blob.ExtentRefs == 0)
            {
                engine.Staging.Drop(blob);
            }
            else
            {
                engine.Staging.DeferToDestager(blob);
            }
        }
    }

    /// <param name="at">The index of the chunk's extent that refers to this data.</param>
    public void DestageInPlace(Chunk chunk, int at, StagedBlob blob)
    {
        Extent staged = chunk.Extents[at];
        Extent stored = blob.ToStoredExtent(staged.Offset - staged.Position).Slice(staged.Offset, staged.End);
        if (blob.ShouldCache)
        {
            ReadOnlySpan<byte> units = blob.Data.Slice(
                stored.Position - blob.Location!.Value.Position,
                stored.StoredLength
            );
            engine.Cache.AddWrittenExtent(stored, engine.Segments[stored.Slot].Generation, units);
        }

        engine.Catalog.PutExtent(chunk, stored);
    }
}
