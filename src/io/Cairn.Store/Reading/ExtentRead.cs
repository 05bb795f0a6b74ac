using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Segments;

namespace Cairn.Store.Reading;

/// <summary>One piece of a read that must come from the disk.</summary>
/// <param name="ResultOffset">The offset of the piece in the result.</param>
internal readonly record struct ExtentRead(Segment Segment, IBlockFile File, Extent Extent, int ResultOffset)
{
    /// <summary>
    /// Returns the checksums of the result's full blocks if the pieces cover the entire result and their units are
    /// block-aligned in it; otherwise null.
    /// </summary>
    public static uint[]? GetChecksums(List<ExtentRead> pieces, int count)
    {
        uint[] checksums = new uint[count / ExtentLayout.UnitBytes];
        int coveredBytes = 0;
        foreach (ExtentRead piece in pieces)
        {
            Extent extent = piece.Extent;
            bool followsPrevious = piece.ResultOffset == coveredBytes;
            bool isUnitAligned = coveredBytes % ExtentLayout.UnitBytes == 0 && extent.Skip == 0;
            if (!followsPrevious || !isUnitAligned)
            {
                return null;
            }

            int fullUnits = extent.Length / ExtentLayout.UnitBytes;
            int firstUnit = coveredBytes / ExtentLayout.UnitBytes;
            extent.Checksums[..fullUnits].CopyTo(checksums.AsSpan(firstUnit));
            coveredBytes += extent.Length;
        }

        return coveredBytes == count ? checksums : null;
    }
}
