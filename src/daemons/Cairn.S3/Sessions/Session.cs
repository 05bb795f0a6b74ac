using System.Diagnostics.CodeAnalysis;
using Cairn.Buckets.Catalog;

namespace Cairn.S3.Sessions;

/// <summary>
/// The content of a token. It has no rights of its own: each request looks up the role, and the access key or the
/// provider that the session was obtained with. It is immutable.
/// </summary>
internal sealed class Session
{
    /// <summary>The policy of the session, if it has one.</summary>
    private readonly Policy[] _restrictions;

    /// <summary>The condition keys that the token supplies.</summary>
    private readonly Dictionary<string, string[]> _attributes;

    public Session(string accessKey, SessionRecord record)
    {
        AccessKey = accessKey;
        Record = record;
        _restrictions = record.Policy == "" ? [] : [Policy.Load(record.Policy, PolicyKind.Identity)];
        _attributes = Caller.CreateAttributes(("aws:TokenIssueTime", FormatIsoSeconds(record.IssuedMs)));
        if (record.Role is not null)
        {
            _attributes["aws:PrincipalType"] = ["AssumedRole"];
            _attributes["aws:userid"] = [GetUserId(record)];
        }

        if (record.Provider is not null)
        {
            TokenClaims.AddTo(_attributes, record.Provider.Name, record.Claims);
        }
    }

    public string AccessKey { get; }

    public SessionRecord Record { get; }

    /// <summary>Returns the name of a role's session as a principal.</summary>
    public static string GetPrincipal(SessionRecord session) => $"assumed-role/{session.Role.Name}/{session.Name}";

    /// <summary>Returns the ID of a role's session.</summary>
    public static string GetUserId(SessionRecord session) => $"{session.Role.Id}:{session.Name}";

    /// <summary>Returns the caller with the rights that the session has now. It does not check for expiry.</summary>
    /// <exception cref="S3Exception">The session has been revoked.</exception>
    public async ValueTask<Caller> GetCallerAsync(S3Catalog catalog, S3CatalogView view, CancellationToken token)
    {
        if (Record.Provider is not null)
        {
            ProviderRecord? provider = await view.FindProviderAsync(Record.Provider.Name, token);
            bool isInEffect = provider is not null && provider.Id == Record.Provider.Id && !catalog.IsRevoked(provider);
            RequireNotRevoked(isInEffect, "its identity provider has been removed");
            return await GetRoleAsync(view, _restrictions, token);
        }

        // A session keeps the restriction of its access key, also in a role.
        Caller user = await GetUserAsync(catalog, view, token);
        Policy[] restrictions = [.. user.Restrictions, .. _restrictions];
        if (Record.Role is not null)
        {
            Caller role = await GetRoleAsync(view, restrictions, token);
            return role with { AssumedBy = user };
        }

        Dictionary<string, string[]> attributes = new(
            user.Attributes.Concat(_attributes),
            StringComparer.OrdinalIgnoreCase
        );
        return user with { Restrictions = restrictions, Attributes = attributes };
    }

    private static void RequireNotRevoked([DoesNotReturnIf(false)] bool isValid, string reason)
    {
        if (!isValid)
        {
            throw new S3Exception(AccessDenied, $"The session is no longer valid, because {reason}.");
        }
    }

    private async ValueTask<Caller> GetUserAsync(S3Catalog catalog, S3CatalogView view, CancellationToken token)
    {
        AccessKeyRecord? key = await view.FindKeyAsync(Record.AccessKey.Name, token);
        RequireNotRevoked(
            key is not null && key.Id == Record.AccessKey.Id && !catalog.IsRevoked(key),
            "its access key has been removed"
        );
        RequireNotRevoked(!key.IsInactive, "its access key is disabled");
        RequireNotRevoked(key.ExpiresMs == 0 || key.ExpiresMs >= Record.ExpiresMs, "it would outlive its access key");

        UserRecord? user = await view.FindUserAsync(key.User, token);
        RequireNotRevoked(user is not null && !user.IsSuspended, "its user has been removed or suspended");
        return await Callers.ForKeyAsync(view, user, key, token);
    }

    private async ValueTask<Caller> GetRoleAsync(S3CatalogView view, Policy[] restrictions, CancellationToken token)
    {
        RoleRecord? role = await view.FindRoleAsync(Record.Role.Name, token);
        RequireNotRevoked(role is not null && role.Id == Record.Role.Id, "its role has been removed");
        RequireNotRevoked(Record.RoleRevokedMs == role.RevokedMs, "the sessions of its role have been revoked");

        Dictionary<string, string[]> attributes = new(_attributes, StringComparer.OrdinalIgnoreCase)
        {
            [Caller.ArnKey] = [Arns.ForIam("role", role.Iam, role.Name)],
        };

        string name = $"role/{role.Name}";
        return new Caller
        {
            Name = name,
            Principals = [name, GetPrincipal(Record)],
            BucketOwner = role.BucketOwner == "" ? null : role.BucketOwner,
            Policies = await Callers.GetPoliciesAsync(view, role.Policies, token),
            Restrictions = restrictions,
            Attributes = attributes,
        };
    }
}
