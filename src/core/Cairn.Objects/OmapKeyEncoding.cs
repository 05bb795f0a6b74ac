using System.Buffers;
using System.Text;
using System.Text.Unicode;

namespace Cairn.Objects;

/// <summary>
/// Converts between the bytes of an omap key and the string that represents it in memory. Valid UTF-8 is decoded. Any
/// other byte B becomes the unpaired surrogate U+DC00 + B, so every sequence of bytes has exactly one string.
/// </summary>
/// <remarks>Source: Python's PEP 383, "Non-decodable Bytes in System Character Interfaces".</remarks>
public static class OmapKeyEncoding
{
    private const int EscapeBase = 0xDC00;
    private const int MaxBytesPerChar = 3;
    private const int MaxStackChars = 256;

    /// <summary>
    /// Decodes an omap key. Each byte that is not valid UTF-8 becomes an unpaired surrogate, so that the key can be
    /// restored exactly.
    /// </summary>
    public static string GetString(ReadOnlySpan<byte> bytes)
    {
        if (Utf8.IsValid(bytes))
        {
            return Encoding.UTF8.GetString(bytes);
        }

        char[] chars = new char[bytes.Length];
        int length = 0;
        while (true)
        {
            OperationStatus status = Utf8.ToUtf16(
                bytes,
                chars.AsSpan(length),
                out int read,
                out int written,
                replaceInvalidSequences: false
            );
            length += written;
            if (status == OperationStatus.Done)
            {
                return new string(chars, 0, length);
            }

            // The decoder stopped at a byte that is not valid UTF-8.
            chars[length] = (char)(EscapeBase + bytes[read]);
            length++;
            bytes = bytes[(read + 1)..];
        }
    }

    /// <summary>
    /// Encodes an omap key (a key in an object's key-value map) as UTF-8. Keys may be binary, so their strings
    /// represent each byte that is invalid in UTF-8 as an unpaired surrogate, which this turns back into that byte.
    /// </summary>
    /// <param name="destination">It must have room for three bytes per character.</param>
    /// <returns>The number of bytes written.</returns>
    public static int GetBytes(ReadOnlySpan<char> key, Span<byte> destination)
    {
        int length = 0;
        while (true)
        {
            OperationStatus status = Utf8.FromUtf16(
                key,
                destination[length..],
                out int read,
                out int written,
                replaceInvalidSequences: false
            );
            length += written;
            if (status == OperationStatus.Done)
            {
                return length;
            }

            // The destination has room, so only an unpaired surrogate can stop the encoder. Its low byte is the raw
            // byte.
            destination[length] = (byte)key[read];
            length++;
            key = key[(read + 1)..];
        }
    }

    public static byte[] GetBytes(ReadOnlySpan<char> key)
    {
        int maxBytes = MaxBytesPerChar * key.Length;
        Span<byte> bytes = key.Length <= MaxStackChars ? stackalloc byte[maxBytes] : new byte[maxBytes];
        int length = GetBytes(key, bytes);
        return bytes[..length].ToArray();
    }

    public static int GetByteCount(string key) =>
        IsBinary(key) ? GetBytes(key).Length : Encoding.UTF8.GetByteCount(key);

    /// <summary>Whether the string has an unpaired surrogate, and so cannot be encoded as UTF-8.</summary>
    public static bool IsBinary(string key)
    {
        ReadOnlySpan<char> rest = key;
        while (true)
        {
            int surrogate = rest.IndexOfAnyInRange('\uD800', '\uDFFF');
            if (surrogate < 0)
            {
                return false;
            }

            bool isPaired = surrogate + 1 < rest.Length && char.IsSurrogatePair(rest[surrogate], rest[surrogate + 1]);
            if (!isPaired)
            {
                return true;
            }

            rest = rest[(surrogate + 2)..];
        }
    }

    /// <summary>Whether <see cref="GetString"/> can return this string.</summary>
    public static bool IsValid(string key) => !IsBinary(key) || GetString(GetBytes(key)) == key;

    /// <summary>Returns the first key after all keys with this prefix, or null if there is none.</summary>
    public static string? GetPrefixEnd(string prefix)
    {
        // The result is the prefix up to its last byte that can be incremented, with that byte incremented.
        Span<byte> end = GetBytes(prefix).AsSpan().TrimEnd(byte.MaxValue);
        if (end.IsEmpty)
        {
            return null;
        }

        end[^1]++;
        return GetString(end);
    }
}
