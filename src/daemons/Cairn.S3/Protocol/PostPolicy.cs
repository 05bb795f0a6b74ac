using System.Text.Json;

namespace Cairn.S3.Protocol;

/// <summary>The signed policy of a POST form.</summary>
/// <remarks>Source: Amazon S3 API Reference, "POST Policy".</remarks>
internal static class PostPolicy
{
    /// <param name="fields">The fields by lowercase name.</param>
    /// <returns>Null if the form is anonymous.</returns>
    public static RequestSignature? GetSignature(Dictionary<string, string> fields)
    {
        string Get(string name) =>
            fields.GetValueOrDefault(name) ?? throw new S3Exception(InvalidArgument, $"The field {name} is missing.");
        return fields.ContainsKey("x-amz-credential")
            ? Get("x-amz-algorithm") == SignatureV4.Algorithm
                ? SignatureV4.FromForm(
                    Get("x-amz-credential"),
                    Get("x-amz-date"),
                    Get("x-amz-signature"),
                    Get("policy")
                )
                : throw new S3Exception(InvalidArgument, "The signature algorithm is not supported.")
            : fields.ContainsKey("awsaccesskeyid") || fields.ContainsKey("policy")
                ? new SignatureV2(
                    Get("awsaccesskeyid"),
                    Get("signature"),
                    System.Text.Encoding.UTF8.GetBytes(Get("policy"))
                )
                : null;
    }

    /// <summary>Checks that the policy has not expired, and that it allows every field.</summary>
    /// <returns>The allowed lengths of the file.</returns>
    public static (long Min, long Max) Check(Dictionary<string, string> fields, long nowMs)
    {
        HashSet<string> covered = ["policy", "signature", "awsaccesskeyid", "x-amz-signature"];
        (long Min, long Max) lengths = (0, long.MaxValue);
        try
        {
            using JsonDocument policy = JsonDocument.Parse(TryParseBase64(fields["policy"]) ?? []);
            long expiration = TryParseIsoTime(policy.RootElement.GetProperty("expiration").GetString())
                ?? throw new JsonException();
            Require(nowMs < expiration, AccessDenied, "The policy has expired.");
            foreach (JsonElement condition in policy.RootElement.GetProperty("conditions").EnumerateArray())
            {
                string[] terms =
                    condition.ValueKind == JsonValueKind.Array
                        ? [.. condition.EnumerateArray().Select(static term => term.ToString())]
                        :
                        [
                            .. condition
                                .EnumerateObject()
                                .SelectMany(static p => (string[])["eq", $"${p.Name}", p.Value.ToString()]),
                        ];
                switch (
                    terms.Length == 3 ? (terms[0].ToLowerInvariant(), terms[1].ToLowerInvariant(), terms[2]) : default
                )
                {
                    case ("content-length-range", var from, var to)
                        when TryParseNumber(from) is { } min && TryParseNumber(to) is { } max:
                        lengths = (Math.Max(lengths.Min, min), Math.Min(lengths.Max, max));
                        break;
                    case (("eq" or "starts-with") and var kind, ['$', .. var name], var wanted):
                        covered.Add(name);
                        string value = fields.GetValueOrDefault(name) ?? "";
                        string[] values =
                            name == "content-type" && kind != "eq"
                                ? value.Split(',', StringSplitOptions.TrimEntries)
                                : [value];
                        Require(
                            values.All(v => kind == "eq" ? v == wanted : v.HasPrefix(wanted)),
                            AccessDenied,
                            $"The field {name} does not satisfy the policy."
                        );
                        break;
                    default:
                        throw new JsonException();
                }
            }
        }
        catch (Exception e) when (e is JsonException or KeyNotFoundException or InvalidOperationException)
        {
            throw new S3Exception(
                InvalidPolicyDocument,
                "The policy must be JSON in Base64, with a valid expiration and valid conditions."
            );
        }

        string? extra = fields.Keys.FirstOrDefault(name =>
            !covered.Contains(name) && !name.HasPrefix("x-ignore-") && !name.HasPrefix(S3Checksum.HeaderPrefix)
        );
        Require(extra is null, AccessDenied, $"The policy has no condition for the field {extra}.");
        return lengths;
    }
}
