namespace Cairn.Buckets.Policies;

/// <summary>Refuses the statements of a new policy that can never apply, because their author relies on them.</summary>
/// <remarks>
/// An Allow is accepted if any of its actions can apply. A Deny is accepted only if each of its actions can, because a
/// denial that has no effect goes unnoticed.
/// </remarks>
/// <param name="bucket">The name of the bucket, for a bucket policy.</param>
internal sealed class PolicyValidator(PolicyKind kind, string? bucket)
{
    private static readonly PolicyAction[] OverwritesAndDeletions =
    [
        PolicyActions.S3("PutObject"),
        PolicyActions.S3("DeleteObject"),
        PolicyActions.S3("DeleteObjectVersion"),
    ];

    public bool ChecksOnlyDenials { get; init; }

    public void Validate(IReadOnlyList<PolicyStatement> statements)
    {
        if (statements.Count == 0)
        {
            throw Policy.CreateError("A policy needs a statement.");
        }

        foreach (PolicyStatement statement in statements.Where(statement => !statement.IsAllow || !ChecksOnlyDenials))
        {
            string? problem = FindPrincipalProblem(statement.Principals)
                ?? FindResourceProblem(statement.Resources)
                ?? FindConditionProblem(statement)
                ?? FindActionProblem(statement);
            if (problem is not null)
            {
                throw Policy.CreateError($"{statement.Label}: {problem}");
            }
        }
    }

    private static string? FindPrincipalProblem(Selector<string>? principals)
    {
        if (principals is null)
        {
            return null;
        }

        if (principals.Items.Length == 0 || principals.Items.Contains(""))
        {
            return "A principal, or the list of principals, is empty.";
        }

        if (principals.IsNegated && principals.Items.Contains(PolicyStatement.Everyone))
        {
            return "NotPrincipal with * applies to nobody.";
        }

        string? withWildcard = Array.Find(principals.Items, static name =>
            name != PolicyStatement.Everyone && name.AsSpan().ContainsAny('*', '?')
        );
        return withWildcard is null ? null : $"The principal {withWildcard} cannot contain a wildcard.";
    }

    private static string? FindConditionProblem(PolicyStatement statement)
    {
        foreach (PolicyCondition condition in statement.Conditions)
        {
            if (condition.Key.IsOnlyTolerated)
            {
                return $"The condition key {condition.KeyName} is not supported.";
            }

            if (!condition.SuitsKey)
            {
                return $"The operator {condition.OperatorName} can never match a value of {condition.KeyName}.";
            }

            if (!ListActions(statement).Any(condition.Key.BelongsTo))
            {
                return $"The condition key {condition.KeyName} does not apply to any action in the statement.";
            }

            if (condition.Key.Pattern == ConditionKeys.ExistingTag && DeniesOverwriteOrDeletion(statement))
            {
                return $"{condition.KeyName} does not apply to uploads and deletions. Use object lock to protect objects.";
            }
        }

        return null;
    }

    /// <summary>Whether a Deny names those actions, rather than merely including them among all others.</summary>
    private static bool DeniesOverwriteOrDeletion(PolicyStatement statement)
    {
        if (statement.IsAllow || statement.ActionPatterns.IsNegated)
        {
            return false;
        }

        return statement
            .ActionPatterns.Items.Where(static pattern => !pattern.MatchesAllAfter("s3:"))
            .Any(static pattern => OverwritesAndDeletions.Any(action => PolicyParser.Matches(pattern, action)));
    }

    private static IEnumerable<PolicyAction> ListActions(PolicyStatement statement) =>
        PolicyActions.All.Where(action => statement.Actions[action.Index]);

    private string? FindResourceProblem(Selector<WildcardPattern>? resources)
    {
        if (resources is null)
        {
            return null;
        }

        if (resources.Items.Length == 0)
        {
            return "The list of resources is empty.";
        }

        WildcardPattern? foreign = Array.Find(resources.Items, pattern =>
            !Enum.GetValues<ResourceKind>().Any(resource => CanMatch(pattern, resource))
        );
        if (foreign is null)
        {
            return null;
        }

        return kind == PolicyKind.Bucket
            ? $"The resource '{foreign.Source}' is neither {Arns.ForS3(bucket!)} nor an object in that bucket."
            : $"The resource '{foreign.Source}' starts with neither {Arns.S3Prefix} nor {Arns.IamPrefix}.";
    }

    private string? FindActionProblem(PolicyStatement statement)
    {
        ResourceKind[] resources = [.. Enum.GetValues<ResourceKind>().Where(resource => Selects(statement, resource))];
        PolicyAction[] onResources = [.. ListActions(statement).Where(action => Suits(action, resources))];
        PolicyAction[] effective = [.. onResources.Where(action => CanSatisfy(action, statement.Conditions))];
        if (statement.IsAllow || statement.ActionPatterns.IsNegated || statement.ActionPatterns.Items.Length == 0)
        {
            return effective.Length > 0 ? null : DescribeIneffective("No action applies", onResources.Length > 0);
        }

        foreach (WildcardPattern pattern in statement.ActionPatterns.Items)
        {
            if (!effective.Any(action => PolicyParser.Matches(pattern, action)))
            {
                bool hasResource = onResources.Any(action => PolicyParser.Matches(pattern, action));
                return DescribeIneffective($"The action {pattern.Source} never applies", hasResource);
            }
        }

        return null;
    }

    private static bool CanSatisfy(PolicyAction action, PolicyCondition[] conditions) =>
        conditions.All(condition => condition.HoldsIfAbsent || condition.Key.BelongsTo(action));

    private string DescribeIneffective(string subject, bool hasResource)
    {
        if (hasResource)
        {
            return $"{subject} with these condition keys.";
        }

        if (kind == PolicyKind.Trust)
        {
            return $"{subject} to a role. Use sts:AssumeRole or sts:AssumeRoleWithWebIdentity.";
        }

        string arn = Arns.ForS3(bucket ?? "BUCKET");
        return $"{subject} to these resources. Actions on a bucket need {arn}, and those on objects need {arn}/*.";
    }

    private bool Suits(PolicyAction action, ResourceKind[] resources)
    {
        if (kind == PolicyKind.Trust)
        {
            return action.Name.StartsWith("sts:AssumeRole", StringComparison.Ordinal);
        }

        // A bucket that is being created has no policy yet.
        bool isCreation = kind == PolicyKind.Bucket && action.Name == "s3:CreateBucket";
        return !isCreation && resources.Contains(action.Resource);
    }

    /// <summary>Whether a statement can apply to any resource of a kind.</summary>
    private bool Selects(PolicyStatement statement, ResourceKind resource)
    {
        Selector<WildcardPattern>? selector = statement.Resources;
        if (selector is null || !IsGoverned(resource))
        {
            return false;
        }

        return selector.IsNegated
            ? !selector.Items.Any(pattern => MatchesAll(pattern, resource))
            : selector.Items.Any(pattern => CanMatch(pattern, resource));
    }

    private bool IsGoverned(ResourceKind resource) =>
        kind != PolicyKind.Bucket || resource is ResourceKind.Bucket or ResourceKind.Object;

    private bool CanMatch(WildcardPattern pattern, ResourceKind resource)
    {
        if (!IsGoverned(resource))
        {
            return false;
        }

        // A variable in the place of a bucket's name cannot stand for a key too.
        bool canContainSlash = pattern.Source.AsSpan().ContainsAny("/*?");
        bool containsSlash = pattern.Source.Contains('/', StringComparison.Ordinal);
        return resource switch
        {
            ResourceKind.AllBuckets => pattern.CanMatch(PolicyActions.AllBuckets),
            ResourceKind.Bucket when bucket is not null => pattern.CanMatch(Arns.ForS3(bucket)),
            ResourceKind.Bucket => pattern.CanMatchAfter(Arns.S3Prefix) && !containsSlash,
            ResourceKind.Object when bucket is not null => pattern.CanMatchAfter($"{Arns.ForS3(bucket)}/")
                && canContainSlash,
            ResourceKind.Object => pattern.CanMatchAfter(Arns.S3Prefix) && canContainSlash,
            _ => pattern.CanMatchAfter(Arns.IamPrefix) || pattern.CanMatchAfter("arn:aws:iam::aws:"),
        };
    }

    private bool MatchesAll(WildcardPattern pattern, ResourceKind resource) =>
        resource switch
        {
            ResourceKind.Bucket when bucket is not null => !pattern.HasVariables
                && pattern.CanMatch(Arns.ForS3(bucket)),
            ResourceKind.Object when bucket is not null => pattern.MatchesAllAfter($"{Arns.ForS3(bucket)}/"),
            ResourceKind.Iam => pattern.MatchesAllAfter(Arns.IamPrefix),
            _ => pattern.MatchesAllAfter(Arns.S3Prefix),
        };
}
