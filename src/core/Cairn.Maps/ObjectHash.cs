using System.Buffers;
using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using System.Text;
using Cairn.Common;

namespace Cairn.Maps;

/// <summary>
/// Maps an object name to a 32-bit hash and then to a PG, using Ceph's rjenkins string hash and <c>stable_mod</c>.
/// </summary>
/// <remarks>
/// Source: Bob Jenkins, "A hash function for hash table lookup" (1996), as Ceph applies it. Verified against
/// <c>crush-vectors/hash</c> and <c>osdmap</c>.
/// </remarks>
public static class ObjectHash
{
    private const byte NamespaceSeparator = 0x1f;
    private const int MaxStackBytes = 512;

    /// <summary>The arbitrary initial value of Jenkins's hash: the fractional part of the golden ratio.</summary>
    private const uint GoldenRatio = 0x9e3779b9;

    /// <summary>The hash consumes three 32-bit words at a time.</summary>
    private const int BlockBytes = 12;

    /// <summary>
    /// Computes the placement hash of an object from the UTF-8 bytes of its name, or of its namespace, the byte 0x1f
    /// and its name.
    /// </summary>
    public static uint Compute(string nspace, string name)
    {
        // Short names are encoded on the stack, and long ones in a pooled buffer.
        int maxBytes = Encoding.UTF8.GetMaxByteCount(nspace.Length + name.Length + 1);
        byte[]? rented = maxBytes > MaxStackBytes ? ArrayPool<byte>.Shared.Rent(maxBytes) : null;
        Span<byte> bytes = rented is null ? stackalloc byte[MaxStackBytes] : rented;

        int length = EncodeKey(nspace, name, bytes);
        uint hash = Rjenkins(bytes[..length]);
        if (rented is not null)
        {
            BufferRelease.ReturnToSharedPool(rented);
        }

        return hash;
    }

    /// <summary>Writes the bytes that are hashed for an object, and returns their number.</summary>
    private static int EncodeKey(string nspace, string name, Span<byte> bytes)
    {
        int length = 0;
        if (nspace.Length > 0)
        {
            length = Encoding.UTF8.GetBytes(nspace, bytes);
            bytes[length] = NamespaceSeparator;
            length++;
        }

        length += Encoding.UTF8.GetBytes(name, bytes[length..]);
        return length;
    }

    /// <summary>Computes the same hash from a namespace and name that are already UTF-8.</summary>
    public static uint Compute(ReadOnlySpan<byte> nspace, ReadOnlySpan<byte> name)
    {
        if (nspace.IsEmpty)
        {
            return Rjenkins(name);
        }

        byte[] bytes = new byte[nspace.Length + 1 + name.Length];
        nspace.CopyTo(bytes);
        bytes[nspace.Length] = NamespaceSeparator;
        name.CopyTo(bytes.AsSpan(nspace.Length + 1));
        return Rjenkins(bytes);
    }

    /// <summary>Computes Bob Jenkins's 1996 string hash, whose state is the three words a, b and c.</summary>
    public static uint Rjenkins(ReadOnlySpan<byte> key)
    {
        uint a = GoldenRatio;
        uint b = GoldenRatio;
        uint c = 0;
        uint totalLength = (uint)key.Length;

        // Each full block adds one little-endian word to each part of the state.
        while (key.Length >= BlockBytes)
        {
            a += BinaryPrimitives.ReadUInt32LittleEndian(key);
            b += BinaryPrimitives.ReadUInt32LittleEndian(key[4..]);
            c += BinaryPrimitives.ReadUInt32LittleEndian(key[8..]);
            Mix(ref a, ref b, ref c);
            key = key[BlockBytes..];
        }

        c += totalLength;
        AddPartialBlock(key, ref a, ref b, ref c);
        Mix(ref a, ref b, ref c);
        return c;
    }

    /// <summary>Adds the last bytes of a key to the state: bytes 0 to 3 to a, 4 to 7 to b, and the rest to c.</summary>
    private static void AddPartialBlock(ReadOnlySpan<byte> tail, ref uint a, ref uint b, ref uint c)
    {
        for (int i = tail.Length - 1; i >= 0; i--)
        {
            uint value = tail[i];
            if (i >= 8)
            {
                // Byte 8 goes into the second byte of c, because the first byte holds the length.
                c += value << ((i - 7) * 8);
            }
            else if (i >= 4)
            {
                b += value << ((i - 4) * 8);
            }
            else
            {
                a += value << (i * 8);
            }
        }
    }

    /// <summary>
    /// Maps a hash to one of <paramref name="count"/> PGs so that raising the count splits PGs and moves nothing else.
    /// </summary>
    public static uint StableMod(uint hash, uint count, uint mask) =>
        (hash & mask) < count ? hash & mask : hash & (mask >> 1);

    /// <summary>Returns the smallest 2^n - 1 that is at least <paramref name="count"/> - 1.</summary>
    public static uint GetPgNumMask(uint count) =>
        count <= 1 ? 0 : uint.MaxValue >> System.Numerics.BitOperations.LeadingZeroCount(count - 1);

    // Inlining keeps the three words in registers.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void Mix(ref uint a, ref uint b, ref uint c)
    {
        a = (a - b - c) ^ (c >> 13);
        b = (b - c - a) ^ (a << 8);
        c = (c - a - b) ^ (b >> 13);
        a = (a - b - c) ^ (c >> 12);
        b = (b - c - a) ^ (a << 16);
        c = (c - a - b) ^ (b >> 5);
        a = (a - b - c) ^ (c >> 3);
        b = (b - c - a) ^ (a << 10);
        c = (c - a - b) ^ (b >> 15);
    }
}
