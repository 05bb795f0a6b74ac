namespace Cairn.Maps.Codecs;

/// <summary>
/// Limits on what a decoder accepts, so that a few corrupt bytes cannot cause gigabytes to be allocated.
/// </summary>
internal static class MapLimits
{
    /// <summary>A hundred times the largest planned cluster size.</summary>
    private const uint MaxOsds = 1_000_000;

    /// <summary>This is far more than the monitors allow. The OSDs of a PG are computed on the stack.</summary>
    private const uint MaxPoolSize = 1024;

    public static int ValidatePoolSize(uint size)
    {
        if (size > MaxPoolSize)
        {
            throw new MapFormatException($"the pool size {size} exceeds the limit of {MaxPoolSize}");
        }

        return (int)size;
    }

    public static int ValidateMaxOsd(uint maxOsd)
    {
        if (maxOsd > MaxOsds)
        {
            throw new MapFormatException($"max_osd {maxOsd} exceeds the limit of {MaxOsds}");
        }

        return (int)maxOsd;
    }
}
