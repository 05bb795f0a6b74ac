namespace Cairn.Buckets.Policies;

/// <summary>What a policy is attached to, which decides the elements that its statements have.</summary>
public enum PolicyKind
{
    /// <summary>Its statements have principals and resources.</summary>
    Bucket,

    /// <summary>The policy of a user, a group, a role, an access key or a session. It has no principals.</summary>
    Identity,

    /// <summary>Says who may assume a role. It has no resources.</summary>
    Trust,
}

/// <summary>What a policy says about a request. A greater value overrides a lesser one.</summary>
public enum PolicyEffect
{
    None,

    /// <summary>It is allowed for the account, which leaves the decision to the caller's own policies.</summary>
    Delegate,

    Allow,
    Deny,
}

/// <summary>A parsed policy. It is immutable.</summary>
/// <remarks>Source: IAM User Guide, "IAM JSON policy reference".</remarks>
public sealed class Policy
{
    /// <summary>The limit on the length of a policy, in characters.</summary>
    public const int MaxLength = 20 << 10;

    /// <summary>The limit on <see cref="Searches"/>.</summary>
    public const int MaxSearches = 128;

    /// <summary>The limit on the values in all lists. Each takes about 150 bytes of memory, however short it is.</summary>
    public const int MaxValues = 1200;

    /// <summary>A search passes over the longest value in the time that it takes to compare this many values.</summary>
    private const int StepsPerSearch = 512;

    private readonly PolicyStatement[] _statements;

    /// <summary>Whether a statement that may be a Deny could not be parsed.</summary>
    private readonly bool _hasUnreadableDenial;

    internal Policy(PolicyStatement[] statements, string? problem = null, bool hasUnreadableDenial = false)
    {
        _statements = statements;
        _hasUnreadableDenial = hasUnreadableDenial;
        Problem = problem;
        Searches = statements.Sum(static statement => statement.Searches);
        Steps = statements.Sum(static statement => statement.ValueCount) + (Searches * StepsPerSearch);
    }

    /// <summary>The text that it was parsed from.</summary>
    public required string Document { get; init; }

    /// <summary>Why a part of a stored policy could not be parsed, or null if all of it could.</summary>
    public string? Problem { get; }

    /// <summary>How often an evaluation can pass over a key or the value of a header, at most.</summary>
    public int Searches { get; }

    /// <summary>The most work that an evaluation can take, in comparisons of one value.</summary>
    public int Steps { get; }

    /// <summary>Whether it allows something to anyone.</summary>
    public bool IsPublic => _statements.Any(static statement => statement.IsPublic);

    internal IReadOnlyList<PolicyStatement> Statements => _statements;

    /// <summary>Parses a new policy, and refuses it if it is malformed or if a statement can never apply.</summary>
    /// <param name="bucket">The name of the bucket, for a bucket policy.</param>
    /// <exception cref="S3Exception">The error is <see cref="S3Error.MalformedPolicy"/>.</exception>
    public static Policy Parse(string json, PolicyKind kind, string? bucket = null)
    {
        Policy policy = ParseWithoutValidation(json, kind);
        new PolicyValidator(kind, bucket).Validate(policy.Statements);
        return policy;
    }

    /// <summary>Like <see cref="Parse"/>, but accepts an Allow that can never apply, as release 0.1 did.</summary>
    public static Policy ParseLeniently(string json, PolicyKind kind, string? bucket = null)
    {
        Policy policy = ParseWithoutValidation(json, kind);
        new PolicyValidator(kind, bucket) { ChecksOnlyDenials = true }.Validate(policy.Statements);
        return policy;
    }

    /// <summary>
    /// Parses a stored policy, which another release may have written. It never fails. An Allow that cannot be parsed is
    /// left out, and a Deny that cannot be parsed denies everything. <see cref="Problem"/> then says so.
    /// </summary>
    public static Policy Load(string json, PolicyKind kind) => new PolicyParser(kind).Parse(json);

    /// <summary>
    /// Lists the users, roles and identity providers that the statements name, as in <see cref="Caller.Principals"/>.
    /// </summary>
    public IEnumerable<(string Name, bool IsAllow)> ListPrincipals()
    {
        foreach (PolicyStatement statement in _statements)
        {
            string[] names = statement.Principals?.Items ?? [];
            foreach (string name in names.Except([PolicyStatement.Everyone, PolicyStatement.AccountRoot]))
            {
                yield return (name, statement.IsAllow);
            }
        }
    }

    /// <exception cref="S3Exception">A value of the request is too long for a condition with wildcards.</exception>
    public PolicyEffect Evaluate(AccessRequest request) =>
        _hasUnreadableDenial ? PolicyEffect.Deny : EvaluateReadable(request);

    internal static S3Exception CreateError(string message) => new(S3Error.MalformedPolicy, message);

    /// <summary>Evaluates only the statements that could be parsed.</summary>
    internal PolicyEffect EvaluateReadable(AccessRequest request)
    {
        PolicyEffect strongest = PolicyEffect.None;
        foreach (PolicyStatement statement in _statements)
        {
            PolicyEffect effect = statement.Evaluate(request);
            if (effect == PolicyEffect.Deny)
            {
                return effect;
            }

            strongest = effect > strongest ? effect : strongest;
        }

        return strongest;
    }

    private static Policy ParseWithoutValidation(string json, PolicyKind kind)
    {
        Policy policy = new PolicyParser(kind) { IsNew = true }.Parse(json);
        if (policy.Problem is not null)
        {
            throw CreateError(policy.Problem);
        }

        return policy;
    }
}
