using Cairn.Store.Reading;
using Cairn.Store.Segments;
using Cairn.Store.Staging;

namespace Cairn.Store.Extents;

/// <summary>
/// Accounts for extents as they are added and removed: data bytes, live bytes per segment, references to staged writes,
/// and cached units. Guarded by the store's lock.
/// </summary>
internal sealed class ExtentAccounting(
    SegmentTable segments,
    SegmentRecords records,
    StagingTable staging,
    DataBlockCache cache
)
{
    public long DataBytes { get; set; }

    public void Add(Chunk chunk, in Extent extent)
    {
        if (extent.IsHole)
        {
            return;
        }

        DataBytes += extent.Length;
        if (extent.IsStored)
        {
            Segment segment = segments.AdjustLiveBytes(extent.Slot, extent.Length);
            records.OnUsageChanged(segment);
        }
        else if (extent.IsStaged)
        {
            staging.AddReference(extent.Write, chunk.Id);
        }
    }

    /// <param name="released">The part of the extent that is no longer referenced.</param>
    public void Remove(in Extent extent, in Extent released)
    {
        if (extent.IsHole)
        {
            return;
        }

        DataBytes -= extent.Length;
        if (extent.IsStored)
        {
            Segment segment = segments.AdjustLiveBytes(extent.Slot, -extent.Length);
            records.OnUsageChanged(segment);
            cache.Invalidate(released, segments[released.Slot].Generation);
        }
        else if (extent.IsStaged)
        {
            staging.RemoveReference(extent.Write);
        }
    }
}
