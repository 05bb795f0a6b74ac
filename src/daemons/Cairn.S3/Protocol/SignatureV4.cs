using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace Cairn.S3.Protocol;

/// <summary>Signature Version 4. Any region is accepted.</summary>
/// <remarks>Source: Amazon S3 API Reference, "Authenticating Requests (AWS Signature Version 4)".</remarks>
internal sealed class SignatureV4 : RequestSignature
{
    public const string Algorithm = "AWS4-HMAC-SHA256";
    public const string UnsignedPayload = "UNSIGNED-PAYLOAD";

    private const long MaxLifetimeSeconds = 7 * 86_400;

    private static readonly string[] QueryFields =
    [
        "Algorithm",
        "Credential",
        "Date",
        "Expires",
        "Signature",
        "SignedHeaders",
    ];

    private readonly string[] _scope;
    private readonly string _time;
    private readonly string _signature;
    private readonly Func<SignatureV4, IEnumerable<string>> _getSignedTexts;

    private SignatureV4(
        string[] credential,
        long timeMs,
        string signature,
        Func<SignatureV4, IEnumerable<string>> getSignedTexts
    )
        : base(credential[0])
    {
        _time = DateTimeOffset
            .FromUnixTimeMilliseconds(timeMs)
            .ToString("yyyyMMdd'T'HHmmss'Z'", CultureInfo.InvariantCulture);
        (_scope, _signature, _getSignedTexts) = (credential[1..], signature, getSignedTexts);
        Require(
            _scope is [var date, _, "s3", "aws4_request"] && date == _time[..8],
            AuthorizationHeaderMalformed,
            "The credential must be ACCESS-KEY/DATE/REGION/s3/aws4_request, with the date of the request."
        );
    }

    private string TimeAndScope => $"{_time}\n{string.Join('/', _scope)}";

    public static SignatureV4 FromHeader(S3Request request, string header, long nowMs)
    {
        string[] fields = header[Algorithm.Length..].Split([',', ' '], StringSplitOptions.RemoveEmptyEntries);
        string GetField(string name) =>
            Array.Find(fields, field => field.HasPrefix(name))?[name.Length..]
            ?? throw new S3Exception(AuthorizationHeaderMalformed, $"The authorization header lacks '{name}'.");
        long time = CheckTime(
            request["x-amz-date"] is { } date
                ? TryParseIsoTime(date)
                : TryParseHttpTime(request["date"]) ?? TryParseIsoTime(request["date"]),
            nowMs
        );
        string payload = request["x-amz-content-sha256"]
            ?? throw new S3Exception(InvalidRequest, "The header x-amz-content-sha256 is missing.");
        SignatureV4 result = Create(
            request,
            GetField("Credential="),
            time,
            GetField("SignedHeaders="),
            GetField("Signature="),
            payload
        );
        if (request["x-amz-date"] is { } signedDate)
        {
            result.PolicyValues["s3:x-amz-date"] = signedDate;
        }

        return result;
    }

    public static SignatureV4 FromQuery(S3Request request, long nowMs)
    {
        string Get(string name) =>
            request.GetQuery($"X-Amz-{name}")
            ?? throw new S3Exception(
                AuthorizationQueryParametersError,
                $"The query parameter X-Amz-{name} is missing."
            );
        (long? time, long? lifetime) = (TryParseIsoTime(Get("Date")), TryParseNumber(Get("Expires")));
        Require(
            Get("Algorithm") == Algorithm && time is not null,
            AuthorizationQueryParametersError,
            "X-Amz-Algorithm or X-Amz-Date is invalid."
        );
        Require(lifetime <= MaxLifetimeSeconds, AccessDenied, "X-Amz-Expires must be between 0 and 604800 seconds.");
        Require(time <= nowMs + MaxSkewMs, AccessDenied, "The request is not valid yet.");
        Require(nowMs < time + (lifetime * 1000), AccessDenied, "The request has expired.");
        string payload = request.GetQuery("X-Amz-Content-Sha256") ?? UnsignedPayload;
        SignatureV4 result = Create(
            request,
            Get("Credential"),
            time.Value,
            Get("SignedHeaders"),
            Get("Signature"),
            payload
        );
        foreach (string name in QueryFields)
        {
            result.PolicyValues[$"s3:x-amz-{name.ToLowerInvariant()}"] = Get(name);
        }

        return result;
    }

    public static SignatureV4 FromForm(string credential, string date, string signature, string policy)
    {
        long time = TryParseIsoTime(date) ?? throw new S3Exception(InvalidArgument, "The field x-amz-date is invalid.");
        SignatureV4 result = new(credential.Split('/'), time, signature, _ => [policy]);
        result.PolicyValues["s3:x-amz-algorithm"] = Algorithm;
        result.PolicyValues["s3:x-amz-credential"] = credential;
        result.PolicyValues["s3:x-amz-date"] = date;
        result.PolicyValues["s3:x-amz-signature"] = signature;
        return result;
    }

    public static string Sign(byte[] key, string text) =>
        Convert.ToHexStringLower(HMACSHA256.HashData(key, Encoding.UTF8.GetBytes(text)));

    public static string Hash(string text) => Convert.ToHexStringLower(SHA256.HashData(Encoding.Latin1.GetBytes(text)));

    public override ChunkSigner Verify(string secret)
    {
        byte[] key = _scope.Aggregate(Encoding.UTF8.GetBytes($"AWS4{secret}"), static (previous, part) =>
            HMACSHA256.HashData(previous, Encoding.UTF8.GetBytes(part))
        );
        RequireMatch(_getSignedTexts(this).Any(text => AreEqual(Sign(key, text), _signature)));
        return new ChunkSigner(key, TimeAndScope, _signature);
    }

    private static SignatureV4 Create(
        S3Request request,
        string credential,
        long time,
        string signedHeaders,
        string signature,
        string payload
    )
    {
        // Otherwise the holder of a presigned PUT could add x-amz-copy-source, and read any object (CVE-2026-54330).
        string[] names = signedHeaders.Split(';');
        string? unsigned = request.Headers.Keys.FirstOrDefault(name =>
            (name == "host" || (name.HasPrefix("x-amz-") && name != "x-amz-content-sha256")) && !names.Contains(name)
        );
        Require(unsigned is null, AccessDenied, $"The header {unsigned} is not signed.");
        Require(
            names.Length <= 128 && names.Distinct().Count() == names.Length,
            InvalidArgument,
            "The list of signed headers is invalid."
        );

        string query = string.Join(
            '&',
            request
                .Query.Where(static p => p.Key != "X-Amz-Signature")
                .Select(static p => (Name: Uri.EscapeDataString(p.Key), Value: Uri.EscapeDataString(p.Value)))
                .OrderBy(static p => p.Name, StringComparer.Ordinal)
                .Select(static p => $"{p.Name}={p.Value}")
        );
        string headers = string.Concat(
            names.Select(name =>
                $"{name}:{string.Join(' ', (request[name] ?? "").Split([' ', '\t'], StringSplitOptions.RemoveEmptyEntries))}\n"
            )
        );

        // Some clients sign the path as they have sent it, although it is not in the canonical form.
        string[] paths = [EscapePath(request.Path), request.RawPath];
        return new(credential.Split('/'), time, signature, self =>
            paths
                .Distinct()
                .Select(path =>
                    $"{Algorithm}\n{self.TimeAndScope}\n"
                    + Hash($"{request.Method}\n{path}\n{query}\n{headers}\n{signedHeaders}\n{payload}")
                )
        );
    }
}

/// <summary>
/// Verifies the signatures of a chunked body. Each covers the previous one, so chunks cannot be reordered or omitted.
/// </summary>
internal sealed class ChunkSigner(byte[] key, string timeAndScope, string seed)
{
    private static readonly string EmptyHash = SignatureV4.Hash("");

    private string _previous = seed;

    public void VerifyChunk(byte[] hash, string signature) =>
        Verify("PAYLOAD", $"{EmptyHash}\n{Convert.ToHexStringLower(hash)}", signature);

    public void VerifyTrailer(string trailer, string signature) =>
        Verify("TRAILER", SignatureV4.Hash(trailer), signature);

    private void Verify(string kind, string hashes, string signature)
    {
        _previous = SignatureV4.Sign(key, $"{SignatureV4.Algorithm}-{kind}\n{timeAndScope}\n{_previous}\n{hashes}");
        RequestSignature.RequireMatch(RequestSignature.AreEqual(_previous, signature));
    }
}
