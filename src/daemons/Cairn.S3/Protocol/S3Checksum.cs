using System.Buffers.Binary;
using System.IO.Hashing;
using System.Security.Cryptography;
using Google.Protobuf;

namespace Cairn.S3.Protocol;

/// <summary>Computes one of S3's checksums.</summary>
/// <remarks>Source: Amazon S3 User Guide, "Checking object integrity".</remarks>
internal sealed class S3Checksum(string algorithm) : IDisposable
{
    /// <summary>What is stored if the client sends no checksum.</summary>
    public const string Default = "CRC64NVME";

    public const string HeaderPrefix = "x-amz-checksum-";

    public static readonly string[] Algorithms =
    [
        "CRC32",
        "CRC32C",
        Default,
        "MD5",
        "SHA1",
        "SHA256",
        "SHA512",
        "XXHASH3",
        "XXHASH64",
        "XXHASH128",
    ];

    // An algorithm uses exactly one of these two. The cryptographic ones are MD5 and the SHA family.
    private readonly IncrementalHash? _secure =
        algorithm.StartsWith('M') || algorithm.StartsWith('S')
            ? IncrementalHash.CreateHash(new HashAlgorithmName(algorithm))
            : null;

    private readonly NonCryptographicHashAlgorithm? _fast = algorithm switch
    {
        "CRC32" => new Crc32(),
        "CRC32C" => new Crc32(Crc32ParameterSet.Crc32C),
        Default => new Crc64(Crc64ParameterSet.Nvme),
        "XXHASH3" => new XxHash3(),
        "XXHASH64" => new XxHash64(),
        "XXHASH128" => new XxHash128(),
        _ => null,
    };

    public string Algorithm => algorithm;

    public static bool IsCrc(string algorithm) => algorithm.HasPrefix("CRC");

    public static string GetHeader(string algorithm) => HeaderPrefix + algorithm.ToLowerInvariant();

    /// <returns>The algorithm as it is spelled in <see cref="Algorithms"/>, or null if the name is null.</returns>
    public static string? ParseAlgorithm(string? name)
    {
        if (name is null)
        {
            return null;
        }

        string? algorithm = Array.Find(Algorithms, known => known.Equals(name, StringComparison.OrdinalIgnoreCase));
        if (algorithm is null)
        {
            string choices = string.Join(", ", Algorithms);
            throw new S3Exception(InvalidRequest, $"The checksum algorithm must be one of {choices}.");
        }

        return algorithm;
    }

    /// <summary>Finds the checksum in the headers. Both parts of the result are null if there is none.</summary>
    public static (string? Algorithm, string? Value) FindHeader(S3Request request)
    {
        string[] names = [.. request.Headers.Keys.Where(IsValueHeader)];
        if (names.Length == 0)
        {
            return (null, null);
        }

        Require(names.Length == 1, InvalidRequest, "A request can have only one checksum.");
        string name = names[0];
        return (ParseAlgorithm(name[HeaderPrefix.Length..]), request[name]);
    }

    /// <summary>
    /// Whether an SDK has computed the checksum in a presigned URL without having the body. The AWS SDK for JavaScript
    /// does that by default, and the result is the checksum of an empty body.
    /// </summary>
    public static bool HasPlaceholder(S3Request request, string algorithm)
    {
        if (request.GetQuery("X-Amz-Signature") is null || request.GetQuery("x-amz-sdk-checksum-algorithm") is null)
        {
            return false;
        }

        using S3Checksum empty = new(algorithm);
        return request.GetQuery(GetHeader(algorithm)) == Convert.ToBase64String(empty.Finish());
    }

    /// <summary>
    /// Computes the checksum of an object from those of its parts. A composite checksum is the checksum of the parts'
    /// checksums. Otherwise the algorithm is a CRC, and the result is the CRC of the object's data.
    /// </summary>
    public static ChecksumRecord Combine(string algorithm, bool isComposite, IReadOnlyList<Blob> parts)
    {
        byte[] value = isComposite ? HashChecksums(algorithm, parts) : ConcatenateCrcs(algorithm, parts);
        return new()
        {
            Algorithm = algorithm,
            IsComposite = isComposite,
            Value = ByteString.CopyFrom(value),
        };
    }

    public void Append(ReadOnlySpan<byte> data)
    {
        _secure?.AppendData(data);
        _fast?.Append(data);
    }

    public byte[] Finish() =>
        _fast switch
        {
            Crc32 crc => ToBytes(crc.GetCurrentHashAsUInt32(), 32),
            Crc64 crc => ToBytes(crc.GetCurrentHashAsUInt64(), 64),
            _ => _fast?.GetCurrentHash() ?? _secure!.GetHashAndReset(),
        };

    public void Dispose() => _secure?.Dispose();

    /// <summary>Whether a header contains a checksum, as opposed to an option that has the same prefix.</summary>
    private static bool IsValueHeader(string name) =>
        name.HasPrefix(HeaderPrefix) && name[HeaderPrefix.Length..] is not ("algorithm" or "mode" or "type");

    private static byte[] HashChecksums(string algorithm, IReadOnlyList<Blob> parts)
    {
        using S3Checksum composite = new(algorithm);
        foreach (Blob part in parts)
        {
            composite.Append(part.Checksum.Span);
        }

        return composite.Finish();
    }

    private static byte[] ConcatenateCrcs(string algorithm, IReadOnlyList<Blob> parts)
    {
        int bits = 8 * parts[0].Checksum.Length;
        ulong crc = 0;
        foreach (Blob part in parts)
        {
            ulong partCrc =
                bits == 32
                    ? BinaryPrimitives.ReadUInt32BigEndian(part.Checksum.Span)
                    : BinaryPrimitives.ReadUInt64BigEndian(part.Checksum.Span);
            crc = Shift(algorithm, bits, crc, part.Size) ^ partCrc;
        }

        return ToBytes(crc, bits);
    }

    private static byte[] ToBytes(ulong value, int bits)
    {
        byte[] bytes = new byte[8];
        BinaryPrimitives.WriteUInt64BigEndian(bytes, value);
        return bytes[^(bits / 8)..];
    }

    /// <summary>
    /// Returns the contribution of a CRC to that of longer data, in which this many bytes follow. That is the CRC
    /// multiplied by x^(8 * length), modulo the polynomial of the algorithm.
    /// </summary>
    private static ulong Shift(string algorithm, int bits, ulong crc, long length)
    {
        ulong polynomial = GetReflectedPolynomial(algorithm);

        // In the reflected representation, the highest bit is x^0, and each shift to the right multiplies by x. So
        // "one" is the polynomial 1, which also shows Multiply the width of the CRC, and one >> 8 is x^8.
        ulong one = 1UL << (bits - 1);

        // This is exponentiation by squaring: the power is x^8 for one byte, then x^16 for two, and so on. Each bit
        // that is set in the length multiplies the CRC by its power.
        ulong power = one >> 8;
        while (length > 0)
        {
            if ((length & 1) != 0)
            {
                crc = Multiply(crc, power, one, polynomial);
            }

            length >>= 1;
            power = Multiply(power, power, one, polynomial);
        }

        return crc;
    }

    private static ulong GetReflectedPolynomial(string algorithm) =>
        algorithm switch
        {
            "CRC32" => 0xEDB88320,
            "CRC32C" => 0x82F63B78,
            _ => 0x9A6C9329AC4BC9B5, // CRC64NVME
        };

    /// <summary>Multiplies two reflected polynomials modulo a third.</summary>
    /// <param name="one">The bit that stands for x^0.</param>
    private static ulong Multiply(ulong left, ulong right, ulong one, ulong polynomial)
    {
        ulong product = 0;
        for (ulong bit = one; bit != 0; bit >>= 1)
        {
            if ((left & bit) != 0)
            {
                product ^= right;
            }

            // The next bit stands for the next power of x, so the other factor is multiplied by x and reduced.
            ulong overflow = right & 1;
            right = (right >> 1) ^ (overflow * polynomial);
        }

        return product;
    }
}
