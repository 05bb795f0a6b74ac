using Cairn.Objects;

namespace Cairn.Client;

/// <summary>
/// Converts binary omap keys to and from the strings that all omap methods use. The cluster stores and sorts the bytes.
/// A key that is valid UTF-8 is that text. In any other, an unpaired surrogate stands for each remaining byte, so
/// convert it back before you print it.
/// </summary>
public static class OmapKey
{
    /// <summary>Converts bytes to a key.</summary>
    /// <param name="bytes">Any bytes. A key can have up to 4,096 bytes.</param>
    /// <returns>The key.</returns>
    public static string FromBytes(ReadOnlySpan<byte> bytes) => OmapKeyEncoding.GetString(bytes);

    /// <summary>Converts a key to bytes.</summary>
    /// <param name="key">The key.</param>
    /// <returns>The bytes.</returns>
    /// <exception cref="ArgumentException">No bytes convert to this string.</exception>
    public static byte[] ToBytes(string key)
    {
        ArgumentNullException.ThrowIfNull(key);
        if (!OmapKeyEncoding.IsValid(key))
        {
            throw new ArgumentException("invalid omap key", nameof(key));
        }

        return OmapKeyEncoding.GetBytes(key);
    }
}
