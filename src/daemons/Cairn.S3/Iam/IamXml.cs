using System.Globalization;
using Cairn.Buckets.Catalog;
using Cairn.Common;

namespace Cairn.S3.Iam;

/// <summary>The ARNs of the records in the catalog, and their descriptions in the IAM API.</summary>
internal static class IamXml
{
    /// <summary>The built-in policies belong to this account, as AWS's own do.</summary>
    public const string BuiltInPrefix = "arn:aws:iam::aws:";

    public const string ProviderPrefix = Arns.IamPrefix + "oidc-provider/";

    public static bool IsBuiltIn(ManagedPolicyRecord policy) => BuiltInPolicies.Find(policy.Name) is not null;

    public static string GetArn(IPolicyHolder holder) =>
        Arns.ForIam(IdentityReference.Of(holder).KindName, holder.Iam, holder.Name);

    public static string GetArn(ManagedPolicyRecord policy) =>
        IsBuiltIn(policy) ? $"{BuiltInPrefix}policy/{policy.Name}" : Arns.ForIam("policy", policy.Iam, policy.Name);

    public static string GetVersionId(ManagedPolicyRecord policy) => $"v{policy.Version}";

    public static string FormatTime(long ms) =>
        Timestamp.FromUnixMs(ms).ToString("yyyy-MM-dd'T'HH:mm:ss'Z'", CultureInfo.InvariantCulture);

    /// <summary>Formats a policy, which IAM returns with percent-encoding.</summary>
    public static XElement DescribeDocument(string name, string document) =>
        Element(name, Uri.EscapeDataString(document));

    public static XElement DescribeCreation(IamAttributes? iam) =>
        Element("CreateDate", FormatTime(iam?.CreatedMs ?? 0));

    /// <returns>Null if there are no tags.</returns>
    public static XElement? DescribeTags(IamAttributes? iam) =>
        iam is null || iam.Tags.Count == 0 ? null : QueryResponse.Members("Tags", iam.Tags, DescribeTag);

    public static XElement[] DescribeTag(Pair tag) => [Element("Key", tag.Name), Element("Value", tag.Value)];

    /// <summary>Formats the name and the ID of an identity. A user's ID is its name, as in aws:userid.</summary>
    public static XElement[] Identify(IPolicyHolder holder)
    {
        IdentityKind kind = IdentityReference.Of(holder).Kind;
        string id = kind == IdentityKind.User ? holder.Name : holder.Id;
        return [Element($"{kind}Name", holder.Name), Element($"{kind}Id", id)];
    }

    /// <summary>Describes a user, a group or a role.</summary>
    public static XElement?[] Describe(IPolicyHolder holder)
    {
        XElement?[] common =
        [
            .. Identify(holder),
            Element("Path", Arns.GetPath(holder.Iam)),
            Element("Arn", GetArn(holder)),
            DescribeCreation(holder.Iam),
            DescribeTags(holder.Iam),
        ];
        if (holder is not RoleRecord role)
        {
            return common;
        }

        return
        [
            .. common,
            DescribeDocument("AssumeRolePolicyDocument", role.TrustPolicy),
            Optional("Description", role.Iam?.Description),
            Element("MaxSessionDuration", role.MaxSessionSeconds),
        ];
    }

    public static XElement?[] Describe(ManagedPolicyRecord policy, int attachments) =>
        [
            Element("PolicyName", policy.Name),
            Element("PolicyId", policy.Id),
            Element("Arn", GetArn(policy)),
            Element("Path", Arns.GetPath(policy.Iam)),
            Element("DefaultVersionId", GetVersionId(policy)),
            Element("AttachmentCount", attachments),
            Element("PermissionsBoundaryUsageCount", 0),
            Element("IsAttachable", true),
            Optional("Description", policy.Iam?.Description),
            DescribeCreation(policy.Iam),
            DescribeTags(policy.Iam),
        ];

    /// <summary>Describes the only version of a policy. The time of its creation is not recorded.</summary>
    public static XElement[] DescribeVersion(ManagedPolicyRecord policy) =>
        [Element("VersionId", GetVersionId(policy)), Element("IsDefaultVersion", true)];

    public static XElement[] Describe(string id, AccessKeyRecord key) =>
        [
            Element("UserName", key.User),
            Element("AccessKeyId", id),
            Element("Status", key.IsInactive ? "Inactive" : "Active"),
            Element("CreateDate", FormatTime(key.CreatedMs)),
        ];
}
