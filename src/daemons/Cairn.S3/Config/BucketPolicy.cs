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

    /// <summary>Includes actions that are not implemented, because common policies name them.</summary>
    private static readonly string[] KnownActions =
    [
        .. """
            +AccelerateConfiguration +AnalyticsConfiguration +BucketAcl +BucketCORS +BucketLogging +BucketNotification
            +BucketObjectLockConfiguration +BucketOwnershipControls +BucketPolicy +BucketPublicAccessBlock +BucketRequestPayment +BucketTagging
            +BucketVersioning +BucketWebsite +EncryptionConfiguration +IntelligentTieringConfiguration +InventoryConfiguration
            +LifecycleConfiguration +MetricsConfiguration +Object +ObjectAcl +ObjectLegalHold +ObjectRetention +ObjectTagging +ObjectVersionAcl
            +ObjectVersionTagging +ReplicationConfiguration AbortMultipartUpload BypassGovernanceRetention CreateBucket DeleteBucket
            DeleteBucketPolicy DeleteBucketWebsite DeleteObject DeleteObjectTagging DeleteObjectVersion DeleteObjectVersionTagging
            GetBucketLocation GetBucketPolicyStatus GetObjectAttributes GetObjectTorrent GetObjectVersion GetObjectVersionAttributes
            GetObjectVersionForReplication GetObjectVersionTorrent ListAllMyBuckets ListBucket ListBucketMultipartUploads ListBucketVersions
            ListMultipartUploadParts ObjectOwnerOverrideToBucketOwner ReplicateDelete ReplicateObject ReplicateTags RestoreObject
            """.Split([' ', '\n']).SelectMany(static name =>
            name is ['+', .. var noun] ? [$"s3:Get{noun}", $"s3:Put{noun}"] : (string[])[$"s3:{name}"]
        ),
    ];

    private readonly Statement[] _statements;

    public BucketPolicy(string json)
    {
        Require(json.Length <= MaxLength, MalformedPolicy, "A policy can have 20 KiB.");
        Require(
            !PolicyCondition.Expand(json, "").Contains("${", StringComparison.Ordinal),
            MalformedPolicy,
            "Only the policy variables ${aws:username} and ${aws:userid} are supported."
        );
        try
        {
            using JsonDocument document = JsonDocument.Parse(
                json,
                new JsonDocumentOptions { AllowDuplicateProperties = false }
            );
            JsonElement root = Allow(document.RootElement, "Version", "Id", "Statement");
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
    public bool IsPublic =>
        _statements.Any(static s =>
            s.IsAllow && s.Principals.Patterns.Contains("*") && !s.Conditions.Any(static c => c.IsRestrictive)
        );

    /// <returns>False for an explicit denial, and null if no statement applies.</returns>
    public bool? Evaluate(PolicyRequest request)
    {
        Statement[] applying = Array.FindAll(_statements, s =>
            s.Principals.Matches(name => name == "*" || name == request.User)
            && s.Actions.Matches(pattern => IsLike($"s3:{request.Action}", pattern, ignoreCase: true))
            && s.Resources.Matches(pattern =>
                IsLike(ResourcePrefix + request.Resource, PolicyCondition.Expand(pattern, request.User))
            )
            && s.Conditions.All(condition => condition.Holds(request))
        );
        return applying.Length == 0 ? null : applying.All(static s => s.IsAllow);
    }

    /// <summary>
    /// Refuses a condition whose key none of its statement's actions has, because that could silently disable a Deny.
    /// </summary>
    /// <remarks>Only a new policy is checked. One that release 0.1 has stored must still be evaluated.</remarks>
    public void RequireApplicableConditions()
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

    private static JsonElement Allow(JsonElement element, params string[] names) =>
        element.EnumerateObject().Select(static p => p.Name).Except(names).FirstOrDefault() is { } unknown
            ? throw new S3Exception(MalformedPolicy, $"The element {unknown} is not supported.")
            : element;

    private static JsonElement[] GetItems(JsonElement element) =>
        element.ValueKind == JsonValueKind.Array ? [.. element.EnumerateArray()] : [element];

    private static string[] GetTexts(JsonElement element) =>
        [.. GetItems(element).Select(static item => item.ToString())];

    private static Statement ParseStatement(JsonElement json)
    {
        Allow(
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
        Statement statement = new(
            effect == "Allow",
            ParseSelector(json, "Principal", static e =>
                GetTexts(e.ValueKind == JsonValueKind.Object ? Allow(e, "AWS").GetProperty("AWS") : e)
                    .Select(ParsePrincipal)
            ),
            ParseSelector(json, "Action", GetTexts),
            ParseSelector(json, "Resource", GetTexts),
            json.TryGetProperty("Condition", out JsonElement conditions)
                ?
                [
                    .. conditions
                        .EnumerateObject()
                        .SelectMany(static c =>
                            c.Value.EnumerateObject()
                                .Select(key => new PolicyCondition(c.Name, key.Name, GetTexts(key.Value)))
                        ),
                ]
                : []
        );
        Require(effect is "Allow" or "Deny", MalformedPolicy, "The effect must be Allow or Deny.");
        Require(
            !statement.IsAllow || !statement.Principals.IsNegated,
            MalformedPolicy,
            "NotPrincipal cannot be used with Allow."
        );

        // A misspelled action, or a tag that is never available, would silently disable a Deny.
        string? unknown = statement.Actions.Patterns.FirstOrDefault(static a =>
            !KnownActions.Any(known => IsLike(known, a, true))
        );
        Require(unknown is null, MalformedPolicy, $"The action {unknown} does not exist.");
        Require(
            !statement.Conditions.Any(static c => c.NeedsExistingObject)
                || statement.Actions.IsNegated
                || !statement.Actions.Patterns.Any(static a =>
                    a.ToLowerInvariant() is "s3:deleteobject" or "s3:deleteobjectversion"
                ),
            MalformedPolicy,
            "s3:ExistingObjectTag does not apply to deletions."
        );
        Require(
            statement.Resources.Patterns.All(static r => r == "*" || r.HasPrefix(ResourcePrefix)),
            MalformedPolicy,
            $"A resource must start with {ResourcePrefix}."
        );
        return statement;
    }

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
        return new([.. parse(isNegated ? negated : statement.GetProperty(name))], isNegated);
    }

    private static string ParsePrincipal(string text) =>
        text.Split(':') switch
        {
            [var name] when name == "*" || !name.Contains('*', StringComparison.Ordinal) => name,
            ["arn", "aws", "iam", "", var account, "root"] when account != "*" => account,
            ["arn", "aws", "iam", "", "", var user]
                when user.HasPrefix("user/") && !user.Contains('*', StringComparison.Ordinal) => user["user/".Length..],
            _ => throw new S3Exception(MalformedPolicy, "A principal must be * or arn:aws:iam:::user/NAME."),
        };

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
    );
}
