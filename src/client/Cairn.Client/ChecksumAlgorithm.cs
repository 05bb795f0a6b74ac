namespace Cairn.Client;

/// <summary>The algorithms of <see cref="ObjectOperation.Checksum"/>.</summary>
public enum ChecksumAlgorithm
{
    /// <summary>
    /// CRC-32C, in 4 bytes. The seed is the checksum of the preceding data. librados inverts the seed and the result.
    /// </summary>
    Crc32C = 1,

    /// <summary>xxHash32, in 4 bytes.</summary>
    XxHash32 = 2,

    /// <summary>xxHash64, in 8 bytes.</summary>
    XxHash64 = 3,
}
