using Cairn.Buckets.Catalog;
using Cairn.S3.Api;
using Cairn.S3.Sessions;

namespace Cairn.S3.Iam;

/// <summary>
/// The table of IAM's actions: the resource, the further parameters and the handler of each. A handler runs only after
/// the caller's own policies have allowed its action on that resource.
/// </summary>
/// <remarks>Source: Service Authorization Reference, "Actions, resources, and condition keys for IAM".</remarks>
internal sealed class IamActions
{
    private static readonly string[] Page = IamCall.PageParameters;

    private static readonly Target User = ForIdentity(IdentityKind.User);
    private static readonly Target Group = ForIdentity(IdentityKind.Group);
    private static readonly Target Role = ForIdentity(IdentityKind.Role);

    private static readonly Target UserOrCaller = new(["UserName"], static (call, query) =>
        IamResource.FindIdentityAsync(call, IdentityKind.User, query.Find("UserName") ?? GetOwnUser(call))
    );

    private static readonly Target StoredPolicy = new(["PolicyArn"], static (call, query) =>
        IamResource.FindPolicyAsync(call, query.Get("PolicyArn"))
    );

    private static readonly Target Provider = new(["OpenIDConnectProviderArn"], static (call, query) =>
        IamResource.FindProviderAsync(call, query.Get("OpenIDConnectProviderArn"))
    );

    public static readonly IReadOnlyDictionary<string, QueryAction> All = new IamActions()._table;

    private readonly Dictionary<string, QueryAction> _table = [];

    private IamActions()
    {
        AddUsersAndKeys();
        AddGroups();
        AddRoles();
        AddPolicies();
        AddProviders();
        AddAbsentFeatures();
        foreach (IdentityKind kind in Enum.GetValues<IdentityKind>())
        {
            AddPoliciesOf(kind);
        }

        AddTags("User", User);
        AddTags("Role", Role);
        AddTags("Policy", StoredPolicy);
        AddTags("OpenIDConnectProvider", Provider);
    }

    private static string GetOwnUser(S3Call call) =>
        (call.Authenticator.Credential as AccessKeyCredential)?.Record.User
        ?? throw new S3Exception(InvalidArgument, "The session of a role must specify UserName.");

    private static Target ForIdentity(IdentityKind kind) =>
        new([$"{kind}Name"], (call, query) => IamResource.FindIdentityAsync(call, kind, query.Get($"{kind}Name")));

    /// <summary>Returns a target whose ARN follows from the parameters alone.</summary>
    private static Target ForArn(string[] parameters, Func<QueryRequest, string> getArn) =>
        new(parameters, (_, query) => Task.FromResult(new IamResource(getArn(query))));

    private static Target ForNew(string type, string nameParameter) =>
        ForArn([nameParameter, "Path"], query =>
            Arns.ForIam(type, new IamAttributes { Path = query.Find("Path") ?? "" }, query.Get(nameParameter))
        );

    private static Target ForListing(string type) =>
        ForArn(["PathPrefix", .. Page], query => $"{Arns.IamPrefix}{type}{query.Find("PathPrefix") ?? "/"}");

    /// <summary>Finds the resource of an action, and refuses the request unless the action is allowed on it.</summary>
    private static async Task<IamCall> AuthorizeAsync(S3Call call, QueryRequest query, Target target)
    {
        // As in AWS, such a session must not be able to turn itself into a permanent key.
        SessionRecord? session = (call.Authenticator.Credential as SessionCredential)?.Session.Record;
        bool isSessionOfUser = session is not null && session.Role is null;
        Require(!isSessionOfUser, AccessDenied, "Temporary credentials without a role cannot use IAM.");

        // The policy is later looked up by exactly this ARN, so another spelling cannot evade a condition.
        string? policyArn = query.Find("PolicyArn");
        if (policyArn is not null)
        {
            call.PolicyContext.Values["iam:policyarn"] = Arns.Normalize(policyArn);
        }

        IamResource resource = await target.FindAsync(call, query);
        AccessRequest asked = call.PolicyContext.CreateRequest(call.Caller, $"iam:{query.Action}", resource.Arn);
        QueryApi.RequireAllowed(AccessEvaluator.Decide(asked), asked);
        if (resource.Absence is not null)
        {
            throw resource.Absence;
        }

        return new IamCall(call, query, resource);
    }

    private void AddUsersAndKeys()
    {
        AddWithResult("CreateUser", ForNew("user", "UserName"), ["Tags"], IamIdentityApi.CreateUserAsync);
        AddWithResult("GetUser", UserOrCaller, [], IamIdentityApi.GetAsync);
        AddWithResult("ListUsers", ForListing("user"), [], IamIdentityApi.ListUsersAsync);
        Add("UpdateUser", User, ["NewUserName", "NewPath"], IamIdentityApi.MoveAsync);
        Add("DeleteUser", User, [], IamIdentityApi.DeleteUserAsync);

        AddWithResult("CreateAccessKey", UserOrCaller, [], IamKeyApi.CreateAsync);
        AddWithResult("ListAccessKeys", UserOrCaller, Page, IamKeyApi.ListAsync);
        Add("UpdateAccessKey", UserOrCaller, ["AccessKeyId", "Status"], IamKeyApi.UpdateAsync);
        Add("DeleteAccessKey", UserOrCaller, ["AccessKeyId"], IamKeyApi.DeleteAsync);
    }

    private void AddGroups()
    {
        AddWithResult("CreateGroup", ForNew("group", "GroupName"), [], IamIdentityApi.CreateGroupAsync);
        AddWithResult("GetGroup", Group, Page, IamIdentityApi.GetGroupAsync);
        AddWithResult("ListGroups", ForListing("group"), [], IamIdentityApi.ListGroupsAsync);
        AddWithResult("ListGroupsForUser", User, Page, IamIdentityApi.ListGroupsOfUserAsync);
        Add("UpdateGroup", Group, ["NewGroupName", "NewPath"], IamIdentityApi.MoveAsync);
        Add("AddUserToGroup", Group, ["UserName"], IamIdentityApi.AddMemberAsync);
        Add("RemoveUserFromGroup", Group, ["UserName"], IamIdentityApi.RemoveMemberAsync);
        Add("DeleteGroup", Group, [], IamIdentityApi.DeleteGroupAsync);
    }

    private void AddRoles()
    {
        string[] settings = ["Description", "MaxSessionDuration"];
        string[] creation = ["AssumeRolePolicyDocument", "Tags", .. settings];
        AddWithResult("CreateRole", ForNew("role", "RoleName"), creation, IamIdentityApi.CreateRoleAsync);
        AddWithResult("GetRole", Role, [], IamIdentityApi.GetAsync);
        AddWithResult("ListRoles", ForListing("role"), [], IamIdentityApi.ListRolesAsync);
        AddWithResult("UpdateRole", Role, settings, IamIdentityApi.UpdateRoleAsync);
        AddWithResult("UpdateRoleDescription", Role, ["Description"], IamIdentityApi.UpdateRoleAsync);
        Add("UpdateAssumeRolePolicy", Role, ["PolicyDocument"], IamIdentityApi.SetTrustPolicyAsync);
        Add("DeleteRole", Role, [], IamIdentityApi.DeleteRoleAsync);
    }

    private void AddPoliciesOf(IdentityKind kind)
    {
        Target holder = ForIdentity(kind);
        Add($"Put{kind}Policy", holder, ["PolicyName", "PolicyDocument"], IamPolicyApi.PutInlineAsync);
        AddWithResult($"Get{kind}Policy", holder, ["PolicyName"], IamPolicyApi.GetInlineAsync);
        AddWithResult($"List{kind}Policies", holder, Page, IamPolicyApi.ListInlineAsync);
        Add($"Delete{kind}Policy", holder, ["PolicyName"], IamPolicyApi.DeleteInlineAsync);
        Add($"Attach{kind}Policy", holder, ["PolicyArn"], IamPolicyApi.AttachAsync);
        Add($"Detach{kind}Policy", holder, ["PolicyArn"], IamPolicyApi.DetachAsync);
        AddWithResult($"ListAttached{kind}Policies", holder, ["PathPrefix", .. Page], IamPolicyApi.ListAttachedAsync);
    }

    private void AddPolicies()
    {
        string[] creation = ["PolicyDocument", "Description", "Tags"];
        string[] entityFilters = ["EntityFilter", "PathPrefix", .. Page];
        AddWithResult("CreatePolicy", ForNew("policy", "PolicyName"), creation, IamPolicyApi.CreateAsync);
        AddWithResult("GetPolicy", StoredPolicy, [], IamPolicyApi.GetAsync);
        AddWithResult("ListPolicies", ForListing("policy"), ["Scope", "OnlyAttached"], IamPolicyApi.ListAsync);
        AddWithResult("ListEntitiesForPolicy", StoredPolicy, entityFilters, IamPolicyApi.ListHoldersAsync);
        Add("DeletePolicy", StoredPolicy, [], IamPolicyApi.DeleteAsync);

        AddWithResult(
            "CreatePolicyVersion",
            StoredPolicy,
            ["PolicyDocument", "SetAsDefault"],
            IamPolicyApi.ReplaceAsync
        );
        AddWithResult("GetPolicyVersion", StoredPolicy, ["VersionId"], IamPolicyApi.GetVersionAsync);
        AddWithResult("ListPolicyVersions", StoredPolicy, Page, IamPolicyApi.ListVersionsAsync);
        Add("SetDefaultPolicyVersion", StoredPolicy, ["VersionId"], IamPolicyApi.SetDefaultVersionAsync);
        Add("DeletePolicyVersion", StoredPolicy, ["VersionId"], IamPolicyApi.DeleteVersionAsync);
    }

    private void AddProviders()
    {
        Target created = ForArn(["Url"], static query =>
            IamXml.ProviderPrefix + ProviderRules.GetName(query.Get("Url"))
        );
        Target all = ForArn([], static _ => IamXml.ProviderPrefix);
        string[] creation = ["ClientIDList", "ThumbprintList", "Tags"];
        AddWithResult("CreateOpenIDConnectProvider", created, creation, IamProviderApi.CreateAsync);
        AddWithResult("GetOpenIDConnectProvider", Provider, [], IamProviderApi.GetAsync);
        AddWithResult("ListOpenIDConnectProviders", all, [], IamProviderApi.ListAsync);
        Add("AddClientIDToOpenIDConnectProvider", Provider, ["ClientID"], IamProviderApi.AddAudienceAsync);
        Add("RemoveClientIDFromOpenIDConnectProvider", Provider, ["ClientID"], IamProviderApi.RemoveAudienceAsync);
        Add("UpdateOpenIDConnectProviderThumbprint", Provider, ["ThumbprintList"], IamProviderApi.SetThumbprintsAsync);
        Add("DeleteOpenIDConnectProvider", Provider, [], IamProviderApi.DeleteAsync);
    }

    private void AddTags(string noun, Target target)
    {
        Add($"Tag{noun}", target, ["Tags"], IamTagApi.AddAsync);
        Add($"Untag{noun}", target, ["TagKeys"], IamTagApi.RemoveAsync);
        AddWithResult($"List{noun}Tags", target, Page, IamTagApi.ListAsync);
    }

    /// <summary>Nobody can have these things, but tools ask for them before they remove a user or a role.</summary>
    private void AddAbsentFeatures()
    {
        Target devices = ForArn([], static _ => $"{Arns.IamPrefix}mfa/");
        AddEmptyListing("ListInstanceProfilesForRole", Role, "InstanceProfiles");
        AddEmptyListing("ListMFADevices", UserOrCaller, "MFADevices");
        AddEmptyListing("ListServiceSpecificCredentials", UserOrCaller, "ServiceSpecificCredentials", "ServiceName");
        AddEmptyListing("ListSigningCertificates", UserOrCaller, "Certificates");
        AddEmptyListing("ListSSHPublicKeys", UserOrCaller, "SSHPublicKeys");
        AddEmptyListing("ListVirtualMFADevices", devices, "VirtualMFADevices", "AssignmentStatus");
        Add("GetLoginProfile", UserOrCaller, [], RefuseLoginProfile);
        Add("DeleteLoginProfile", UserOrCaller, [], RefuseLoginProfile);

        static Task RefuseLoginProfile(IamCall call) =>
            throw new S3Exception(NoSuchEntity, $"The user '{call.Holder.Name}' has no login profile.");
    }

    private void AddEmptyListing(string action, Target target, string listName, params string[] filters) =>
        AddWithResult(action, target, [.. Page, .. filters], _ => Task.FromResult(IamPage.Empty.Format(listName)));

    private void AddWithResult(string action, Target target, string[] parameters, Func<IamCall, Task<XElement?[]>> run)
    {
        _table.Add(action, new QueryAction("iam", [.. target.Parameters, .. parameters], RunAsync));

        async Task<XElement?[]?> RunAsync(S3Call call, QueryRequest query)
        {
            IamCall authorized = await AuthorizeAsync(call, query, target);
            return await run(authorized);
        }
    }

    private void Add(string action, Target target, string[] parameters, Func<IamCall, Task> run)
    {
        _table.Add(action, new QueryAction("iam", [.. target.Parameters, .. parameters], RunAsync));

        async Task<XElement?[]?> RunAsync(S3Call call, QueryRequest query)
        {
            IamCall authorized = await AuthorizeAsync(call, query, target);
            await run(authorized);
            return null;
        }
    }

    /// <summary>How the parameters of an action name its resource.</summary>
    private sealed record Target(string[] Parameters, Func<S3Call, QueryRequest, Task<IamResource>> FindAsync);
}
