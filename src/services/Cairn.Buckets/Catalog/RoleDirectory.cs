using Cairn.Buckets.Export;
using Cairn.Buckets.Policies;
using Cairn.Common;

namespace Cairn.Buckets.Catalog;

/// <summary>Changes roles. <see cref="IdentityStore"/> changes their policies.</summary>
public sealed class RoleDirectory(BucketStore store)
{
    /// <summary>The default and the lowest limit on the duration of a role's sessions, as in AWS.</summary>
    public const int DefaultSessionSeconds = 3600;

    /// <summary>The highest limit on the duration of a role's sessions, as in AWS.</summary>
    public const int MaxSessionSeconds = 12 * 3600;

    private const int MaxNameLength = 64;

    /// <param name="template">The name, the trust policy, and optionally any other settings.</param>
    /// <param name="reuseName">Whether to accept the name of a removed role, which policies may still refer to.</param>
    public Task<RoleRecord> CreateAsync(RoleRecord template, bool reuseName, CancellationToken token)
    {
        string name = template.Name;
        IdentityRules.ValidateName("role", name);
        IdentityRules.Require(name.Length <= MaxNameLength, $"A role name has up to {MaxNameLength} characters.");
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<RoleRecord> ApplyAsync(CatalogTransaction transaction)
        {
            RoleRecord? existing = await transaction.GetAsync<RoleRecord>(S3Catalog.Roles + name);
            IdentityRules.RequireNew(existing, "role", name);
            if (!reuseName && await transaction.ExistsAsync(S3Catalog.RemovedRoles + name))
            {
                throw new S3Exception(
                    S3Error.EntityAlreadyExists,
                    $"A role '{name}' was removed, and a new one would get its rights in policies; "
                        + "use --reuse-name to accept that."
                );
            }

            IdentityEditor editor = new(store);
            RoleRecord role = new(template) { Id = store.Options.NewId(), Iam = editor.Stamp(template.Iam) };
            if (role.MaxSessionSeconds == 0)
            {
                role.MaxSessionSeconds = DefaultSessionSeconds;
            }

            await ValidateAsync(transaction, before: null, role);
            await editor.CountCreationAsync(transaction, S3Catalog.Roles, IdentityRules.MaxRoles, token);
            await editor.SaveAsync(transaction, role);
            transaction.Remove(S3Catalog.RemovedRoles + name);
            return role;
        }
    }

    /// <summary>Creates a role from a backup. The principals that it trusts need not exist, as after their removal.</summary>
    /// <exception cref="S3Exception">The name is taken, or the role would not get the rights that it had.</exception>
    public Task<RoleRecord> ImportAsync(RoleDescription description, CancellationToken token)
    {
        RoleRecord settings = description.Settings ?? new RoleRecord();
        IdentityRules.ValidateName("role", settings.Name);
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<RoleRecord> ApplyAsync(CatalogTransaction transaction)
        {
            RoleRecord? existing = await transaction.GetAsync<RoleRecord>(S3Catalog.Roles + settings.Name);
            IdentityRules.RequireNew(existing, "role", settings.Name);
            bool hasSameRights = await RightsDigest.MatchesAsync(store.Catalog, settings, description.Rights, token);
            IdentityRules.Require(
                hasSameRights,
                "A policy or an identity provider of the role is missing, or differs from its backup; "
                    + "create the role with 'cairn s3 role create'."
            );

            IdentityEditor editor = new(store);
            RoleRecord role = new(settings) { Id = store.Options.NewId() };
            await editor.CountCreationAsync(transaction, S3Catalog.Roles, IdentityRules.MaxRoles, token);
            editor.Write(transaction, before: null, role);
            transaction.Remove(S3Catalog.RemovedRoles + role.Name);
            return role;
        }
    }

    /// <param name="change">Changes anything but the name and the ID. It can be called several times.</param>
    public Task<RoleRecord> UpdateAsync(ResourceReference name, Action<RoleRecord> change, CancellationToken token)
    {
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<RoleRecord> ApplyAsync(CatalogTransaction transaction)
        {
            RoleRecord before = await GetAsync(transaction, name);
            RoleRecord role = before.Clone();
            change(role);
            await ValidateAsync(transaction, before, role);
            await new IdentityEditor(store).SaveAsync(transaction, role);
            return role;
        }
    }

    /// <summary>Revokes the sessions that have been issued up to now.</summary>
    public Task<RoleRecord> RevokeSessionsAsync(ResourceReference name, CancellationToken token) =>
        UpdateAsync(name, role => role.RevokedMs = Math.Max(store.NowMs, role.RevokedMs + 1), token);

    /// <summary>Removes a role, which ends its sessions. The name is recorded, so that it is not reused by accident.</summary>
    /// <param name="dependents">What happens if it has policies.</param>
    public Task<RoleRecord> RemoveAsync(ResourceReference name, Dependents dependents, CancellationToken token)
    {
        return store.Catalog.UpdateAsync(ApplyAsync, token);

        async Task<RoleRecord> ApplyAsync(CatalogTransaction transaction)
        {
            RoleRecord role = await GetAsync(transaction, name);
            IdentityEditor.Remove(transaction, role, dependents);
            transaction.Set(S3Catalog.RemovedRoles + role.Name, IdentityEditor.CreateTombstone(role));
            return role;
        }
    }

    /// <summary>Lists the roles whose names come after a given one.</summary>
    public IAsyncEnumerable<RoleRecord> ListAsync(string after, CancellationToken token) =>
        store.Catalog.ListAsync<RoleRecord>(S3Catalog.Roles, after, token);

    private static async Task<RoleRecord> GetAsync(CatalogTransaction transaction, ResourceReference name) =>
        (RoleRecord)await IdentityEditor.GetAsync(transaction, new IdentityReference(IdentityKind.Role, name));

    /// <summary>Validates only what has changed, so that a principal that has been removed blocks no other change.</summary>
    private static async Task ValidateAsync(CatalogTransaction transaction, RoleRecord? before, RoleRecord role)
    {
        if (role.MaxSessionSeconds != before?.MaxSessionSeconds)
        {
            bool isInRange = role.MaxSessionSeconds is >= DefaultSessionSeconds and <= MaxSessionSeconds;
            IdentityRules.Require(isInRange, "The maximum duration of a session must be from 1 to 12 hours.");
        }

        if (role.BucketOwner.Length > 0 && role.BucketOwner != before?.BucketOwner)
        {
            await transaction.GetUserAsync(role.BucketOwner);
        }

        if (role.TrustPolicy != before?.TrustPolicy)
        {
            await ValidateTrustAsync(transaction, role);
        }
    }

    private static async Task ValidateTrustAsync(CatalogTransaction transaction, RoleRecord role)
    {
        Policy trust = IdentityRules.ParsePolicy(role.TrustPolicy, PolicyKind.Trust);
        foreach (string principal in trust.ListPrincipals().Select(static principal => principal.Name).Distinct())
        {
            string entryName = S3Catalog.GetEntryOfPrincipal(principal);
            bool exists = entryName == S3Catalog.Roles + role.Name || await transaction.ExistsAsync(entryName);
            if (!exists)
            {
                throw Policy.CreateError($"The principal {principal} does not exist.");
            }
        }

        TrustPolicies.Validate(trust);
    }
}
