using System.Security.Cryptography;
using System.Text;

namespace Cairn.S3.Protocol;

/// <summary>
/// Signature Version 2. It is obsolete, but boto3 still uses it for presigned URLs and POST forms by default.
/// </summary>
/// <param name="signed">The texts that the client may have signed. The signature must match one of them.</param>
internal sealed class SignatureV2(string accessKey, string signature, params byte[][] signed)
    : RequestSignature(accessKey)
{
    public static SignatureV2 FromHeader(S3Request request, string header, long nowMs)
    {
        string[] fields = header["AWS ".Length..].Split(':');
        Require(fields.Length == 2, InvalidArgument, "The authorization header must be 'AWS ACCESS-KEY:SIGNATURE'.");
        CheckTime(TryParseHttpTime(request["x-amz-date"] ?? request["date"]), nowMs);

        // If x-amz-date is present, it is signed among the other x-amz-* headers, and the line for the date is empty.
        string date = request["x-amz-date"] is null ? request["date"]! : "";
        return Create(request, accessKey: fields[0], signature: fields[1], date);
    }

    public static SignatureV2 FromQuery(S3Request request, long nowMs)
    {
        string? expires = request.GetQuery("Expires");
        Require(TryParseNumber(expires) >= nowMs / 1000, AccessDenied, "The request has expired.");
        return Create(request, request.Query["AWSAccessKeyId"], request.GetQuery("Signature") ?? "", expires!);
    }

    public override ChunkSigner? Verify(SigningSecret secret)
    {
        byte[] key = Encoding.UTF8.GetBytes(secret.Text);
        bool isMatch = signed.Any(text => AreEqual(Sign(key, text), signature));
        RequireMatch(isMatch);
        return null;
    }

    private static string Sign(byte[] key, byte[] text) => Convert.ToBase64String(HMACSHA1.HashData(key, text));

    /// <summary>Whether the signature covers a query parameter.</summary>
    private static bool IsSigned(string name) =>
        S3Request.Subresources.Contains(name) || name is "partNumber" or "versionId" || name.HasPrefix("response-");

    private static SignatureV2 Create(S3Request request, string accessKey, string signature, string date)
    {
        // This version signs only some parameters, so any others that act as headers must be signed as headers.
        request.HoistQuery();
        string headers = GetCanonicalHeaders(request);
        string query = GetCanonicalQuery(request);

        // Values are signed without escaping, so "a=1&versionId=2" could otherwise be passed off as the value of a.
        Require(
            !request.Query.Values.Any(HidesSignedParameter),
            InvalidArgument,
            "A parameter is ambiguous. Use Signature Version 4."
        );

        string start = $"{request.Method}\n{request["content-md5"]}\n{request["content-type"]}\n{date}\n{headers}";
        byte[][] texts = Array.ConvertAll(GetPaths(request), path => Encoding.Latin1.GetBytes(start + path + query));
        return new SignatureV2(accessKey, signature, texts);
    }

    private static string GetCanonicalHeaders(S3Request request)
    {
        IEnumerable<string> lines = request
            .Headers.Where(static header => header.Key.HasPrefix("x-amz-"))
            .OrderBy(static header => header.Key, StringComparer.Ordinal)
            .Select(static header => $"{header.Key}:{header.Value.Trim()}\n");
        return string.Concat(lines);
    }

    /// <returns>The signed parameters after a question mark, or an empty string if there are none.</returns>
    private static string GetCanonicalQuery(S3Request request)
    {
        IEnumerable<string> parameters = request
            .Query.Where(static p => IsSigned(p.Key))
            .OrderBy(static p => p.Key, StringComparer.Ordinal)
            .Select(static p => p.Value.Length == 0 ? p.Key : $"{p.Key}={p.Value}");
        string query = ToHeaderValue(string.Join('&', parameters));
        return query == "" ? "" : $"?{query}";
    }

    private static bool HidesSignedParameter(string value)
    {
        string[] embedded = value.Split('&')[1..];
        return embedded.Any(static parameter => IsSigned(parameter.Split('=')[0]));
    }

    /// <summary>
    /// Returns the accepted spellings of the path. That of a bucket may be signed with a final slash added.
    /// </summary>
    private static string[] GetPaths(S3Request request)
    {
        string path = request.HostBucket is null ? request.RawPath : $"/{request.HostBucket}{request.RawPath}";
        bool isBucket = request.Bucket != "" && request.Key == "";
        return isBucket && !path.EndsWith('/') ? [path, $"{path}/"] : [path];
    }
}
