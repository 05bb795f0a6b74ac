using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Policies;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Admin.S3;

/// <summary>
/// Manages the rights of S3 users: policies, groups, roles and identity providers. A change applies to every gateway's
/// next request, and is returned as the difference that it has made.
/// </summary>
/// <remarks>
/// This needs the same capabilities as <see cref="S3Admin"/>. An identity is named user/NAME, group/NAME or role/NAME,
/// and a name without a slash is that of a user.
/// </remarks>
public sealed class S3IdentityAdmin
{
    private readonly S3Admin _s3;

    internal S3IdentityAdmin(S3Admin s3) => _s3 = s3;

    /// <summary>Creates a user together with its rights, so that it never exists without them.</summary>
    /// <returns>Its first access key, or null if it gets none.</returns>
    public Task<S3Credentials?> CreateUserAsync(
        string name,
        S3UserSettings settings,
        S3UserCreation creation,
        CancellationToken cancellationToken = default
    )
    {
        UserRecord user = new()
        {
            Name = name,
            MaxBuckets = UserDirectory.DefaultMaxBuckets,
            Policies = Attach(creation.Policies),
            Groups = { creation.Groups.Distinct() },
        };
        S3Admin.Apply(settings, user);
        return _s3.RunWithLatestMapAsync(CreateAsync, cancellationToken);

        async Task<S3Credentials?> CreateAsync(BucketStore store)
        {
            NewAccessKey? key = null;
            S3Credentials? credentials = null;
            if (creation.Key is not null)
            {
                (key, credentials) = await new S3KeyAdmin(_s3).PrepareAsync(
                    store,
                    name,
                    creation.Key,
                    cancellationToken
                );
            }

            await store.Users.CreateAsync(user, key, creation.ReusesName, cancellationToken);
            return credentials;
        }
    }

    /// <summary>Returns a reference to the user, group or role that has a name now.</summary>
    public async Task<ResourceReference> ResolveAsync(string identity, CancellationToken cancellationToken = default)
    {
        IPolicyHolder holder = await _s3.RunAsync(
            store => store.Identities.GetAsync(Parse(identity), cancellationToken),
            cancellationToken
        );
        return new ResourceReference(identity, holder.Id);
    }

    /// <summary>Describes a user, a group or a role. A user includes its keys, and the policies of its groups.</summary>
    public Task<S3Identity> GetAsync(string identity, CancellationToken cancellationToken = default) =>
        _s3.RunWithLatestMapAsync(store => DescribeAsync(store, Parse(identity), cancellationToken), cancellationToken);

    /// <summary>Describes all users, groups, roles, policies and identity providers.</summary>
    public Task<S3IdentityOverview> GetOverviewAsync(CancellationToken cancellationToken = default) =>
        _s3.RunWithLatestMapAsync(
            store => new S3IdentityReader(store, cancellationToken).DescribeAllAsync(),
            cancellationToken
        );

    /// <summary>Attaches a stored or built-in policy to an identity, which can have 20.</summary>
    public Task<S3RightsChange> AttachPolicyAsync(
        string policy,
        ResourceReference identity,
        CancellationToken cancellationToken = default
    ) =>
        ChangeAsync(
            Parse(identity),
            (store, holder) => store.AttachPolicyAsync(holder, policy, cancellationToken),
            cancellationToken
        );

    /// <summary>Detaches a stored or built-in policy from an identity.</summary>
    public Task<S3RightsChange> DetachPolicyAsync(
        string policy,
        ResourceReference identity,
        CancellationToken cancellationToken = default
    ) =>
        ChangeAsync(
            Parse(identity),
            (store, holder) => store.DetachPolicyAsync(holder, policy, cancellationToken),
            cancellationToken
        );

    /// <summary>Adds or replaces an inline policy. An identity can have 20, with 40 KiB together.</summary>
    public Task<S3RightsChange> PutInlinePolicyAsync(
        string policy,
        ResourceReference identity,
        string document,
        CancellationToken cancellationToken = default
    ) =>
        ChangeAsync(
            Parse(identity),
            (store, holder) => store.PutInlinePolicyAsync(holder, policy, document, cancellationToken),
            cancellationToken
        );

    /// <summary>Removes an inline policy.</summary>
    public Task<S3RightsChange> RemoveInlinePolicyAsync(
        string policy,
        ResourceReference identity,
        CancellationToken cancellationToken = default
    ) =>
        ChangeAsync(
            Parse(identity),
            (store, holder) => store.RemoveInlinePolicyAsync(holder, policy, cancellationToken),
            cancellationToken
        );

    /// <summary>Creates a group without members.</summary>
    /// <param name="policies">The stored or built-in policies to attach.</param>
    public Task<S3RightsChange> CreateGroupAsync(
        string name,
        IReadOnlyList<string> policies,
        CancellationToken cancellationToken = default
    )
    {
        GroupRecord group = new() { Name = name, Policies = Attach(policies) };
        return CreateAsync(store => store.Groups.CreateAsync(group, cancellationToken), cancellationToken);
    }

    /// <summary>Adds a user to a group. A user can be in 20.</summary>
    public Task<S3RightsChange> AddMemberAsync(
        string group,
        ResourceReference user,
        CancellationToken cancellationToken = default
    ) =>
        ChangeAsync(
            new IdentityReference(IdentityKind.User, user),
            (store, _) => store.Groups.AddMemberAsync(group, user, cancellationToken),
            cancellationToken
        );

    /// <summary>Removes a user from a group.</summary>
    public Task<S3RightsChange> RemoveMemberAsync(
        string group,
        ResourceReference user,
        CancellationToken cancellationToken = default
    ) =>
        ChangeAsync(
            new IdentityReference(IdentityKind.User, user),
            (store, _) => store.Groups.RemoveMemberAsync(group, user, cancellationToken),
            cancellationToken
        );

    /// <summary>Removes a group that has no members, with its inline policies.</summary>
    /// <param name="group">Its name, without group/.</param>
    public Task<S3RightsChange> RemoveGroupAsync(
        ResourceReference group,
        CancellationToken cancellationToken = default
    ) => RemoveAsync(store => store.Groups.RemoveAsync(group, Dependents.Remove, cancellationToken), cancellationToken);

    /// <summary>Creates a role. The settings must say who may assume it.</summary>
    /// <param name="policies">The stored or built-in policies to attach.</param>
    /// <param name="reuseName">Whether to accept the name of a removed role, whose rights in policies the new one gets.</param>
    public Task<S3RightsChange> CreateRoleAsync(
        string name,
        S3RoleSettings settings,
        IReadOnlyList<string> policies,
        bool reuseName = false,
        CancellationToken cancellationToken = default
    )
    {
        return CreateAsync(CreateRoleRecordAsync, cancellationToken);

        Task<RoleRecord> CreateRoleRecordAsync(IdentityStore store)
        {
            RoleRecord role = new() { Name = name, Policies = Attach(policies) };
            Apply(settings, role);
            if (role.TrustPolicy.Length == 0)
            {
                throw new AdminException(
                    ErrorCode.InvalidArgument,
                    "nobody could assume the role; use --trust-user, --trust-provider or --trust-policy"
                );
            }

            return store.Roles.CreateAsync(role, reuseName, cancellationToken);
        }
    }

    /// <summary>Changes a role. A new trust policy replaces the old one, and does not end any session.</summary>
    /// <param name="role">Its name, without role/.</param>
    public Task<S3RightsChange> SetRoleAsync(
        ResourceReference role,
        S3RoleSettings settings,
        CancellationToken cancellationToken = default
    ) =>
        ChangeAsync(
            new IdentityReference(IdentityKind.Role, role),
            (store, _) => store.Roles.UpdateAsync(role, record => Apply(settings, record), cancellationToken),
            cancellationToken
        );

    /// <summary>Revokes the sessions of a role that have been issued up to now, by this host's clock.</summary>
    /// <param name="role">Its name, without role/.</param>
    public Task<S3RightsChange> RevokeSessionsAsync(
        ResourceReference role,
        CancellationToken cancellationToken = default
    ) =>
        ChangeAsync(
            new IdentityReference(IdentityKind.Role, role),
            (store, _) => store.Roles.RevokeSessionsAsync(role, cancellationToken),
            cancellationToken
        );

    /// <summary>Removes a role with its inline policies, which ends its sessions.</summary>
    /// <param name="role">Its name, without role/.</param>
    public Task<S3RightsChange> RemoveRoleAsync(
        ResourceReference role,
        CancellationToken cancellationToken = default
    ) => RemoveAsync(store => store.Roles.RemoveAsync(role, Dependents.Remove, cancellationToken), cancellationToken);

    private static IdentityReference Parse(ResourceReference identity)
    {
        (IdentityKind kind, string name) = identity.Name.Split('/') switch
        {
            [string user] => (IdentityKind.User, user),
            ["user", string user] => (IdentityKind.User, user),
            ["group", string group] => (IdentityKind.Group, group),
            ["role", string role] => (IdentityKind.Role, role),
            _ => throw new AdminException(
                ErrorCode.InvalidName,
                $"invalid identity '{identity}': expected user/NAME, group/NAME or role/NAME"
            ),
        };
        return new IdentityReference(kind, identity with { Name = name });
    }

    private static IdentityPolicies Attach(IReadOnlyList<string> policies) =>
        new() { Attached = { policies.Distinct() } };

    private static void Apply(S3RoleSettings settings, RoleRecord role)
    {
        role.TrustPolicy = GetTrustPolicy(settings) ?? role.TrustPolicy;
        role.BucketOwner = settings.BucketOwner ?? role.BucketOwner;
        if (settings.MaxSession is not null)
        {
            // The store refuses both ends of this range, whereas it would take 0 for the default.
            role.MaxSessionSeconds = (int)Math.Clamp(settings.MaxSession.Value.TotalSeconds, 1, int.MaxValue);
        }
    }

    /// <returns>Null if the settings do not say who may assume the role.</returns>
    private static string? GetTrustPolicy(S3RoleSettings settings)
    {
        bool hasProvider = settings.TrustedProvider is not null;
        bool hasSubjects = settings.Subjects.Count > 0;
        if (hasProvider != hasSubjects)
        {
            throw new AdminException(ErrorCode.InvalidArgument, "--trust-provider and --subject need each other");
        }

        if (!hasProvider && settings.TrustedUsers.Count == 0)
        {
            return settings.TrustPolicy;
        }

        if (settings.TrustPolicy is not null)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                "--trust-policy excludes --trust-user and --trust-provider"
            );
        }

        string? provider = hasProvider ? S3ProviderAdmin.GetName(settings.TrustedProvider!) : null;
        return TrustPolicies.Create(settings.TrustedUsers, provider, settings.Subjects);
    }

    private static async Task<S3Identity> DescribeAsync(
        BucketStore store,
        IdentityReference identity,
        CancellationToken token
    )
    {
        IPolicyHolder holder = await store.Identities.GetAsync(identity, token);
        return await new S3IdentityReader(store, token).DescribeAsync(holder);
    }

    private Task<S3RightsChange> CreateAsync<T>(Func<IdentityStore, Task<T>> create, CancellationToken token)
        where T : IPolicyHolder
    {
        return _s3.RunAsync(RunAsync, token);

        async Task<S3RightsChange> RunAsync(BucketStore store)
        {
            T created = await create(store.Identities);
            S3Identity after = await new S3IdentityReader(store, token).DescribeAsync(created);
            return S3RightsChange.Between($"created the {after.Kind} {after.Name}", before: [], after.FormatLines());
        }
    }

    private Task<S3RightsChange> ChangeAsync<T>(
        IdentityReference identity,
        Func<IdentityStore, IdentityReference, Task<T>> change,
        CancellationToken token
    )
        where T : IPolicyHolder
    {
        return _s3.RunAsync(RunAsync, token);

        async Task<S3RightsChange> RunAsync(BucketStore store)
        {
            S3Identity before = await DescribeAsync(store, identity, token);
            T changed = await change(store.Identities, identity);
            S3Identity after = await new S3IdentityReader(store, token).DescribeAsync(changed);

            bool isSame = before.FormatLines().SequenceEqual(after.FormatLines());
            string subject = $"the {after.Kind} {after.Name}";
            string message = isSame ? $"{subject} is unchanged" : $"changed {subject}";
            return S3RightsChange.Between(message, before.FormatLines(), after.FormatLines());
        }
    }

    private Task<S3RightsChange> RemoveAsync<T>(Func<IdentityStore, Task<T>> remove, CancellationToken token)
        where T : IPolicyHolder
    {
        return _s3.RunAsync(RunAsync, token);

        async Task<S3RightsChange> RunAsync(BucketStore store)
        {
            T removed = await remove(store.Identities);
            S3Identity before = await new S3IdentityReader(store, token).DescribeAsync(removed);
            return S3RightsChange.Between($"removed the {before.Kind} {before.Name}", before.FormatLines(), after: []);
        }
    }
}
