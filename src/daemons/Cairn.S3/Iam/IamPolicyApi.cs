using Cairn.Buckets.Catalog;
using Cairn.S3.Limits;

namespace Cairn.S3.Iam;

/// <summary>The actions of IAM on inline and managed policies. A managed policy has only its latest version.</summary>
internal static class IamPolicyApi
{
    // The markers of a listing have these prefixes, because it has the built-in policies before the stored ones.
    private const string BuiltInMarker = "aws/";
    private const string StoredMarker = "local/";

    public static Task PutInlineAsync(IamCall call) =>
        call.Identities.PutInlinePolicyAsync(
            call.Identity,
            call.Query.Get("PolicyName"),
            call.Query.Get("PolicyDocument"),
            call.Token
        );

    public static Task<XElement?[]> GetInlineAsync(IamCall call)
    {
        string name = call.Query.Get("PolicyName");
        Pair policy = call.Holder.Policies?.Inline.FirstOrDefault(inline => inline.Name == name)
            ?? throw new S3Exception(NoSuchEntity, $"The {call.Identity} has no inline policy '{name}'.");
        XElement?[] result =
        [
            Element($"{call.Identity.Kind}Name", call.Holder.Name),
            Element("PolicyName", name),
            IamXml.DescribeDocument("PolicyDocument", policy.Value),
        ];
        return Task.FromResult(result);
    }

    public static async Task<XElement?[]> ListInlineAsync(IamCall call)
    {
        IEnumerable<Pair> policies = call.Holder.Policies?.Inline ?? [];
        IamPage page = await call.ListAsync(
            policies,
            static policy => policy.Name,
            static policy => IamPage.Of(policy.Name)
        );
        return page.Format("PolicyNames");
    }

    public static Task DeleteInlineAsync(IamCall call) =>
        call.Identities.RemoveInlinePolicyAsync(call.Identity, call.Query.Get("PolicyName"), call.Token);

    public static async Task AttachAsync(IamCall call)
    {
        string name = await GetNamedPolicyAsync(call);
        await call.Identities.AttachPolicyAsync(call.Identity, name, call.Token);
    }

    public static async Task DetachAsync(IamCall call)
    {
        string name = await GetNamedPolicyAsync(call);
        await call.Identities.DetachPolicyAsync(call.Identity, name, call.Token);
    }

    public static async Task<XElement?[]> ListAttachedAsync(IamCall call)
    {
        IEnumerable<string> names = call.Holder.Policies?.Attached ?? [];
        IamPage page = await call.ListAsync(names, static name => name, DescribeAsync);
        return page.Format("AttachedPolicies");

        async Task<object?> DescribeAsync(string name)
        {
            ManagedPolicyRecord? policy = await call.S3.View.FindPolicyAsync(name, call.Token);
            if (policy is null || !call.IsInListedPath(policy.Iam))
            {
                return null;
            }

            return new[] { Element("PolicyName", name), Element("PolicyArn", IamXml.GetArn(policy)) };
        }
    }

    public static async Task<XElement?[]> CreateAsync(IamCall call)
    {
        ManagedPolicyRecord template = new()
        {
            Name = call.Query.Get("PolicyName"),
            Document = call.Query.Get("PolicyDocument"),
            Iam = call.ParseAttributes(),
        };
        ManagedPolicyRecord policy = await call.Identities.Policies.CreateAsync(template, call.Token);
        return [Element("Policy", IamXml.Describe(policy, attachments: 0).AsEnumerable())];
    }

    public static async Task<XElement?[]> GetAsync(IamCall call)
    {
        int attachments = await call.Identities.Policies.CountAttachmentsAsync(call.Policy.Name, call.Token);
        return [Element("Policy", IamXml.Describe(call.Policy, attachments).AsEnumerable())];
    }

    public static async Task<XElement?[]> ListAsync(IamCall call)
    {
        string? scope = call.Query.FindChoice("Scope", "All", "AWS", "Local");
        bool needsAttachment = call.Query.GetFlag("OnlyAttached");
        IEnumerable<ManagedPolicyRecord> builtIn = scope == "Local" ? [] : BuiltInPolicies.All;
        IAsyncEnumerable<ManagedPolicyRecord> policies = builtIn
            .OrderBy(GetMarker, StringComparer.Ordinal)
            .ToAsyncEnumerable();
        if (scope != "AWS")
        {
            string after = call.Marker.HasPrefix(StoredMarker) ? call.Marker[StoredMarker.Length..] : "";
            policies = policies.Concat(call.Identities.Policies.ListAsync(after, call.Token));
        }

        IamPage page = await call.ListAsync(policies, GetMarker, DescribeAsync);
        return page.Format("Policies");

        async Task<object?> DescribeAsync(ManagedPolicyRecord policy)
        {
            if (!call.IsInListedPath(policy.Iam))
            {
                return null;
            }

            call.S3.Charge(WorkPrices.ShardRead);
            int attachments = await call.Identities.Policies.CountAttachmentsAsync(policy.Name, call.Token);
            return needsAttachment && attachments == 0 ? null : IamXml.Describe(policy, attachments);
        }
    }

    /// <summary>Lists the groups, roles and users to which a policy is attached.</summary>
    public static async Task<XElement?[]> ListHoldersAsync(IamCall call)
    {
        string? filter = call.Query.FindChoice("EntityFilter", "User", "Role", "Group");
        IAsyncEnumerable<IdentityReference> holders = call
            .Identities.Policies.ListAttachmentsAsync(call.Policy.Name, call.Token)
            .Where(holder => filter is null || filter == $"{holder.Kind}");
        IamPage page = await call.ListAsync(
            holders,
            static holder => $"{holder.KindName}/{holder.Reference}",
            DescribeAsync
        );
        return
        [
            page.FormatList("PolicyGroups", "group/"),
            page.FormatList("PolicyRoles", "role/"),
            page.FormatList("PolicyUsers", "user/"),
            .. page.FormatContinuation(),
        ];

        async Task<object?> DescribeAsync(IdentityReference identity)
        {
            IamResource found = await IamResource.FindIdentityAsync(call.S3, identity.Kind, identity.Reference.Name);
            return found.Record is IPolicyHolder holder && call.IsInListedPath(holder.Iam)
                ? IamXml.Identify(holder)
                : null;
        }
    }

    public static Task DeleteAsync(IamCall call) => call.Identities.Policies.RemoveAsync(call.Reference, call.Token);

    public static async Task<XElement?[]> ReplaceAsync(IamCall call)
    {
        Require(
            call.Query.GetFlag("SetAsDefault"),
            InvalidArgument,
            "SetAsDefault must be true, because only the latest version of a policy is kept."
        );
        string document = call.Query.Get("PolicyDocument");
        ManagedPolicyRecord policy = await call.Identities.Policies.SetDocumentAsync(
            call.Reference,
            document,
            call.Token
        );
        return [Element("PolicyVersion", IamXml.DescribeVersion(policy).AsEnumerable())];
    }

    public static Task<XElement?[]> GetVersionAsync(IamCall call)
    {
        RequireCurrentVersion(call);
        XElement document = IamXml.DescribeDocument("Document", call.Policy.Document);
        return Task.FromResult<XElement?[]>([Element("PolicyVersion", document, IamXml.DescribeVersion(call.Policy))]);
    }

    public static async Task<XElement?[]> ListVersionsAsync(IamCall call)
    {
        IEnumerable<ManagedPolicyRecord> versions = [call.Policy];
        IamPage page = await call.ListAsync(versions, IamXml.GetVersionId, static policy =>
            IamPage.Of(IamXml.DescribeVersion(policy))
        );
        return page.Format("Versions");
    }

    public static Task SetDefaultVersionAsync(IamCall call)
    {
        RequireCurrentVersion(call);
        return Task.CompletedTask;
    }

    public static Task DeleteVersionAsync(IamCall call)
    {
        RequireCurrentVersion(call);
        throw new S3Exception(DeleteConflict, "The default version cannot be deleted. Delete the policy instead.");
    }

    private static string GetMarker(ManagedPolicyRecord policy) =>
        (IamXml.IsBuiltIn(policy) ? BuiltInMarker : StoredMarker) + policy.Name;

    private static void RequireCurrentVersion(IamCall call)
    {
        string current = IamXml.GetVersionId(call.Policy);
        Require(call.Query.Get("VersionId") == current, NoSuchEntity, $"The policy has only the version {current}.");
    }

    private static async Task<string> GetNamedPolicyAsync(IamCall call)
    {
        IamResource policy = await IamResource.FindPolicyAsync(call.S3, call.Query.Get("PolicyArn"));
        return policy.Get<ManagedPolicyRecord>().Name;
    }
}
