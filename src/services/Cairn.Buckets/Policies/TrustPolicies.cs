using System.Text.Json.Nodes;

namespace Cairn.Buckets.Policies;

/// <summary>Builds and checks the policies that say who may assume a role.</summary>
public static class TrustPolicies
{
    private const string ProviderPrefix = "oidc-provider/";

    private static readonly PolicyAction AssumeWithToken = PolicyActions.Get("sts:AssumeRoleWithWebIdentity");

    /// <summary>These claims describe the token, and can be the same for all accounts of a provider.</summary>
    private static readonly string[] ClaimsOfToken = ["aud", "exp", "iat", "iss", "nbf"];

    /// <summary>Returns a policy that trusts some users, and some subjects of an identity provider.</summary>
    /// <param name="provider">The name of the provider, or null.</param>
    /// <param name="subjects">Values of the claim sub, in which * and ? are wildcards.</param>
    public static string Create(IReadOnlyList<string> users, string? provider, IReadOnlyList<string> subjects)
    {
        List<JsonObject> statements = [];
        if (users.Count > 0)
        {
            JsonArray arns = PolicyJson.ToArray(users.Select(static user => $"{Arns.IamPrefix}user/{user}"));
            statements.Add(Allow("sts:AssumeRole", new JsonObject { ["AWS"] = arns }));
        }

        if (provider is not null)
        {
            // A host name without a dot cannot start a condition key.
            string key = ConditionKeys.IsClaimOfProvider($"{provider}:sub") ? $"{provider}:sub" : "jwt:sub";
            JsonObject principal = new() { ["Federated"] = Arns.IamPrefix + ProviderPrefix + provider };
            JsonObject statement = Allow(AssumeWithToken.Name, principal);
            statement["Condition"] = PolicyJson.CreateLikeCondition(key, subjects);
            statements.Add(statement);
        }

        return PolicyJson.Format(statements);
    }

    /// <summary>Refuses a policy that admits every account of a provider, or that tests the claims of another one.</summary>
    internal static void Validate(Policy trust)
    {
        foreach (PolicyStatement statement in trust.Statements)
        {
            string? problem = FindForeignClaim(statement) ?? FindUnrestrictedProvider(statement);
            if (problem is not null)
            {
                throw Policy.CreateError($"{statement.Label}: {problem}");
            }
        }
    }

    /// <summary>Lists the identity providers that a policy names.</summary>
    internal static IEnumerable<string> ListProviders(Policy trust) => trust.Statements.SelectMany(ListProviders);

    private static JsonObject Allow(string action, JsonObject principal) =>
        new()
        {
            ["Effect"] = "Allow",
            ["Principal"] = principal,
            ["Action"] = action,
        };

    private static string[] ListProviders(PolicyStatement statement) =>
        [
            .. statement
                .Principals!.Items.Where(static name => name.StartsWith(ProviderPrefix, StringComparison.Ordinal))
                .Select(static name => name[ProviderPrefix.Length..]),
        ];

    private static bool IsClaimOf(PolicyCondition condition, string provider) =>
        condition.KeyName.StartsWith($"{provider}:", StringComparison.OrdinalIgnoreCase);

    private static bool SelectsAccounts(PolicyCondition condition, string provider)
    {
        if (!condition.RequiresListedValue || !IsClaimOf(condition, provider))
        {
            return false;
        }

        string claim = condition.KeyName[(provider.Length + 1)..];
        return !ClaimsOfToken.Contains(claim, StringComparer.OrdinalIgnoreCase);
    }

    private static string? FindForeignClaim(PolicyStatement statement)
    {
        string[] providers = ListProviders(statement);
        foreach (PolicyCondition condition in statement.Conditions)
        {
            bool isClaim = ConditionKeys.IsClaimOfProvider(condition.KeyName);
            if (isClaim && !providers.Any(provider => IsClaimOf(condition, provider)))
            {
                return $"The condition key {condition.KeyName} is not a claim of a provider in the Principal.";
            }
        }

        return null;
    }

    private static string? FindUnrestrictedProvider(PolicyStatement statement)
    {
        if (!statement.IsAllow || !statement.Actions[AssumeWithToken.Index])
        {
            return null;
        }

        if (statement.Principals!.Items.Contains(PolicyStatement.Everyone))
        {
            return $"{AssumeWithToken.Name} needs a Federated principal, because * would admit every provider.";
        }

        foreach (string provider in ListProviders(statement))
        {
            bool isRestricted = statement.Conditions.Any(condition =>
                SelectsAccounts(condition, provider) || SelectsAccounts(condition, "jwt")
            );
            if (!isRestricted)
            {
                return $"It would admit every account of {provider}. "
                    + $"Add a condition on a claim that identifies accounts, such as {provider}:sub.";
            }
        }

        return null;
    }
}
