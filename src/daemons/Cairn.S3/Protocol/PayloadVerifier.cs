using System.Security.Cryptography;
using Google.Protobuf;

namespace Cairn.S3.Protocol;

/// <summary>Decodes a body, and checks it against everything that the headers claim about it.</summary>
internal sealed class PayloadVerifier : IDisposable
{
    private const string DecodedLengthHeader = "x-amz-decoded-content-length";

    /// <summary>The hashes that are computed over the decoded body, by algorithm.</summary>
    private readonly Dictionary<string, S3Checksum> _hashes = [];

    /// <summary>Null unless the body is in the aws-chunked encoding.</summary>
    private readonly ChunkDecoder? _decoder;

    private readonly byte[]? _expectedMd5;
    private readonly string? _expectedSha256;
    private readonly string _checksumAlgorithm;

    /// <summary>The checksum in the headers. One in a trailer is known only at the end of the body.</summary>
    private readonly string? _expectedHeaderChecksum;

    /// <summary>Parses what the headers claim about the body, and prepares the hashes that will verify it.</summary>
    /// <param name="algorithm">The checksum that a multipart upload requires.</param>
    /// <param name="hasChecksum">False if a checksum in the headers is not that of the body.</param>
    public PayloadVerifier(S3Request request, ChunkSigner? signer, string? algorithm = null, bool hasChecksum = true)
    {
        // This header is either the SHA-256 of the body, or a keyword that says how the body is encoded and signed.
        string contentSha256 = request["x-amz-content-sha256"] ?? SignatureV4.UnsignedPayload;
        bool hasSignedChunks = AnnouncesSignedChunks(contentSha256);
        bool isChunked = hasSignedChunks || contentSha256 == "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
        _expectedSha256 = isChunked ? null : ParseExpectedSha256(contentSha256);

        Require(!hasSignedChunks || signer is not null, InvalidRequest, "Signed chunks need Signature Version 4.");

        // A chunked body can end with a trailer, which is a checksum header that is sent after the data.
        string? trailer = ParseTrailerName(request, contentSha256);
        Length = isChunked ? ParseDecodedLength(request) : ParsePlainLength(request);
        _expectedMd5 = ParseContentMd5(request);

        // Besides the SHA-256 and the MD5, S3 has a third checksum, which is stored with the object.
        ChecksumChoice checksum = ChooseChecksum(request, trailer, algorithm, hasChecksum);
        IsChecksumRequested = checksum.Algorithm is not null;
        _checksumAlgorithm = checksum.Algorithm ?? S3Checksum.Default;
        _expectedHeaderChecksum = checksum.ExpectedValue;

        AddRequiredHashes();

        if (isChunked)
        {
            _decoder = new ChunkDecoder(hasSignedChunks ? signer : null, trailer);
        }
    }

    /// <summary>The announced length of the decoded body.</summary>
    public long? Length { get; }

    public long Received { get; private set; }

    public bool IsChecksumRequested { get; }

    /// <summary>The MD5 of the body. It is null until <see cref="Finish"/> has succeeded.</summary>
    public byte[]? Md5 { get; private set; }

    /// <summary>The checksum of the body. It is empty until <see cref="Finish"/> has succeeded.</summary>
    public ChecksumRecord Checksum { get; } = new();

    /// <inheritdoc cref="ChunkDecoder.Decode"/>
    public (int Consumed, int Written) Decode(ReadOnlySpan<byte> input, Span<byte> output)
    {
        (int consumed, int written) = _decoder is null ? Copy(input, output) : _decoder.Decode(input, output);
        Received += written;
        Require(Length is null || Received <= Length, IncompleteBody, "The body is longer than announced.");

        foreach (S3Checksum hash in _hashes.Values)
        {
            hash.Append(output[..written]);
        }

        return (consumed, written);
    }

    /// <summary>
    /// Checks the length and the digests of the body after its last byte. If all match, it sets the MD5 and the
    /// checksum.
    /// </summary>
    public void Finish()
    {
        // The expected checksum is in the trailer of a chunked body, in the headers, or nowhere.
        string? trailerChecksum = _decoder?.Finish();
        string? expectedChecksum = trailerChecksum ?? _expectedHeaderChecksum;
        Dictionary<string, byte[]> digests = _hashes.ToDictionary(
            static hash => hash.Key,
            static hash => hash.Value.Finish()
        );
        Require(Length is null || Received == Length, IncompleteBody, "The body is shorter than announced.");

        if (_expectedSha256 is not null)
        {
            RequireSameSha256(_expectedSha256, actual: digests["SHA256"]);
        }

        byte[] md5 = digests["MD5"];
        Require(
            _expectedMd5 is null || _expectedMd5.SequenceEqual(md5),
            BadDigest,
            "The body does not match Content-MD5."
        );

        byte[] checksum = digests[_checksumAlgorithm];
        Require(
            expectedChecksum is null || expectedChecksum == Convert.ToBase64String(checksum),
            BadDigest,
            $"The body does not match its {_checksumAlgorithm}."
        );

        Md5 = md5;
        Checksum.Algorithm = _checksumAlgorithm;
        Checksum.Value = ByteString.CopyFrom(checksum);
    }

    public void Dispose()
    {
        _decoder?.Dispose();
        foreach (S3Checksum hash in _hashes.Values)
        {
            hash.Dispose();
        }
    }

    private static bool AnnouncesSignedChunks(string contentSha256) =>
        contentSha256 is "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" or "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER";

    /// <returns>The SHA-256 that a body without chunks must have, or null if the body is unsigned.</returns>
    private static string? ParseExpectedSha256(string contentSha256)
    {
        if (contentSha256 == SignatureV4.UnsignedPayload)
        {
            return null;
        }

        Require(IsSha256(contentSha256), InvalidArgument, "x-amz-content-sha256 is invalid.");
        return contentSha256;
    }

    private static bool IsSha256(string text) =>
        text.Length == 2 * SHA256.HashSizeInBytes && text.All(char.IsAsciiHexDigit);

    /// <returns>The lowercase name of the header that will follow the body, or null if none will.</returns>
    private static string? ParseTrailerName(S3Request request, string contentSha256)
    {
        string? trailer = request["x-amz-trailer"]?.ToLowerInvariant();
        if (trailer is null)
        {
            return null;
        }

        bool isAnnounced = contentSha256.EndsWith("-TRAILER", StringComparison.Ordinal);
        Require(
            isAnnounced && trailer.HasPrefix(S3Checksum.HeaderPrefix),
            InvalidRequest,
            "x-amz-trailer must name a checksum, and x-amz-content-sha256 must announce a trailer."
        );
        return trailer;
    }

    private static long? ParseDecodedLength(S3Request request) =>
        S3Request.ParseCount(DecodedLengthHeader, request[DecodedLengthHeader]);

    private static long? ParsePlainLength(S3Request request)
    {
        Require(request[DecodedLengthHeader] is null, InvalidRequest, "x-amz-content-sha256 does not announce chunks.");
        return TryParseNumber(request["content-length"]);
    }

    private static byte[]? ParseContentMd5(S3Request request)
    {
        string? header = request["content-md5"];
        if (header is null)
        {
            return null;
        }

        byte[]? md5 = TryParseBase64(header);
        Require(md5?.Length == MD5.HashSizeInBytes, InvalidDigest, "Content-MD5 is not the Base64 of 16 bytes.");
        return md5;
    }

    /// <summary>
    /// Determines the checksum of a body. A multipart upload can require an algorithm, the request can send a checksum
    /// in its headers or its trailer, and an SDK can announce an algorithm. All of these must agree.
    /// </summary>
    private static ChecksumChoice ChooseChecksum(
        S3Request request,
        string? trailer,
        string? requiredAlgorithm,
        bool headersDescribeBody
    )
    {
        ChecksumChoice sent = FindSentChecksum(request, trailer, headersDescribeBody);

        string? announcedAlgorithm = headersDescribeBody
            ? S3Checksum.ParseAlgorithm(request["x-amz-sdk-checksum-algorithm"])
            : null;

        string? algorithm = requiredAlgorithm ?? sent.Algorithm ?? announcedAlgorithm;
        RequireSameAlgorithm(algorithm, sent.Algorithm);
        RequireSameAlgorithm(algorithm, announcedAlgorithm);
        return new ChecksumChoice(algorithm, sent.ExpectedValue);
    }

    /// <summary>Finds the checksum in the headers, or the algorithm of the one that the trailer will have.</summary>
    private static ChecksumChoice FindSentChecksum(S3Request request, string? trailerName, bool headersDescribeBody)
    {
        string? algorithm = null;
        string? value = null;
        if (headersDescribeBody)
        {
            (algorithm, value) = FindChecksum(request);
        }

        if (trailerName is not null)
        {
            Require(algorithm is null, InvalidRequest, "A request can have only one checksum.");
            algorithm = S3Checksum.ParseAlgorithm(trailerName[S3Checksum.HeaderPrefix.Length..]);
        }

        return new ChecksumChoice(algorithm, value);
    }

    /// <summary>Finds the checksum in the headers. A placeholder selects the algorithm, but has no value.</summary>
    private static (string? Algorithm, string? Value) FindChecksum(S3Request request)
    {
        (string? algorithm, string? value) = S3Checksum.FindHeader(request);
        bool isPlaceholder = algorithm is not null && S3Checksum.HasPlaceholder(request, algorithm);
        return (algorithm, isPlaceholder ? null : value);
    }

    private static (int Consumed, int Written) Copy(ReadOnlySpan<byte> input, Span<byte> output)
    {
        int length = Math.Min(input.Length, output.Length);
        input[..length].CopyTo(output);
        return (length, length);
    }

    private static void RequireSameAlgorithm(string? chosen, string? other)
    {
        if (other is not null && other != chosen)
        {
            throw new S3Exception(InvalidRequest, $"The checksum must be {chosen}.");
        }
    }

    /// <summary>Refuses a body whose SHA-256 is not the one in x-amz-content-sha256.</summary>
    private static void RequireSameSha256(string expectedHex, byte[] actual)
    {
        string sha256 = Convert.ToHexString(actual);
        Require(
            expectedHex.Equals(sha256, StringComparison.OrdinalIgnoreCase),
            XAmzContentSHA256Mismatch,
            "The body does not match x-amz-content-sha256."
        );
    }

    /// <summary>Adds the hashes that verification needs. The MD5 is always one, because the ETag needs it.</summary>
    private void AddRequiredHashes()
    {
        AddHash("MD5");
        AddHash(_checksumAlgorithm);
        if (_expectedSha256 is not null)
        {
            AddHash("SHA256");
        }
    }

    private void AddHash(string algorithm)
    {
        if (!_hashes.ContainsKey(algorithm))
        {
            _hashes[algorithm] = new S3Checksum(algorithm);
        }
    }

    /// <param name="Algorithm">Null if neither the request nor its upload chooses one.</param>
    /// <param name="ExpectedValue">The checksum in the headers, or null if they have none.</param>
    private readonly record struct ChecksumChoice(string? Algorithm, string? ExpectedValue);
}
