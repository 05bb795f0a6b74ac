using System.Security.Cryptography;
using System.Text;

namespace Cairn.S3.Protocol;

/// <summary>
/// Signature Version 2. It is obsolete, but boto3 still uses it for presigned URLs and POST forms by default.
/// </summary>
internal sealed class SignatureV2(string accessKey, string signature, params byte[][] signed)
    : RequestSignature(accessKey)
{
    public static SignatureV2 FromHeader(S3Request request, string header, long nowMs)
    {
        string[] fields = header["AWS ".Length..].Split(':');
        Require(fields.Length == 2, InvalidArgument, "The authorization header must be 'AWS ACCESS-KEY:SIGNATURE'.");
        CheckTime(TryParseHttpTime(request["x-amz-date"] ?? request["date"]), nowMs);
        return Create(request, fields[0], fields[1], request["x-amz-date"] is null ? request["date"]! : "");
    }

    public static SignatureV2 FromQuery(S3Request request, long nowMs)
    {
        string? expires = request.GetQuery("Expires");
        Require(TryParseNumber(expires) >= nowMs / 1000, AccessDenied, "The request has expired.");
        return Create(request, request.Query["AWSAccessKeyId"], request.GetQuery("Signature") ?? "", expires!);
    }

    public override ChunkSigner? Verify(string secret)
    {
        RequireMatch(
            signed.Any(text =>
                AreEqual(Convert.ToBase64String(HMACSHA1.HashData(Encoding.UTF8.GetBytes(secret), text)), signature)
            )
        );
        return null;
    }

    private static bool IsSigned(string name) =>
        S3Request.Subresources.Contains(name) || name is "partNumber" or "versionId" || name.HasPrefix("response-");

    private static SignatureV2 Create(S3Request request, string accessKey, string signature, string date)
    {
        // This version signs only some parameters, so any others that act as headers must be signed as headers.
        request.HoistQuery();
        string headers = string.Concat(
            request
                .Headers.Where(static h => h.Key.HasPrefix("x-amz-"))
                .OrderBy(static h => h.Key, StringComparer.Ordinal)
                .Select(static h => $"{h.Key}:{h.Value.Trim()}\n")
        );
        string query = ToHeaderValue(
            string.Join(
                '&',
                request
                    .Query.Where(static p => IsSigned(p.Key))
                    .OrderBy(static p => p.Key, StringComparer.Ordinal)
                    .Select(static p => p.Value.Length == 0 ? p.Key : $"{p.Key}={p.Value}")
            )
        );

        // Values are signed without escaping, so "a=1&versionId=2" could otherwise be passed off as the value of a.
        Require(
            !request
                .Query.Values.SelectMany(static value => value.Split('&')[1..])
                .Any(static pair => IsSigned(pair.Split('=')[0])),
            InvalidArgument,
            "A parameter is ambiguous. Use Signature Version 4."
        );
        string path = request.HostBucket is null ? request.RawPath : $"/{request.HostBucket}{request.RawPath}";
        string[] paths = request is { Bucket.Length: > 0, Key: "" } && path[^1] != '/' ? [path, $"{path}/"] : [path];
        return new(
            accessKey,
            signature,
            [
                .. paths.Select(resource =>
                    Encoding.Latin1.GetBytes(
                        $"{request.Method}\n{request["content-md5"]}\n{request["content-type"]}\n{date}\n{headers}{resource}"
                            + (query == "" ? "" : $"?{query}")
                    )
                ),
            ]
        );
    }
}
