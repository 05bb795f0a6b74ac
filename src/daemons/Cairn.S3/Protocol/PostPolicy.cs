using System.Text;
using System.Text.Json;

namespace Cairn.S3.Protocol;

/// <summary>The signed policy of a POST form.</summary>
/// <remarks>Source: Amazon S3 API Reference, "POST Policy".</remarks>
internal static class PostPolicy
{
    /// <summary>
    /// Returns the signature in the fields of a form, which is in Signature Version 4 or 2 and covers its policy.
    /// </summary>
    /// <param name="fields">The fields by lowercase name.</param>
    /// <returns>Null if the form is anonymous.</returns>
    public static RequestSignature? GetSignature(Dictionary<string, string> fields)
    {
        if (fields.ContainsKey("x-amz-credential"))
        {
            string algorithm = GetField(fields, "x-amz-algorithm");
            Require(algorithm == SignatureV4.Algorithm, InvalidArgument, "The signature algorithm is not supported.");
            return SignatureV4.FromForm(
                GetField(fields, "x-amz-credential"),
                GetField(fields, "x-amz-date"),
                GetField(fields, "x-amz-signature"),
                GetField(fields, "policy")
            );
        }

        if (fields.ContainsKey("awsaccesskeyid") || fields.ContainsKey("policy"))
        {
            string accessKey = GetField(fields, "awsaccesskeyid");
            string signature = GetField(fields, "signature");
            string policy = GetField(fields, "policy");
            return new SignatureV2(accessKey, signature, Encoding.UTF8.GetBytes(policy));
        }

        return null;
    }

    /// <summary>Checks that the policy has not expired, and that it allows every field.</summary>
    /// <returns>The allowed lengths of the file.</returns>
    public static (long Min, long Max) Check(Dictionary<string, string> fields, long nowMs)
    {
        try
        {
            // Invalid Base64 becomes empty input, which fails to parse. Like an invalid expiration, it thereby reaches
            // the catch block, which reports every malformed policy with the same error.
            byte[] json = TryParseBase64(fields["policy"]) ?? [];
            using JsonDocument policy = JsonDocument.Parse(json);

            string? expiration = policy.RootElement.GetProperty("expiration").GetString();
            long expirationMs = TryParseIsoTime(expiration) ?? throw new JsonException();
            Require(nowMs < expirationMs, AccessDenied, "The policy has expired.");

            return CheckConditions(policy.RootElement.GetProperty("conditions"), fields);
        }
        catch (Exception e) when (e is JsonException or KeyNotFoundException or InvalidOperationException)
        {
            throw new S3Exception(
                InvalidPolicyDocument,
                "The policy must be JSON in Base64, with a valid expiration and valid conditions."
            );
        }
    }

    /// <summary>
    /// Checks that the fields satisfy all conditions, and that each field has one. A condition has three terms: either
    /// an operator, a field and a value, or "content-length-range", a minimum and a maximum.
    /// </summary>
    /// <returns>The allowed lengths of the file.</returns>
    private static (long Min, long Max) CheckConditions(JsonElement conditions, Dictionary<string, string> fields)
    {
        // These fields make up the signature, so they need no condition.
        HashSet<string> covered = ["policy", "signature", "awsaccesskeyid", "x-amz-signature"];
        long minLength = 0;
        long maxLength = long.MaxValue;
        foreach (JsonElement condition in conditions.EnumerateArray())
        {
            string[] terms = GetTerms(condition);
            string kind = terms[0].ToLowerInvariant();
            if (kind == "content-length-range")
            {
                minLength = Math.Max(minLength, ParseLength(terms[1]));
                maxLength = Math.Min(maxLength, ParseLength(terms[2]));
                continue;
            }

            string name = ParseFieldName(terms[1]);
            covered.Add(name);
            RequireSatisfied(fields, name, kind, wanted: terms[2]);
        }

        RequireAllCovered(fields, covered);
        return (minLength, maxLength);
    }

    /// <summary>Refuses a field that does not satisfy a condition. A missing field counts as empty.</summary>
    private static void RequireSatisfied(Dictionary<string, string> fields, string name, string kind, string wanted)
    {
        string value = fields.GetValueOrDefault(name) ?? "";
        Require(IsSatisfied(kind, name, value, wanted), AccessDenied, $"The field {name} does not satisfy the policy.");
    }

    private static void RequireAllCovered(Dictionary<string, string> fields, HashSet<string> covered)
    {
        string? uncovered = fields.Keys.FirstOrDefault(name => !covered.Contains(name) && NeedsCondition(name));
        Require(uncovered is null, AccessDenied, $"The policy has no condition for the field {uncovered}.");
    }

    private static string GetField(Dictionary<string, string> fields, string name) =>
        fields.GetValueOrDefault(name) ?? throw new S3Exception(InvalidArgument, $"The field {name} is missing.");

    private static bool NeedsCondition(string field) =>
        !field.HasPrefix("x-ignore-") && !field.HasPrefix(S3Checksum.HeaderPrefix);

    /// <summary>
    /// Returns the three terms of a condition. The object {"name": "value"} is short for ["eq", "$name", "value"].
    /// </summary>
    private static string[] GetTerms(JsonElement condition)
    {
        List<string> terms = [];
        if (condition.ValueKind == JsonValueKind.Array)
        {
            terms.AddRange(condition.EnumerateArray().Select(static term => term.ToString()));
        }
        else
        {
            foreach (JsonProperty property in condition.EnumerateObject())
            {
                terms.AddRange(["eq", $"${property.Name}", property.Value.ToString()]);
            }
        }

        if (terms.Count != 3)
        {
            throw new JsonException();
        }

        return [.. terms];
    }

    private static long ParseLength(string term) => TryParseNumber(term) ?? throw new JsonException();

    /// <summary>Converts a term such as $Content-Type to the lowercase name of the field.</summary>
    private static string ParseFieldName(string term)
    {
        if (!term.StartsWith('$'))
        {
            throw new JsonException();
        }

        return term[1..].ToLowerInvariant();
    }

    private static bool IsSatisfied(string kind, string name, string value, string wanted)
    {
        if (kind == "eq")
        {
            return value == wanted;
        }

        if (kind != "starts-with")
        {
            throw new JsonException();
        }

        // A content type can be a list, and then each of its items must have the prefix.
        string[] items = name == "content-type" ? value.Split(',', StringSplitOptions.TrimEntries) : [value];
        return items.All(item => item.HasPrefix(wanted));
    }
}
