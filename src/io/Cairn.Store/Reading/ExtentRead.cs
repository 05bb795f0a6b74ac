using Cairn.Store.Devices;
using Cairn.Store.Extents;
using Cairn.Store.Segments;

namespace Cairn.Store.Reading;

/// <summary>One piece of a read that must come from the disk.</summary>
/// <param name="ResultOffset">The offset of the piece in the result.</param>
internal readonly record struct ExtentRead(Segment Segment, IBlockFile File, Extent Extent, int ResultOffset)
{
    /// <summary>
    /// Reuses the stored checksums of the pieces of a read as those of its <paramref name="count"/>-byte result. Each
    /// covers a 4 KiB unit, and a partial last unit gets none. It returns null unless the pieces cover the whole result
    /// and each starts at a unit boundary, both on disk (<c>Skip</c> is 0) and in the result.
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
