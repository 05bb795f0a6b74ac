using Cairn.Store.Reading;
using Cairn.Store.Segments;
using Cairn.Store.Staging;

namespace Cairn.Store.Extents;

/// <summary>
/// Counts what extents refer to as they come and go: bytes of data, live bytes of segments, uses of staged writes, units in the cache.
/// Under the store's lock.
/// </summary>
internal sealed class ExtentLedger(SegmentTable segments, StagingTable staging, UnitCache cache)
{
    public long DataBytes { get; private set; }

    public void In(Chunk chunk, in Extent extent)
    {
        if (extent.IsHole)
        {
            return;
        }

        DataBytes += extent.Length;
        if (extent.IsStored)
        {
            segments.Account(extent, +1);
        }
        else
        {
            staging.Refer(extent.Write, chunk.Uid, chunk.Number);
        }
    }

    /// <param name="gone">The part of the extent that is no longer referenced.</param>
    public void Out(in Extent extent, in Extent gone)
    {
        if (extent.IsHole)
        {
            return;
        }

        DataBytes -= extent.Length;
        if (extent.IsStored)
        {
            segments.Account(extent, -1);
            cache.Forget(gone, segments[gone.Slot].Generation);
        }
        else
        {
            staging.Forget(extent.Write);
        }
    }
}
