using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>Looks up the users that a request or a response mentions: grantees, owners and initiators.</summary>
internal static class S3Users
{
    /// <summary>
    /// Checks that the bucket allows such an ACL and that the grantees exist, and replaces email addresses with names.
    /// </summary>
    public static async Task<List<Pair>> ResolveGrantsAsync(S3Call call, List<Pair> grants)
    {
        S3Authorizer.RequireAclNotBlocked(call.Config, grants);

        foreach (Pair grant in grants)
        {
            bool isKnownUser = grant.Name == call.User || grant.Name == call.Config?.Record.Owner;
            if (!grant.IsGroup() && !isKnownUser)
            {
                grant.Name = await ResolveGranteeAsync(call, grant.Name);

                // The checks for public access have already run, so a user's name must not turn out to be a group.
                Require(!grant.IsGroup(), InvalidArgument, "A grantee does not exist.");
            }
        }

        return grants;
    }

    /// <summary>Whether the principal of a policy, named as in <see cref="Caller.Principals"/>, exists.</summary>
    public static async Task<bool> ExistsAsync(S3Call call, string principal) =>
        principal.Split('/') switch
        {
            ["role", string role] => await call.View.FindRoleAsync(role, call.Token) is not null,
            ["assumed-role", string role, _] => await call.View.FindRoleAsync(role, call.Token) is not null,
            _ => await call.View.FindUserAsync(principal, call.Token) is not null,
        };

    /// <summary>Returns a function that formats the ID and the display name of any of these users.</summary>
    public static async Task<Func<string, XElement[]>> DescribeAsync(S3Call call, IEnumerable<string> users)
    {
        Dictionary<string, string> displayNames = [];
        foreach (string user in users.Distinct())
        {
            UserRecord? record = await call.View.FindUserAsync(user, call.Token);
            displayNames[user] = string.IsNullOrEmpty(record?.DisplayName) ? user : record.DisplayName;
        }

        return user => [Element("ID", user), Element("DisplayName", displayNames[user])];
    }

    /// <summary>Returns the name of the user that a name or a mailto: URI refers to.</summary>
    private static async Task<string> ResolveGranteeAsync(S3Call call, string grantee)
    {
        if (grantee.HasPrefix(AccessControlList.EmailPrefix))
        {
            string email = grantee[AccessControlList.EmailPrefix.Length..];
            string? name = await call.View.FindUserByEmailAsync(email, call.Token);
            Require(name is not null, UnresolvableGrantByEmailAddress, "No user has the email address in a grant.");
            return name;
        }

        UserRecord? user = await call.View.FindUserAsync(grantee, call.Token);
        Require(user is not null, InvalidArgument, "A grantee does not exist.");
        return user.Name;
    }
}
