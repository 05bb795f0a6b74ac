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

    private readonly IncrementalHash? _secure = algorithm is ['M' or 'S', ..]
        ? IncrementalHash.CreateHash(new(algorithm))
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

    /// <returns>Null if the name is.</returns>
    public static string? ParseAlgorithm(string? name) =>
        name is null
            ? null
            : Array.Find(Algorithms, known => known.Equals(name, StringComparison.OrdinalIgnoreCase))
                ?? throw new S3Exception(
                    InvalidRequest,
                    $"The checksum algorithm must be one of {string.Join(", ", Algorithms)}."
                );

    /// <summary>Finds the checksum in the headers.</summary>
    public static (string? Algorithm, string? Value) FindHeader(S3Request request) =>
        request
            .Headers.Where(static h =>
                h.Key.HasPrefix(HeaderPrefix) && h.Key[HeaderPrefix.Length..] is not ("algorithm" or "mode" or "type")
            )
            .ToArray() switch
        {
            [] => default,
            [var only] => (ParseAlgorithm(only.Key[HeaderPrefix.Length..]), only.Value),
            _ => throw new S3Exception(InvalidRequest, "A request can have only one checksum."),
        };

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

    /// <summary>Computes the checksum of an object from those of its parts.</summary>
    public static ChecksumRecord Combine(string algorithm, bool isComposite, IReadOnlyList<Blob> parts)
    {
        using S3Checksum composite = new(algorithm);
        int bits = 8 * parts[0].Checksum.Length;
        ulong crc = 0;
        foreach (Blob part in parts)
        {
            composite.Append(part.Checksum.Span);
            crc = isComposite
                ? 0
                : Shift(algorithm, bits, crc, part.Size)
                    ^ (
                        bits == 32
                            ? BinaryPrimitives.ReadUInt32BigEndian(part.Checksum.Span)
                            : BinaryPrimitives.ReadUInt64BigEndian(part.Checksum.Span)
                    );
        }

        byte[] value = isComposite ? composite.Finish() : ToBytes(crc, bits);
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

    private static byte[] ToBytes(ulong value, int bits)
    {
        byte[] bytes = new byte[8];
        BinaryPrimitives.WriteUInt64BigEndian(bytes, value);
        return bytes[^(bits / 8)..];
    }

    /// <summary>
    /// Multiplies a CRC by x^(8 * length) modulo the reflected polynomial, which is the effect of appending that much
    /// data.
    /// </summary>
    private static ulong Shift(string algorithm, int bits, ulong crc, long length)
    {
        ulong polynomial = algorithm switch
        {
            "CRC32" => 0xEDB88320,
            "CRC32C" => 0x82F63B78,
            _ => 0x9A6C9329AC4BC9B5,
        };
        ulong one = 1UL << (bits - 1);
        for (ulong power = one >> 8; length > 0; length >>= 1, power = Multiply(power, power))
        {
            crc = (length & 1) == 0 ? crc : Multiply(crc, power);
        }

        return crc;

        ulong Multiply(ulong a, ulong b)
        {
            ulong product = 0;
            for (ulong bit = one; bit != 0; bit >>= 1, b = (b >> 1) ^ ((b & 1) * polynomial))
            {
                product ^= (a & bit) == 0 ? 0 : b;
            }

            return product;
        }
    }
}
