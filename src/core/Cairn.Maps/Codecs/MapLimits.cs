namespace Cairn.Maps.Codecs;

/// <summary>
/// Limits on what a decoder accepts, so that a few corrupt bytes cannot cause gigabytes to be allocated.
/// </summary>
internal static class MapLimits
{
    /// <summary>A hundred times the largest planned cluster size.</summary>
    private const uint MaxOsds = 1_000_000;

    public static int ValidateMaxOsd(uint maxOsd)
    {
        if (maxOsd > MaxOsds)
        {
            throw new MapFormatException($"max_osd {maxOsd} exceeds the limit of {MaxOsds}");
        }

        return (int)maxOsd;
    }
}
