using Cairn.Buckets.Catalog;

namespace Cairn.S3.Iam;

/// <summary>The actions of IAM on users, groups and roles.</summary>
/// <remarks>
/// The name of a removed user or role can be reused, because tools such as OpenTofu recreate them. The new one gets the
/// old one's rights in policies and ACLs, so it must have the same path, by which the right to create it is delegated.
/// </remarks>
internal static class IamIdentityApi
{
    public static Task<XElement?[]> GetAsync(IamCall call) => Task.FromResult(Describe(call.Holder));

    public static async Task<XElement?[]> CreateUserAsync(IamCall call)
    {
        UserRecord user = new()
        {
            Name = call.Query.Get("UserName"),
            IsPolicyOnly = true,
            MaxBuckets = UserDirectory.DefaultMaxBuckets,
            Iam = call.ParseAttributes(),
        };
        bool reuseName = await call.Identities.ReplacesRemovedAsync(user, call.Token);
        return Describe(await call.Store.Users.CreateAsync(user, key: null, reuseName, call.Token));
    }

    public static Task<XElement?[]> ListUsersAsync(IamCall call) =>
        ListAsync(call, "Users", call.Identities.ListUsersAsync(call.Marker, call.Token));

    public static Task DeleteUserAsync(IamCall call) =>
        call.Store.Users.RemoveAsync(call.Reference, Dependents.Refuse, call.Token);

    /// <summary>
    /// Changes the path of a user or a group. As in AWS, the action must also be allowed on the new ARN.
    /// </summary>
    public static async Task MoveAsync(IamCall call)
    {
        IdentityReference identity = call.Identity;
        string name = call.Holder.Name;
        string newName = call.Query.Find($"New{identity.Kind}Name") ?? name;
        Require(newName == name, InvalidArgument, $"A {identity.KindName} cannot be renamed.");

        string? path = call.Query.Find("NewPath");
        if (path is null)
        {
            return;
        }

        string arn = Arns.ForIam(identity.KindName, new IamAttributes { Path = path }, name);
        AccessRequest asked = call.S3.PolicyContext.CreateRequest(call.S3.Caller, $"iam:{call.Query.Action}", arn);
        QueryApi.RequireAllowed(AccessEvaluator.Decide(asked), asked);
        await call.Identities.UpdateAttributesAsync(identity, iam => iam.Path = path, call.Token);
    }

    public static async Task<XElement?[]> CreateGroupAsync(IamCall call)
    {
        GroupRecord group = new() { Name = call.Query.Get("GroupName"), Iam = call.ParseAttributes() };
        return Describe(await call.Identities.Groups.CreateAsync(group, call.Token));
    }

    public static async Task<XElement?[]> GetGroupAsync(IamCall call)
    {
        IAsyncEnumerable<string> members = call.Identities.Groups.ListMembersAsync(call.Holder.Name, call.Token);
        IamPage page = await call.ListAsync(
            members,
            static name => name,
            name => FindAsync(call, IdentityKind.User, name)
        );
        return [.. Describe(call.Holder), .. page.Format("Users")];
    }

    public static Task<XElement?[]> ListGroupsAsync(IamCall call) =>
        ListAsync(call, "Groups", call.Identities.Groups.ListAsync(call.Marker, call.Token));

    public static async Task<XElement?[]> ListGroupsOfUserAsync(IamCall call)
    {
        IEnumerable<string> groups = call.Resource.Get<UserRecord>().Groups;
        IamPage page = await call.ListAsync(
            groups,
            static name => name,
            name => FindAsync(call, IdentityKind.Group, name)
        );
        return page.Format("Groups");
    }

    public static Task AddMemberAsync(IamCall call) =>
        call.Identities.Groups.AddMemberAsync(call.Holder.Name, call.Query.Get("UserName"), call.Token);

    public static Task RemoveMemberAsync(IamCall call) =>
        call.Identities.Groups.RemoveMemberAsync(call.Holder.Name, call.Query.Get("UserName"), call.Token);

    public static Task DeleteGroupAsync(IamCall call) =>
        call.Identities.Groups.RemoveAsync(call.Reference, Dependents.Refuse, call.Token);

    /// <summary>
    /// Creates a role. IAM has no parameter for the owner of its buckets, so they belong to the creator.
    /// </summary>
    public static async Task<XElement?[]> CreateRoleAsync(IamCall call)
    {
        RoleRecord role = new()
        {
            Name = call.Query.Get("RoleName"),
            TrustPolicy = call.Query.Get("AssumeRolePolicyDocument"),
            MaxSessionSeconds = FindMaxSessionSeconds(call) ?? RoleDirectory.DefaultSessionSeconds,
            BucketOwner = call.S3.Caller.BucketOwner ?? "",
            Iam = call.ParseAttributes(),
        };
        bool reuseName = await call.Identities.ReplacesRemovedAsync(role, call.Token);
        return Describe(await call.Identities.Roles.CreateAsync(role, reuseName, call.Token));
    }

    public static Task<XElement?[]> ListRolesAsync(IamCall call) =>
        ListAsync(call, "Roles", call.Identities.Roles.ListAsync(call.Marker, call.Token));

    public static async Task<XElement?[]> UpdateRoleAsync(IamCall call)
    {
        string? description = call.Query.Find("Description");
        int? maxSeconds = FindMaxSessionSeconds(call);
        RoleRecord updated = await call.Identities.Roles.UpdateAsync(call.Reference, Change, call.Token);
        return call.Query.Action == "UpdateRoleDescription" ? Describe(updated) : [];

        void Change(RoleRecord role)
        {
            role.Iam ??= new IamAttributes();
            role.Iam.Description = description ?? role.Iam.Description;
            role.MaxSessionSeconds = maxSeconds ?? role.MaxSessionSeconds;
        }
    }

    public static Task SetTrustPolicyAsync(IamCall call)
    {
        string document = call.Query.Get("PolicyDocument");
        return call.Identities.Roles.UpdateAsync(call.Reference, role => role.TrustPolicy = document, call.Token);
    }

    public static Task DeleteRoleAsync(IamCall call) =>
        call.Identities.Roles.RemoveAsync(call.Reference, Dependents.Refuse, call.Token);

    private static int? FindMaxSessionSeconds(IamCall call) =>
        call.Query.FindNumber(
            "MaxSessionDuration",
            RoleDirectory.DefaultSessionSeconds,
            RoleDirectory.MaxSessionSeconds
        );

    private static XElement?[] Describe(IPolicyHolder holder) =>
        [Element($"{IdentityReference.Of(holder).Kind}", IamXml.Describe(holder).AsEnumerable())];

    /// <returns>The description of an identity, or null if it has just been removed.</returns>
    private static async Task<object?> FindAsync(IamCall call, IdentityKind kind, string name)
    {
        IamResource found = await IamResource.FindIdentityAsync(call.S3, kind, name);
        return found.Record is IPolicyHolder holder ? IamXml.Describe(holder) : null;
    }

    private static async Task<XElement?[]> ListAsync(
        IamCall call,
        string listName,
        IAsyncEnumerable<IPolicyHolder> holders
    )
    {
        IamPage page = await call.ListAsync(holders, static holder => holder.Name, DescribeIfListed);
        return page.Format(listName);

        Task<object?> DescribeIfListed(IPolicyHolder holder) =>
            IamPage.Of(call.IsInListedPath(holder.Iam) ? IamXml.Describe(holder) : null);
    }
}
