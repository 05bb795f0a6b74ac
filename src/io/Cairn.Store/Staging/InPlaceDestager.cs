using Cairn.Store.Engine;
using Cairn.Store.Extents;

namespace Cairn.Store.Staging;

/// <summary>
/// Destages small writes in place: if their WAL file is a segment, the data stays permanently where the WAL wrote it.
/// Submitters do this inline, because the affected objects are still in the CPU cache. Objects with several extents are
/// left to the destager, which coalesces adjacent writes. The caller holds the store's lock.
/// </summary>
internal sealed class InPlaceDestager(EngineContext engine)
{
    /// <summary>
    /// The number of writes destaged per submission. This is more than a submission adds, so no backlog builds up.
    /// </summary>
    private const int BlobsPerSubmission = 4;

    private readonly ulong _delayTransactions = (ulong)engine.Options.InPlaceDestageDelay;

    /// <summary>
    /// Destages a few small writes that have become durable: their place in the WAL file becomes their permanent
    /// location, and their copy in memory is dropped. The others are left to the background destager.
    /// </summary>
    public void DestageDurableWrites()
    {
        for (int i = 0; i < BlobsPerSubmission; i++)
        {
            // A pending location means that the write is not durable yet. Writes commit in order, so no later one is
            // durable either.
            StagedBlob? blob = engine.Staging.NextCandidate;
            if (blob is null || blob.IsLocationPending)
            {
                return;
            }

            // A write is recent for the next _delayTransactions transactions, in which its object may receive more
            // pieces.
            bool isRecent = blob.Id.Sequence + _delayTransactions > engine.Sequence;
            if (isRecent)
            {
                return;
            }

            // CanDestageInline requires the write to be the only extent of its chunk, so its index is 0.
            if (blob.Chunk is not null && CanDestageInline(blob))
            {
                DestageInPlace(blob.Chunk, extentIndex: 0, blob);
            }

            AdvancePastCandidate(blob);
        }
    }

    /// <summary>Drops a write that has been destaged or overwritten, and leaves any other to the destager.</summary>
    private void AdvancePastCandidate(StagedBlob blob)
    {
        if (blob.ExtentRefs == 0)
        {
            engine.Staging.Drop(blob);
        }
        else
        {
            engine.Staging.DeferToDestager(blob);
        }
    }

    /// <summary>Replaces a staged extent with a stored one that refers to the same data in the WAL file.</summary>
    /// <param name="extentIndex">The index of the chunk's extent that refers to this data.</param>
    public void DestageInPlace(Chunk chunk, int extentIndex, StagedBlob blob)
    {
        // Later writes may have replaced parts of the data, so only the range of the staged extent is kept.
        Extent staged = chunk.Extents[extentIndex];
        Extent wholeWrite = blob.ToStoredExtent(staged.Offset - staged.Position);
        Extent stored = wholeWrite.Slice(staged.Offset, staged.End);

        if (blob.ShouldCache)
        {
            int offsetInBlob = stored.Position - blob.Location!.Value.Position;
            ReadOnlySpan<byte> units = blob.Data.Slice(offsetInBlob, stored.StoredLength);
            engine.Cache.AddWrittenExtent(stored, engine.Segments[stored.Slot].Generation, units);
        }

        engine.Catalog.PutExtent(chunk, stored);
    }

    /// <summary>
    /// Whether the write is in a segment, and is used only as the sole extent of its object's first chunk, which is
    /// cached.
    /// </summary>
    private static bool CanDestageInline(StagedBlob blob)
    {
        if (blob.ExtentRefs != 1 || blob.Location is null)
        {
            return false;
        }

        Chunk? chunk = blob.Chunk;
        if (chunk is null || !chunk.IsCached || chunk.Id.Number != 0)
        {
            return false;
        }

        ReadOnlySpan<Extent> extents = chunk.Extents;
        return extents.Length == 1 && extents[0].IsStaged && extents[0].Write == blob.Id;
    }
}
