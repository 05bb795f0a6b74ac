using System.Security.Cryptography;
using System.Text;

namespace Cairn.S3.Protocol;

/// <summary>A claim that a request was made by the holder of an access key.</summary>
internal abstract class RequestSignature(string accessKey)
{
    public const string SessionTokenHeader = "x-amz-security-token";

    protected const long MaxSkewMs = 15 * 60_000;

    public string AccessKey => accessKey;

    /// <summary>The token that comes with a temporary access key. It is null or empty for any other key.</summary>
    public string? SessionToken { get; set; }

    /// <summary>
    /// The x-amz-* fields that this signature consists of, by condition key. A request may carry others, unverified.
    /// </summary>
    public Dictionary<string, string> PolicyValues { get; } = [];

    /// <summary>Parses the signature, and checks everything that does not need the secret key.</summary>
    /// <returns>Null if the request is anonymous.</returns>
    public static RequestSignature? Parse(S3Request request, long nowMs)
    {
        RequestSignature? signature = ParseAnyVersion(request, nowMs);

        // Parsing a URL of version 2 has turned its parameter into a header.
        signature?.SessionToken = request[SessionTokenHeader] ?? request.GetQuery("X-Amz-Security-Token");
        return signature;
    }

    private static RequestSignature? ParseAnyVersion(S3Request request, long nowMs)
    {
        string? header = request["authorization"];
        bool isPresignedV4 = request.Query.ContainsKey("X-Amz-Algorithm");
        bool isPresignedV2 = request.Query.ContainsKey("AWSAccessKeyId");
        int signatureCount = (header is not null ? 1 : 0) + (isPresignedV4 ? 1 : 0) + (isPresignedV2 ? 1 : 0);
        Require(signatureCount <= 1, InvalidArgument, "A request can have only one signature.");

        if (header is not null)
        {
            return ParseHeader(request, header, nowMs);
        }

        if (isPresignedV4)
        {
            return SignatureV4.FromQuery(request, nowMs);
        }

        if (isPresignedV2)
        {
            return SignatureV2.FromQuery(request, nowMs);
        }

        return null;
    }

    /// <returns>The signer of the body's chunks, if this kind of signature has one.</returns>
    /// <exception cref="S3Exception">The signature is wrong.</exception>
    public abstract ChunkSigner? Verify(SigningSecret secret);

    /// <summary>Compares signatures in constant time.</summary>
    public static bool AreEqual(string expected, string actual) =>
        CryptographicOperations.FixedTimeEquals(Encoding.UTF8.GetBytes(expected), Encoding.UTF8.GetBytes(actual));

    public static void RequireMatch(bool isMatch) =>
        Require(
            isMatch,
            SignatureDoesNotMatch,
            "The signature does not match. Check the secret key and the signing method."
        );

    /// <summary>Requires the time of a request to be valid and close to the present, and returns it.</summary>
    protected static long CheckTime(long? timeMs, long nowMs)
    {
        Require(timeMs >= 0, AccessDenied, "A signed request needs a valid Date or x-amz-date header.");
        Require(
            Math.Abs(timeMs.Value - nowMs) <= MaxSkewMs,
            RequestTimeTooSkewed,
            "The time of the request differs by more than 15 minutes from the server's, "
                + $"which is {FormatIsoTime(nowMs)}."
        );
        return timeMs.Value;
    }

    private static RequestSignature ParseHeader(S3Request request, string header, long nowMs)
    {
        if (header.HasPrefix($"{SignatureV4.Algorithm} "))
        {
            return SignatureV4.FromHeader(request, header, nowMs);
        }

        if (header.HasPrefix("AWS "))
        {
            return SignatureV2.FromHeader(request, header, nowMs);
        }

        S3Error error = header.Length == 0 ? AccessDenied : InvalidArgument;
        throw new S3Exception(error, "The authorization type is not supported.");
    }
}
