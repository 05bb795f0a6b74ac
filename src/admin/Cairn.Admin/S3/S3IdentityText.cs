using Cairn.Common;

namespace Cairn.Admin.S3;

/// <summary>Describes identities and policies for people: a heading, and an indented line for each fact.</summary>
internal static class S3IdentityText
{
    private const string Missing = "MISSING, which denies everything";

    public static IReadOnlyList<string> Format(S3Identity identity) =>
        Format($"{identity.Kind} {identity.Name}", ListFacts(identity));

    public static IReadOnlyList<string> Format(S3StoredPolicy policy) =>
        Format(
            policy.IsBuiltIn ? $"policy {policy.Name} (built in)" : $"policy {policy.Name}, version {policy.Version}",
            [JoinLines(policy.Document), .. policy.AttachedTo.Select(static holder => $"attached to {holder}")]
        );

    private static string[] Format(string heading, IEnumerable<string> facts) =>
        [.. facts.Select(static fact => $"  {fact}").Prepend(heading).Select(PrintableText.Sanitize)];

    private static List<string> ListFacts(S3Identity identity)
    {
        List<string> facts = [];
        if (identity.IsSuspended)
        {
            facts.Add("is suspended");
        }

        if (identity.Kind == "user")
        {
            facts.Add(identity.IsPolicyOnly ? "may do only what policies allow" : "may create and use its own buckets");
        }

        if (identity.Role is not null)
        {
            facts.AddRange(ListFacts(identity.Role));
        }

        foreach (string group in identity.Groups)
        {
            facts.Add(identity.MissingGroups.Contains(group) ? $"group {group}: {Missing}" : $"group {group}");
        }

        facts.AddRange(identity.Members.Select(static member => $"member {member}"));
        facts.AddRange(identity.Policies.Select(FormatPolicy));
        facts.AddRange(identity.Keys.Select(FormatKey));
        return facts;
    }

    private static IEnumerable<string> ListFacts(S3RoleDetails role)
    {
        yield return $"trust policy: {JoinLines(role.TrustPolicy)}";
        yield return $"sessions last up to {role.MaxSessionSeconds} s";
        if (role.BucketOwner is not null)
        {
            yield return $"new buckets belong to {role.BucketOwner}";
        }

        if (role.RevokedBefore is not null)
        {
            yield return $"sessions issued up to {role.RevokedBefore:u} are revoked";
        }
    }

    private static string FormatPolicy(S3AppliedPolicy policy)
    {
        string kind = policy.IsInline ? "inline policy" : "policy";
        string origin = policy.Group is null ? "" : $" of group {policy.Group}";
        return $"{kind} {policy.Name}{origin}: {(policy.Document is null ? Missing : JoinLines(policy.Document))}";
    }

    private static string FormatKey(S3AccessKey key)
    {
        string expiry = key.Expires is null ? "" : $", expires {key.Expires:u}";
        string creator = key.CreatedBy is null ? "" : $", created by {key.CreatedBy}";
        string restriction = key.Restriction is null ? "" : $", restricted to {JoinLines(key.Restriction)}";
        return $"key {key.Id}: {key.State}{expiry}{creator}{restriction}";
    }

    /// <summary>JSON has line breaks and tabs only between its tokens, so this does not change a document's meaning.</summary>
    private static string JoinLines(string json) =>
        string.Join(
            ' ',
            json.Split(['\r', '\n', '\t'], StringSplitOptions.RemoveEmptyEntries).Select(static line => line.Trim(' '))
        );
}
