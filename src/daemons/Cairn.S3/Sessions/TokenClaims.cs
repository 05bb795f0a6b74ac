using System.Text.Json;

namespace Cairn.S3.Sessions;

/// <summary>Turns the claims of a verified token into the condition keys of policies.</summary>
internal static class TokenClaims
{
    /// <summary>The limit on all claims together. Each request of the session carries them in a header.</summary>
    public const int MaxBytes = 3 << 10;

    /// <summary>The bytes that each claim adds to its session besides its own.</summary>
    private const int OverheadBytes = 3;

    /// <summary>
    /// Lists the claims in a token's payload. A nested claim is named by its path, and an array has several values.
    /// Nulls, and the objects and arrays within an array, have no value that a condition could compare.
    /// </summary>
    /// <exception cref="S3Exception">The claims are too large, or ambiguous.</exception>
    public static List<ClaimRecord> Parse(JsonElement payload)
    {
        List<ClaimRecord> claims = [];
        HashSet<string> names = new(StringComparer.OrdinalIgnoreCase);
        int bytes = 0;
        foreach (ClaimRecord claim in Flatten(payload, prefix: ""))
        {
            // Leaving some claims out could disable a Deny.
            bytes += claim.CalculateSize() + OverheadBytes;
            Require(bytes <= MaxBytes, PackedPolicyTooLarge, $"The claims of a token can have {MaxBytes} bytes.");

            // Condition keys ignore case, so a claim SUB that a user can choose would otherwise pass for sub.
            bool isUnique = names.Add(claim.Name);
            Require(
                isUnique,
                InvalidIdentityToken,
                $"The token has the claim {QueryRequest.Shorten(claim.Name)} twice."
            );
            claims.Add(claim);
        }

        return claims;
    }

    /// <summary>Adds each claim to the attributes of a caller, as jwt:CLAIM and as PROVIDER:CLAIM.</summary>
    public static void AddTo(Dictionary<string, string[]> attributes, string provider, IEnumerable<ClaimRecord> claims)
    {
        foreach (ClaimRecord claim in claims)
        {
            string[] values = [.. claim.Values];
            attributes[$"jwt:{claim.Name}"] = values;

            // Neither a host named aws nor a claim named 8443:sub may supply the keys of another namespace.
            string key = $"{provider}:{claim.Name}";
            if (ConditionKeys.IsClaimOfProvider(key) && !StartsWithPort(claim.Name))
            {
                attributes[key] = values;
            }
        }
    }

    private static bool StartsWithPort(string name) => name.Contains(':') && char.IsAsciiDigit(name[0]);

    private static IEnumerable<ClaimRecord> Flatten(JsonElement parent, string prefix) =>
        parent.EnumerateObject().SelectMany(property => ToClaims(prefix + property.Name, property.Value));

    private static IEnumerable<ClaimRecord> ToClaims(string name, JsonElement value)
    {
        if (value.ValueKind == JsonValueKind.Object)
        {
            return Flatten(value, prefix: $"{name}/");
        }

        JsonElement[] items = value.ValueKind == JsonValueKind.Array ? [.. value.EnumerateArray()] : [value];
        ClaimRecord claim = new() { Name = name };
        claim.Values.AddRange(items.Select(GetText).OfType<string>());
        return [claim];
    }

    private static string? GetText(JsonElement item) =>
        item.ValueKind switch
        {
            JsonValueKind.String => item.GetString(),
            JsonValueKind.Number or JsonValueKind.True or JsonValueKind.False => item.GetRawText(),
            _ => null,
        };
}
