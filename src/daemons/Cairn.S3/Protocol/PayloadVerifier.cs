using Google.Protobuf;

namespace Cairn.S3.Protocol;

/// <summary>Decodes a body, and checks it against everything that the headers claim about it.</summary>
internal sealed class PayloadVerifier : IDisposable
{
    private readonly Dictionary<string, S3Checksum> _hashes = [];
    private readonly ChunkDecoder? _decoder;
    private readonly byte[]? _md5;
    private readonly string? _sha256;
    private readonly string _algorithm;
    private readonly string? _checksum;

    /// <param name="algorithm">The checksum that a multipart upload requires.</param>
    /// <param name="hasChecksum">False if a checksum in the headers is not that of the body.</param>
    public PayloadVerifier(S3Request request, ChunkSigner? signer, string? algorithm = null, bool hasChecksum = true)
    {
        string form = request["x-amz-content-sha256"] ?? SignatureV4.UnsignedPayload;
        string? trailer = request["x-amz-trailer"]?.ToLowerInvariant();
        bool isSigned = form is "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" or "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER";
        bool isChunked = isSigned || form == "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
        _sha256 = isChunked || form == SignatureV4.UnsignedPayload ? null : form;
        Require(
            _sha256 is null || (form.Length == 64 && form.All(char.IsAsciiHexDigit)),
            InvalidArgument,
            "x-amz-content-sha256 is invalid."
        );
        Require(!isSigned || signer is not null, InvalidRequest, "Signed chunks need Signature Version 4.");
        Require(
            trailer is null
                || (form.EndsWith("-TRAILER", StringComparison.Ordinal) && trailer.HasPrefix(S3Checksum.HeaderPrefix)),
            InvalidRequest,
            "x-amz-trailer must name a checksum, and x-amz-content-sha256 must announce a trailer."
        );
        Require(
            isChunked || request["x-amz-decoded-content-length"] is null,
            InvalidRequest,
            "x-amz-content-sha256 does not announce chunks."
        );
        Length = isChunked
            ? S3Request.ParseCount("x-amz-decoded-content-length", request["x-amz-decoded-content-length"])
            : TryParseNumber(request["content-length"]);
        _md5 = TryParseBase64(request["content-md5"]);
        Require(
            request["content-md5"] is null || _md5 is { Length: 16 },
            InvalidDigest,
            "Content-MD5 is not the Base64 of 16 bytes."
        );

        (string? sent, _checksum) = hasChecksum ? S3Checksum.FindHeader(request) : default;
        if (sent is not null && S3Checksum.HasPlaceholder(request, sent))
        {
            _checksum = null;
        }

        Require(sent is null || trailer is null, InvalidRequest, "A request can have only one checksum.");
        sent ??= S3Checksum.ParseAlgorithm(trailer?[S3Checksum.HeaderPrefix.Length..]);
        string? announced = hasChecksum ? S3Checksum.ParseAlgorithm(request["x-amz-sdk-checksum-algorithm"]) : null;
        _algorithm = algorithm ?? sent ?? announced ?? S3Checksum.Default;
        Require(
            (sent ?? _algorithm) == _algorithm && (announced ?? _algorithm) == _algorithm,
            InvalidRequest,
            $"The checksum must be {_algorithm}."
        );
        IsChecksumRequested = (algorithm ?? sent ?? announced) is not null;
        foreach (string name in (string[])["MD5", _algorithm, _sha256 is null ? "MD5" : "SHA256"])
        {
            _hashes[name] = _hashes.GetValueOrDefault(name) ?? new(name);
        }

        _decoder = isChunked ? new(isSigned ? signer : null, trailer) : null;
    }

    /// <summary>The announced length of the decoded body.</summary>
    public long? Length { get; }

    public long Received { get; private set; }

    public bool IsChecksumRequested { get; }

    /// <summary>Set by <see cref="Finish"/>.</summary>
    public byte[]? Md5 { get; private set; }

    /// <summary>Set by <see cref="Finish"/>.</summary>
    public ChecksumRecord Checksum { get; } = new();

    /// <inheritdoc cref="ChunkDecoder.Decode"/>
    public (int Consumed, int Written) Decode(ReadOnlySpan<byte> input, Span<byte> output)
    {
        int length = Math.Min(input.Length, output.Length);
        (int consumed, int written) = _decoder?.Decode(input, output) ?? (length, length);
        input[..(_decoder is null ? length : 0)].CopyTo(output);
        Require(
            (Received += written) <= (Length ?? long.MaxValue),
            IncompleteBody,
            "The body is longer than announced."
        );
        foreach (S3Checksum hash in _hashes.Values)
        {
            hash.Append(output[..written]);
        }

        return (consumed, written);
    }

    /// <summary>Checks the body after its last byte.</summary>
    public void Finish()
    {
        string? expected = _decoder?.Finish() ?? _checksum;
        Dictionary<string, byte[]> actual = _hashes.ToDictionary(
            static hash => hash.Key,
            static hash => hash.Value.Finish()
        );
        Require(Received == (Length ?? Received), IncompleteBody, "The body is shorter than announced.");
        Require(
            _sha256?.Equals(Convert.ToHexString(actual["SHA256"]), StringComparison.OrdinalIgnoreCase) != false,
            XAmzContentSHA256Mismatch,
            "The body does not match x-amz-content-sha256."
        );
        Require(_md5?.SequenceEqual(actual["MD5"]) != false, BadDigest, "The body does not match Content-MD5.");
        Require(
            expected is null || expected == Convert.ToBase64String(actual[_algorithm]),
            BadDigest,
            $"The body does not match its {_algorithm}."
        );
        (Md5, Checksum.Algorithm, Checksum.Value) = (
            actual["MD5"],
            _algorithm,
            ByteString.CopyFrom(actual[_algorithm])
        );
    }

    public void Dispose()
    {
        _decoder?.Dispose();
        _hashes.Values.ToList().ForEach(static hash => hash.Dispose());
    }
}
