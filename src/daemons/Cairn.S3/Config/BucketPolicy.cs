using System.Text.Json;

namespace Cairn.S3.Config;

/// <summary>What a policy decides about.</summary>
/// <param name="User">Null if the request is anonymous.</param>
/// <param name="Resource">The bucket, or BUCKET/KEY.</param>
/// <param name="GetValues">Returns the values of a condition key.</param>
internal sealed record PolicyRequest(string? User, string Action, string Resource, Func<string, string[]> GetValues)
{
    /// <summary>
    /// Whether the action, such as PutObjectTagging, is part of an upload. It then has the keys of PutObject too.
    /// </summary>
    public bool IsUpload { get; init; }
}

/// <summary>A bucket policy. Anything that would not be enforced is refused when it is parsed.</summary>
/// <remarks>Source: IAM User Guide, "IAM JSON policy reference".</remarks>
internal sealed class BucketPolicy
{
    private const int MaxLength = 20 << 10;
    private const string ResourcePrefix = "arn:aws:s3:::";

    /// <summary>
    /// The actions that a policy can name, where +Noun stands for both GetNoun and PutNoun. The list includes actions
    /// that are not implemented, because common policies name them.
    /// </summary>
    private const string ActionList = """
        +AccelerateConfiguration +AnalyticsConfiguration +BucketAcl +BucketCORS +BucketLogging +BucketNotification
        +BucketObjectLockConfiguration +BucketOwnershipControls +BucketPolicy +BucketPublicAccessBlock
        +BucketRequestPayment +BucketTagging +BucketVersioning +BucketWebsite +EncryptionConfiguration
        +IntelligentTieringConfiguration +InventoryConfiguration +LifecycleConfiguration +MetricsConfiguration +Object
        +ObjectAcl +ObjectLegalHold +ObjectRetention +ObjectTagging +ObjectVersionAcl +ObjectVersionTagging
        +ReplicationConfiguration AbortMultipartUpload BypassGovernanceRetention CreateBucket DeleteBucket
        DeleteBucketPolicy DeleteBucketWebsite DeleteObject DeleteObjectTagging DeleteObjectVersion
        DeleteObjectVersionTagging GetBucketLocation GetBucketPolicyStatus GetObjectAttributes GetObjectTorrent
        GetObjectVersion GetObjectVersionAttributes GetObjectVersionForReplication GetObjectVersionTorrent
        ListAllMyBuckets ListBucket ListBucketMultipartUploads ListBucketVersions ListMultipartUploadParts
        ObjectOwnerOverrideToBucketOwner ReplicateDelete ReplicateObject ReplicateTags RestoreObject
        """;

    private static readonly string[] KnownActions = [.. ActionList.Split([' ', '\n']).SelectMany(ExpandAction)];

    private readonly Statement[] _statements;

    /// <summary>Parses a policy, and refuses it if it is malformed or uses anything that is not supported.</summary>
    public BucketPolicy(string json)
    {
        Require(json.Length <= MaxLength, MalformedPolicy, "A policy can have 20 KiB.");

        // Any variable that remains after the supported ones have been replaced is unknown.
        bool hasUnknownVariable = PolicyCondition.Expand(json, user: "").Contains("${", StringComparison.Ordinal);
        Require(
            !hasUnknownVariable,
            MalformedPolicy,
            "Only the policy variables ${aws:username} and ${aws:userid} are supported."
        );

        try
        {
            JsonDocumentOptions options = new() { AllowDuplicateProperties = false };
            using JsonDocument document = JsonDocument.Parse(json, options);
            JsonElement root = AllowOnly(document.RootElement, "Version", "Id", "Statement");
            _statements = [.. GetItems(root.GetProperty("Statement")).Select(ParseStatement)];
        }
        catch (Exception e) when (e is JsonException or KeyNotFoundException or InvalidOperationException)
        {
            throw new S3Exception(
                MalformedPolicy,
                "A policy must be JSON with statements that have an effect, a principal, an action and a resource."
            );
        }
    }

    /// <summary>Whether it allows something to anyone.</summary>
    public bool IsPublic => _statements.Any(static statement => statement.IsPublic);

    /// <returns>
    /// False if a statement denies the request, true if one allows it and none denies it, and null if none applies.
    /// </returns>
    public bool? Evaluate(PolicyRequest request)
    {
        Statement[] applying = Array.FindAll(_statements, statement => statement.AppliesTo(request));
        if (applying.Length == 0)
        {
            return null;
        }

        return applying.All(static statement => statement.IsAllow);
    }

    /// <summary>Refuses principals and conditions that could silently disable a Deny.</summary>
    /// <remarks>Only a new policy is checked. One that release 0.1 has stored must still be evaluated.</remarks>
    public void RequireEnforceable()
    {
        RequireExactPrincipals();
        RequireApplicableConditions();
    }

    /// <summary>
    /// Refuses principals that match nobody: an empty list, an empty name, and a wildcard within a name. Names are
    /// compared exactly.
    /// </summary>
    private void RequireExactPrincipals()
    {
        bool allHavePrincipals = _statements.All(static statement => statement.Principals.Patterns.Any());
        Require(allHavePrincipals, MalformedPolicy, "A list of principals cannot be empty.");

        foreach (string name in _statements.SelectMany(static statement => statement.Principals.Patterns))
        {
            Require(name.Length > 0, MalformedPolicy, "A principal's name cannot be empty.");

            bool hasWildcard = name.AsSpan().ContainsAny('*', '?');
            Require(name == "*" || !hasWildcard, MalformedPolicy, $"The principal {name} cannot contain a wildcard.");
        }
    }

    /// <summary>Refuses a condition whose key none of its statement's actions has.</summary>
    private void RequireApplicableConditions()
    {
        foreach (Statement statement in _statements)
        {
            string[] actions = Array.FindAll(KnownActions, known =>
                statement.Actions.Matches(pattern => IsLike(known, pattern, ignoreCase: true))
            );
            foreach (PolicyCondition condition in statement.Conditions)
            {
                Require(
                    actions.Any(action => condition.AppliesTo(action["s3:".Length..])),
                    MalformedPolicy,
                    $"The condition key {condition.Key} does not apply to any action in its statement."
                );
            }
        }
    }

    private static string[] ExpandAction(string entry)
    {
        if (!entry.StartsWith('+'))
        {
            return [$"s3:{entry}"];
        }

        string noun = entry[1..];
        return [$"s3:Get{noun}", $"s3:Put{noun}"];
    }

    /// <summary>Refuses an object that has any property other than these.</summary>
    private static JsonElement AllowOnly(JsonElement element, params string[] names)
    {
        foreach (JsonProperty property in element.EnumerateObject())
        {
            if (!names.Contains(property.Name))
            {
                throw new S3Exception(MalformedPolicy, $"The element {property.Name} is not supported.");
            }
        }

        return element;
    }

    /// <summary>Returns the items of an array. A single value can take the place of an array.</summary>
    private static JsonElement[] GetItems(JsonElement element) =>
        element.ValueKind == JsonValueKind.Array ? [.. element.EnumerateArray()] : [element];

    private static string[] GetTexts(JsonElement element) =>
        [.. GetItems(element).Select(static item => item.ToString())];

    /// <summary>Parses and validates one statement of a policy.</summary>
    private static Statement ParseStatement(JsonElement json)
    {
        AllowOnly(
            json,
            "Sid",
            "Effect",
            "Principal",
            "NotPrincipal",
            "Action",
            "NotAction",
            "Resource",
            "NotResource",
            "Condition"
        );

        string? effect = json.GetProperty("Effect").GetString();
        Selector principals = ParseSelector(json, "Principal", ParsePrincipals);
        Selector actions = ParseSelector(json, "Action", GetTexts);
        Selector resources = ParseSelector(json, "Resource", GetTexts);
        PolicyCondition[] conditions = ParseConditions(json);
        Require(effect is "Allow" or "Deny", MalformedPolicy, "The effect must be Allow or Deny.");

        Statement statement = new(IsAllow: effect == "Allow", principals, actions, resources, conditions);
        CheckStatement(statement);
        return statement;
    }

    /// <summary>
    /// Refuses a statement that is well-formed, but would not have the effect that its author expects.
    /// </summary>
    private static void CheckStatement(Statement statement)
    {
        bool allowsNotPrincipal = statement.IsAllow && statement.Principals.IsNegated;
        Require(!allowsNotPrincipal, MalformedPolicy, "NotPrincipal cannot be used with Allow.");

        // A misspelled action, or a tag that is never available, would silently disable a Deny.
        string? unknown = statement.Actions.Patterns.FirstOrDefault(static pattern => !MatchesKnownAction(pattern));
        Require(unknown is null, MalformedPolicy, $"The action {unknown} does not exist.");

        bool needsExistingObject = statement.Conditions.Any(static condition => condition.NeedsExistingObject);
        bool namesDeletion = !statement.Actions.IsNegated && statement.Actions.Patterns.Any(IsDeletion);
        bool testsTagsOnDeletion = needsExistingObject && namesDeletion;
        Require(!testsTagsOnDeletion, MalformedPolicy, "s3:ExistingObjectTag does not apply to deletions.");

        Require(
            statement.Resources.Patterns.All(static pattern => pattern == "*" || pattern.HasPrefix(ResourcePrefix)),
            MalformedPolicy,
            $"A resource must start with {ResourcePrefix}."
        );
    }

    private static bool MatchesKnownAction(string pattern) =>
        KnownActions.Any(known => IsLike(known, pattern, ignoreCase: true));

    private static bool IsDeletion(string action) =>
        action.ToLowerInvariant() is "s3:deleteobject" or "s3:deleteobjectversion";

    /// <summary>Parses the Condition element, which has the form {"OPERATOR": {"KEY": VALUES}}.</summary>
    private static PolicyCondition[] ParseConditions(JsonElement statement)
    {
        if (!statement.TryGetProperty("Condition", out JsonElement operators))
        {
            return [];
        }

        List<PolicyCondition> conditions = [];
        foreach (JsonProperty comparison in operators.EnumerateObject())
        {
            foreach (JsonProperty key in comparison.Value.EnumerateObject())
            {
                conditions.Add(new PolicyCondition(comparison.Name, key.Name, GetTexts(key.Value)));
            }
        }

        return [.. conditions];
    }

    /// <summary>Parses an element such as Action, or its negation, NotAction.</summary>
    private static Selector ParseSelector(
        JsonElement statement,
        string name,
        Func<JsonElement, IEnumerable<string>> parse
    )
    {
        bool isNegated = statement.TryGetProperty($"Not{name}", out JsonElement negated);
        Require(
            !isNegated || !statement.TryGetProperty(name, out _),
            MalformedPolicy,
            $"A statement cannot have both {name} and Not{name}."
        );

        JsonElement patterns = isNegated ? negated : statement.GetProperty(name);
        return new Selector([.. parse(patterns)], isNegated);
    }

    private static IEnumerable<string> ParsePrincipals(JsonElement element)
    {
        JsonElement names =
            element.ValueKind == JsonValueKind.Object ? AllowOnly(element, "AWS").GetProperty("AWS") : element;
        return GetTexts(names).Select(ParsePrincipal);
    }

    /// <summary>Parses a principal, which is *, a plain name, or the ARN of an account or a user.</summary>
    /// <returns>The name of a user, or * for everyone.</returns>
    private static string ParsePrincipal(string text)
    {
        string[] parts = text.Split(':');
        bool hasWildcard = text.Contains('*', StringComparison.Ordinal);
        bool isPlainName = parts.Length == 1 && !hasWildcard;
        if (text == "*" || isPlainName)
        {
            return text;
        }

        // In arn:aws:iam::ACCOUNT:root, the account stands for the user with that name.
        if (parts is ["arn", "aws", "iam", "", var account, "root"] && account != "*")
        {
            return account;
        }

        // The form arn:aws:iam:::user/NAME has no account.
        if (parts is ["arn", "aws", "iam", "", "", var user] && user.HasPrefix("user/") && !hasWildcard)
        {
            return user["user/".Length..];
        }

        throw new S3Exception(MalformedPolicy, "A principal must be * or arn:aws:iam:::user/NAME.");
    }

    /// <summary>
    /// The principals, actions or resources that a statement applies to or, if negated, does not apply to.
    /// </summary>
    private sealed record Selector(string[] Patterns, bool IsNegated)
    {
        public bool Matches(Func<string, bool> isMatch) => Patterns.Any(isMatch) != IsNegated;
    }

    private sealed record Statement(
        bool IsAllow,
        Selector Principals,
        Selector Actions,
        Selector Resources,
        PolicyCondition[] Conditions
    )
    {
        public bool IsPublic =>
            IsAllow
            && Principals.Patterns.Contains("*")
            && !Conditions.Any(static condition => condition.IsRestrictive);

        /// <summary>Returns whether a request matches the principals, actions, resources and conditions.</summary>
        public bool AppliesTo(PolicyRequest request)
        {
            if (!Principals.Matches(name => name == "*" || name == request.User))
            {
                return false;
            }

            string action = $"s3:{request.Action}";
            if (!Actions.Matches(pattern => IsLike(action, pattern, ignoreCase: true)))
            {
                return false;
            }

            string resource = ResourcePrefix + request.Resource;
            if (!Resources.Matches(pattern => IsLike(resource, PolicyCondition.Expand(pattern, request.User))))
            {
                return false;
            }

            return Conditions.All(condition => condition.Holds(request));
        }
    }
}
