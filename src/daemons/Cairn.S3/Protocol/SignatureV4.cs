using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace Cairn.S3.Protocol;

/// <summary>
/// Signature Version 4. The client reduces its request to a canonical text, and signs that with a key that is derived
/// from its secret and from a scope, which is DATE/REGION/s3/aws4_request. The gateway repeats both steps and compares
/// the results. Any region is accepted.
/// </summary>
/// <remarks>Source: Amazon S3 API Reference, "Authenticating Requests (AWS Signature Version 4)".</remarks>
internal sealed class SignatureV4 : RequestSignature
{
    public const string Algorithm = "AWS4-HMAC-SHA256";
    public const string UnsignedPayload = "UNSIGNED-PAYLOAD";

    private const string S3Service = "s3";
    private const long MaxLifetimeSeconds = 7 * 86_400;
    private const int MaxSignedHeaders = 128;

    /// <summary>The parameters of a presigned URL, and the condition keys with which a policy can test them.</summary>
    private static readonly (string Parameter, string ConditionKey)[] QueryFields =
    [
        ("X-Amz-Algorithm", "s3:x-amz-algorithm"),
        ("X-Amz-Credential", "s3:x-amz-credential"),
        ("X-Amz-Date", "s3:x-amz-date"),
        ("X-Amz-Expires", "s3:x-amz-expires"),
        ("X-Amz-Signature", "s3:x-amz-signature"),
        ("X-Amz-SignedHeaders", "s3:x-amz-signedheaders"),
    ];

    private readonly string _scope;
    private readonly string _timeAndScope;
    private readonly string _signature;

    /// <summary>
    /// Given the time and the scope, returns the texts that the client may have signed. The signature must match one.
    /// </summary>
    private readonly Func<string, IEnumerable<string>> _getSignedTexts;

    /// <summary>
    /// Creates a signature from the parts of its credential, ACCESS-KEY/DATE/REGION/s3/aws4_request. The parts after
    /// the access key are called the scope.
    /// </summary>
    private SignatureV4(
        string service,
        string[] credential,
        long timeMs,
        string signature,
        Func<string, IEnumerable<string>> getSignedTexts
    )
        : base(credential[0])
    {
        string time = DateTimeOffset
            .FromUnixTimeMilliseconds(timeMs)
            .ToString("yyyyMMdd'T'HHmmss'Z'", CultureInfo.InvariantCulture);
        string[] scope = credential[1..];
        _scope = string.Join('/', scope);
        _timeAndScope = $"{time}\n{_scope}";
        _signature = signature;
        _getSignedTexts = getSignedTexts;

        // The scope's date must be the date part of the request's time. Any region is accepted.
        string date = time[.."yyyyMMdd".Length];
        Require(
            scope is [_, _, _, "aws4_request"] && scope[0] == date,
            AuthorizationHeaderMalformed,
            "The credential must be ACCESS-KEY/DATE/REGION/SERVICE/aws4_request, with the date of the request."
        );

        // A signature for S3 need not cover the body, which in IAM and STS is the whole request.
        if (scope[2] != service)
        {
            throw new S3Exception(AuthorizationHeaderMalformed, $"The credential must be for the service {service}.");
        }
    }

    /// <summary>Parses the signature in an Authorization header, and checks that the request is recent.</summary>
    public static SignatureV4 FromHeader(S3Request request, string header, long nowMs) =>
        FromHeader(request, header, S3Service, request["x-amz-content-sha256"], nowMs);

    /// <inheritdoc cref="FromHeader(S3Request, string, long)"/>
    /// <param name="service">The service that the signature must be for.</param>
    /// <param name="payloadHash">What stands for the body in the signed text, or null if the request lacks it.</param>
    public static SignatureV4 FromHeader(
        S3Request request,
        string header,
        string service,
        string? payloadHash,
        long nowMs
    )
    {
        string[] fields = header[Algorithm.Length..].Split([',', ' '], StringSplitOptions.RemoveEmptyEntries);

        string? amzDate = request["x-amz-date"];
        long timeMs = CheckTime(TryParseRequestTime(request, amzDate), nowMs);
        Require(payloadHash is not null, InvalidRequest, "The header x-amz-content-sha256 is missing.");

        string credential = GetHeaderField(fields, "Credential=");
        string signedHeaders = GetHeaderField(fields, "SignedHeaders=");
        string signature = GetHeaderField(fields, "Signature=");
        SignatureV4 result = Create(request, service, credential, timeMs, signedHeaders, signature, payloadHash);

        // The conditions of a bucket policy can test the date, because the signature covers it.
        if (amzDate is not null)
        {
            result.PolicyValues["s3:x-amz-date"] = amzDate;
        }

        return result;
    }

    /// <summary>
    /// Parses the signature in the X-Amz-* parameters of a presigned URL, and checks that the URL is valid now.
    /// </summary>
    public static SignatureV4 FromQuery(S3Request request, long nowMs)
    {
        long? timeMs = TryParseIsoTime(GetQueryField(request, "X-Amz-Date"));
        long? lifetimeSeconds = TryParseNumber(GetQueryField(request, "X-Amz-Expires"));
        string algorithm = GetQueryField(request, "X-Amz-Algorithm");
        Require(
            algorithm == Algorithm && timeMs is not null,
            AuthorizationQueryParametersError,
            "X-Amz-Algorithm or X-Amz-Date is invalid."
        );
        RequireValidNow(signedAtMs: timeMs.Value, lifetimeSeconds, nowMs);

        string payloadHash = request.GetQuery("X-Amz-Content-Sha256") ?? UnsignedPayload;
        string credential = GetQueryField(request, "X-Amz-Credential");
        string signedHeaders = GetQueryField(request, "X-Amz-SignedHeaders");
        string signature = GetQueryField(request, "X-Amz-Signature");
        SignatureV4 result = Create(
            request,
            S3Service,
            credential,
            timeMs.Value,
            signedHeaders,
            signature,
            payloadHash
        );

        result.PolicyValues.EnsureCapacity(QueryFields.Length);
        foreach ((string parameter, string conditionKey) in QueryFields)
        {
            result.PolicyValues[conditionKey] = GetQueryField(request, parameter);
        }

        return result;
    }

    /// <summary>Refuses a presigned URL whose lifetime is invalid, has not begun, or has ended.</summary>
    private static void RequireValidNow(long signedAtMs, long? lifetimeSeconds, long nowMs)
    {
        if (lifetimeSeconds is null || lifetimeSeconds.Value > MaxLifetimeSeconds)
        {
            throw new S3Exception(AccessDenied, "X-Amz-Expires must be between 0 and 604800 seconds.");
        }

        long expiresAtMs = signedAtMs + (lifetimeSeconds.Value * 1000);
        Require(signedAtMs <= nowMs + MaxSkewMs, AccessDenied, "The request is not valid yet.");
        Require(nowMs < expiresAtMs, AccessDenied, "The request has expired.");
    }

    public static SignatureV4 FromForm(string credential, string date, string signature, string policy)
    {
        long timeMs = TryParseIsoTime(date)
            ?? throw new S3Exception(InvalidArgument, "The field x-amz-date is invalid.");
        SignatureV4 result = new(S3Service, credential.Split('/'), timeMs, signature, _ => [policy]);
        result.PolicyValues["s3:x-amz-algorithm"] = Algorithm;
        result.PolicyValues["s3:x-amz-credential"] = credential;
        result.PolicyValues["s3:x-amz-date"] = date;
        result.PolicyValues["s3:x-amz-signature"] = signature;
        return result;
    }

    public static string Sign(byte[] key, string text) =>
        Convert.ToHexStringLower(HMACSHA256.HashData(key, Encoding.UTF8.GetBytes(text)));

    public static string Hash(string text) => Convert.ToHexStringLower(SHA256.HashData(Encoding.Latin1.GetBytes(text)));

    public override ChunkSigner Verify(SigningSecret secret)
    {
        byte[] key = secret.GetSigningKey(_scope);
        bool isMatch = _getSignedTexts(_timeAndScope).Any(text => AreEqual(Sign(key, text), _signature));
        RequireMatch(isMatch);
        return new ChunkSigner(key, _timeAndScope, _signature);
    }

    private static IEnumerable<string> GetStringsToSign(IEnumerable<string> canonicalRequests, string timeAndScope) =>
        canonicalRequests.Select(request => $"{Algorithm}\n{timeAndScope}\n{Hash(request)}");

    /// <summary>Returns the time that a request claims. The header x-amz-date takes precedence over Date.</summary>
    private static long? TryParseRequestTime(S3Request request, string? amzDate)
    {
        if (amzDate is not null)
        {
            return TryParseIsoTime(amzDate);
        }

        return TryParseHttpTime(request["date"]) ?? TryParseIsoTime(request["date"]);
    }

    private static string GetHeaderField(string[] fields, string prefix)
    {
        string? field = Array.Find(fields, candidate => candidate.HasPrefix(prefix));
        if (field is null)
        {
            throw new S3Exception(AuthorizationHeaderMalformed, $"The authorization header lacks '{prefix}'.");
        }

        return field[prefix.Length..];
    }

    private static string GetQueryField(S3Request request, string name) =>
        request.GetQuery(name)
        ?? throw new S3Exception(AuthorizationQueryParametersError, $"The query parameter {name} is missing.");

    /// <summary>
    /// Checks the list of signed headers, and reduces the request to the canonical form that the client has signed. The
    /// signature itself is verified later, with the secret key.
    /// </summary>
    private static SignatureV4 Create(
        S3Request request,
        string service,
        string credential,
        long timeMs,
        string signedHeaders,
        string signature,
        string payloadHash
    )
    {
        string[] names = signedHeaders.Split(';');
        RequireValidSignedHeaders(request, names);

        string query = GetCanonicalQuery(request);
        string headers = string.Concat(names.Select(name => GetCanonicalHeader(request, name)));

        // Some clients sign the path as they have sent it instead of its canonical form, so there are up to two
        // candidate texts. Verification gets them from the callback, and accepts a signature of either.
        string canonicalPath = EscapePath(request.Path);
        string[] paths = canonicalPath == request.RawPath ? [canonicalPath] : [canonicalPath, request.RawPath];
        IEnumerable<string> canonicalRequests = paths.Select(path =>
            $"{request.Method}\n{path}\n{query}\n{headers}\n{signedHeaders}\n{payloadHash}"
        );
        return new SignatureV4(service, credential.Split('/'), timeMs, signature, getSignedTexts: timeAndScope =>
            GetStringsToSign(canonicalRequests, timeAndScope)
        );
    }

    /// <summary>Refuses a list of signed headers that omits a required one, repeats one, or is too long.</summary>
    private static void RequireValidSignedHeaders(S3Request request, string[] names)
    {
        string? unsigned = request.Headers.Keys.FirstOrDefault(name => MustBeSigned(name) && !names.Contains(name));
        Require(unsigned is null, AccessDenied, $"The header {unsigned} is not signed.");
        Require(
            names.Length <= MaxSignedHeaders && names.Distinct().Count() == names.Length,
            InvalidArgument,
            "The list of signed headers is invalid."
        );
    }

    /// <summary>
    /// Whether a request that has this header must sign it. If unsigned x-amz-* headers were accepted, the holder of a
    /// presigned PUT could add x-amz-copy-source, and read any object (CVE-2026-54330).
    /// </summary>
    private static bool MustBeSigned(string header) =>
        header == "host" || (header.HasPrefix("x-amz-") && header != "x-amz-content-sha256");

    private static string GetCanonicalQuery(S3Request request)
    {
        List<(string Name, string Value)> parameters = new(request.Query.Count);
        foreach ((string name, string value) in request.Query)
        {
            if (name != "X-Amz-Signature")
            {
                parameters.Add((Uri.EscapeDataString(name), Uri.EscapeDataString(value)));
            }
        }

        parameters.Sort(static (left, right) => string.CompareOrdinal(left.Name, right.Name));
        return string.Join('&', parameters.ConvertAll(static p => $"{p.Name}={p.Value}"));
    }

    /// <summary>Formats a header as a line in which the value is trimmed, and its white space is collapsed.</summary>
    private static string GetCanonicalHeader(S3Request request, string name)
    {
        string value = request[name] ?? "";
        string[] words = value.Split([' ', '\t'], StringSplitOptions.RemoveEmptyEntries);
        return $"{name}:{string.Join(' ', words)}\n";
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
