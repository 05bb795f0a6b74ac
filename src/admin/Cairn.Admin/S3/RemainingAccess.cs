using System.Text.Json;
using Cairn.Buckets.Records;

namespace Cairn.Admin.S3;

/// <summary>
/// Summarizes for a person what the policy, the ACL and the notifications of a bucket give to others.
/// </summary>
internal static class RemainingAccess
{
    public static List<string> Describe(BucketRecord bucket)
    {
        List<string> sentences =
        [
            .. bucket
                .Grants.Where(grant => grant.Name != bucket.Owner)
                .Select(static grant => $"the ACL grants {grant.Value} to {grant.Name}"),
        ];
        if (bucket.Documents.TryGetValue("policy", out string? policy))
        {
            sentences.AddRange(DescribePolicy(policy));
        }

        sentences.AddRange(bucket.Notifications.Select(DescribeNotification));
        return sentences;
    }

    public static string DescribeNotification(NotificationRule rule) =>
        $"a rule sends the endpoint {rule.Endpoint} {string.Join(", ", rule.Events)} for the keys {rule.Prefix}*{rule.Suffix}";

    private static List<string> DescribePolicy(string json)
    {
        try
        {
            JsonElement statements = JsonElement.Parse(json).GetProperty("Statement");
            IEnumerable<JsonElement> all =
                statements.ValueKind == JsonValueKind.Array ? statements.EnumerateArray() : [statements];
            return [.. all.Where(IsAllowing).Select(DescribeStatement)];
        }
        catch (Exception e) when (e is JsonException or InvalidOperationException or KeyNotFoundException)
        {
            return ["the policy cannot be parsed; inspect it with 'cairn s3 bucket info'"];
        }
    }

    private static bool IsAllowing(JsonElement statement) => statement.GetProperty("Effect").ValueEquals("Allow");

    private static string DescribeStatement(JsonElement statement)
    {
        string actions = DescribeMember(statement, "Action");
        string resources = DescribeMember(statement, "Resource");
        string principals = DescribeMember(statement, "Principal");
        string condition = statement.TryGetProperty("Condition", out _) ? ", under a condition" : "";
        return $"the policy allows {actions} on {resources} to {principals}{condition}";
    }

    /// <summary>Lists the values of a member such as Action, or those of its negation NotAction.</summary>
    private static string DescribeMember(JsonElement statement, string name)
    {
        if (statement.TryGetProperty(name, out JsonElement value))
        {
            return string.Join(", ", ListTexts(value));
        }

        return $"all except {string.Join(", ", ListTexts(statement.GetProperty($"Not{name}")))}";
    }

    private static IEnumerable<string> ListTexts(JsonElement value) =>
        value.ValueKind switch
        {
            JsonValueKind.Array => value.EnumerateArray().SelectMany(ListTexts),
            JsonValueKind.Object => value.EnumerateObject().SelectMany(static member => ListTexts(member.Value)),
            _ => [value.ToString()],
        };
}
