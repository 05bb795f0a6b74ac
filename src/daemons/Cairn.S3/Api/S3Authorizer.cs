using Cairn.Buckets.Catalog;
using Cairn.Common;
using Cairn.S3.Config;
using Cairn.S3.Limits;

namespace Cairn.S3.Api;

/// <summary>
/// Connects the operations to <see cref="AccessEvaluator"/>, which makes the decisions. Each operation names its action
/// in a call to this class. The methods here choose the actions that an operation needs, and turn refusals into errors.
/// </summary>
/// <remarks>
/// The caller comes from <see cref="S3Authenticator"/>, and the values of condition keys from
/// <see cref="PolicyContext"/>. Two other mechanisms can still refuse a request that is allowed here: the signed
/// <see cref="PostPolicy"/> of a form, and the object lock of a version.
/// </remarks>
internal static class S3Authorizer
{
    /// <summary>Refuses the request unless the action is allowed on its bucket or on its key.</summary>
    /// <param name="action">Without its service, such as PutObject.</param>
    public static void Authorize(S3Call call, string action)
    {
        RequireAllowed(call, call.Config, Describe(call, action, call.Key));
        call.AuthorizedAction = action;
    }

    /// <summary>Repeats <see cref="Authorize"/> with a later record of the bucket.</summary>
    public static void AuthorizeAgain(S3Call call, BucketRecord later)
    {
        Invariant.Require(call.AuthorizedAction is not null, "a bucket is changed only after an authorization");
        RequireAllowed(call, BucketConfig.Of(later), Describe(call, call.AuthorizedAction, call.Key));
    }

    /// <summary>Decides an action on the bucket or on the key of the request.</summary>
    /// <param name="version">The version that the action is about, if it has been read.</param>
    public static bool IsAllowed(S3Call call, string action, ObjectRecord? version = null) =>
        Decide(call, call.Config, Describe(call, action, call.Key, version)) == AccessDecision.Allowed;

    /// <summary>Refuses the request if the action is denied on its key. Nothing has to allow it.</summary>
    /// <param name="version">The version that the action is about, if it has been read.</param>
    public static void RequireNotDenied(S3Call call, string action, ObjectRecord? version = null) =>
        RequireNotDenied(call, call.Config, Describe(call, action, call.Key, version));

    /// <summary>
    /// Authorizes an action on an object, and checks that it exists. Only those who may list the bucket learn that it
    /// does not.
    /// </summary>
    /// <param name="action">Such as GetObjectAcl. With a version ID, that becomes GetObjectVersionAcl.</param>
    /// <returns>The given version, which is neither null nor a delete marker.</returns>
    public static ObjectRecord AuthorizeObject(
        S3Call call,
        BucketConfig config,
        string key,
        string? versionId,
        ObjectRecord? version,
        string action
    )
    {
        if (versionId is not null)
        {
            action = GetVersionAction(action);
        }

        AccessRequest asked = call.PolicyContext.CreateRequest(config.Record.Name, action, key, version, versionId);
        if (version is null || version.IsDeleteMarker)
        {
            // The first call throws if the caller may not learn that the object is missing, and the second sets
            // headers. Here the version is either null or a delete marker, which stands for a deleted object.
            AuthorizeReportOfAbsence(call, config, key, asked);
            DescribeMissingObject(call, config, key, deleteMarker: version);
            throw CreateMissingObject(versionId, deleteMarker: version);
        }

        RequireAllowed(call, config, asked);
        return version;
    }

    /// <summary>Supplies the parameters of a listing to policies, and authorizes it.</summary>
    public static void AuthorizeListing(S3Call call, string action)
    {
        ReadOnlySpan<string> parameters = ["prefix", "delimiter", "max-keys"];
        foreach (string name in parameters)
        {
            string? value = call.Request.GetQuery(name);
            if (value is not null)
            {
                call.PolicyContext.Values[$"s3:{name}"] = value;
            }
        }

        Authorize(call, action);
    }

    /// <summary>Authorizes the creation of an object or of a bucket, and the further actions that its headers need.</summary>
    /// <param name="config">Null if a bucket is being created.</param>
    public static void AuthorizeCreation(S3Call call, BucketConfig? config, string action, CreationOptions options)
    {
        AccessRequest main = call.PolicyContext.CreateRequest(call.Request.Bucket, action, call.Key);
        RequireAllowed(call, config, main);
        if (options == CreationOptions.None)
        {
            return;
        }

        foreach (FurtherAction further in PolicyActions.GetFurtherActions(main.Action, options))
        {
            AccessRequest asked = main with
            {
                Action = further.Action,
                MainAction = main.Action,
                Permission = further.Permission,
            };
            if (further.NeedsAllow)
            {
                RequireAllowed(call, config, asked);
            }
            else if (AccessEvaluator.IsExplicitlyDenied(asked, config?.Access))
            {
                throw CreateAccessDenied(asked.Action);
            }
        }
    }

    /// <summary>Refuses DeleteObjects before its document is read, if no key could be deleted.</summary>
    public static void AuthorizeAnyDeletion(S3Call call)
    {
        // Only a policy can decide key by key.
        bool hasPolicy =
            call.Config.Policy is not null || call.Caller.Policies.Count > 0 || call.Caller.Restrictions.Count > 0;
        if (!hasPolicy)
        {
            Authorize(call, "DeleteObject");
        }
    }

    /// <summary>Authorizes the deletion of a key, or of one of its versions.</summary>
    public static void AuthorizeDeletion(S3Call call, string key, string? versionId)
    {
        BucketRecord bucket = call.Config.Record;
        if (versionId is null)
        {
            RequireAllowed(call, call.Config, Describe(call, "DeleteObject", key));
            return;
        }

        // As in S3, an ACL does not let others destroy the history of a versioned bucket.
        AccessRequest asked = call.PolicyContext.CreateRequest(
            bucket.Name,
            "DeleteObjectVersion",
            key,
            version: null,
            versionId
        );
        if (bucket.Versioning != Versioning.Unversioned)
        {
            RequireAllowed(call, call.Config, asked);
            return;
        }

        // Without versioning, deleting the null version deletes the object, so the rules for that apply too.
        RequireAllowed(call, call.Config, asked with { Permission = AclPermission.WriteBucket });
        RequireNotDenied(call, call.Config, Describe(call, "DeleteObject", key));
    }

    /// <summary>Whether the request asks to bypass governance retention, and is allowed to.</summary>
    public static bool BypassesGovernance(S3Call call, string key) =>
        ObjectAttributes.ParseFlag(call.Request, "x-amz-bypass-governance-retention")
        && Decide(call, call.Config, Describe(call, "BypassGovernanceRetention", key)) == AccessDecision.Allowed;

    /// <summary>
    /// Authorizes adding a part to an upload, or completing it. Conditions on encryption and tags are evaluated against
    /// the upload, because the later requests do not repeat them.
    /// </summary>
    /// <param name="upload">Null if the upload does not exist.</param>
    public static void AuthorizeUploadWrite(S3Call call, UploadRecord? upload)
    {
        SupplyUploadToPolicies(call, upload);
        Authorize(call, "PutObject");
        if (upload is null)
        {
            return;
        }

        // Without this check, one writer could put data into an object that another owns.
        bool isInitiator = upload.Initiator == (call.User ?? MultipartApi.Anonymous);
        bool isBucketOwner = call.User == call.Config.Record.Owner;
        Require(isInitiator || isBucketOwner, AccessDenied, "The upload belongs to another user.");
    }

    /// <summary>Authorizes an action on an upload. Its initiator may do that unless the policy denies it.</summary>
    /// <param name="upload">Null if the upload does not exist. Anyone who could have started it may learn that.</param>
    public static void AuthorizeUploadAction(S3Call call, UploadRecord? upload, string action)
    {
        bool isInitiator = upload is null ? IsAllowed(call, "PutObject") : upload.Initiator == call.User;
        if (isInitiator)
        {
            RequireNotDenied(call, action);
        }
        else
        {
            Authorize(call, action);
        }
    }

    /// <summary>
    /// Refuses all access to a bucket whose owner is not the one that the client expects, or is suspended.
    /// </summary>
    public static void CheckBucketOwner(BucketRecord record, UserRecord? owner, string? expectedOwner)
    {
        Require(
            expectedOwner is null || expectedOwner == record.Owner,
            AccessDenied,
            "The bucket does not have the expected owner."
        );
        Require(owner?.IsSuspended != true, UserSuspended, "The owner of the bucket is suspended.");
    }

    /// <summary>Refuses the previous owner during a transfer, because some objects still name it.</summary>
    public static void RefuseFormerOwner(BucketRecord record, string? user)
    {
        bool isFormerOwner = user is not null && record.FormerOwners.Contains(user);
        Require(!isFormerOwner, AccessDenied, "The bucket has been transferred to another user.");
    }

    /// <summary>Refuses a public ACL if the bucket blocks such ACLs.</summary>
    /// <param name="config">Null if the request creates the bucket.</param>
    public static void RequireAclNotBlocked(BucketConfig? config, List<Pair> grants)
    {
        bool isBlocked = config?.BlocksPublicAcls == true && grants.Any(AccessControlList.IsPublic);
        Require(!isBlocked, AccessDenied, "The bucket blocks public ACLs.");
    }

    /// <summary>Refuses a changed bucket whose policy is public although the bucket blocks such policies.</summary>
    public static void RequirePolicyNotBlocked(BucketRecord bucket)
    {
        BucketConfig config = new(bucket);
        bool isBlocked = config.BlocksPublicPolicy && config.Policy?.IsPublic == true;
        Require(!isBlocked, AccessDenied, "The bucket blocks public policies.");
    }

    /// <summary>
    /// Refuses the request if what it was authorized with has changed while its body was being received.
    /// </summary>
    public static async Task RevalidateAsync(S3Call call, long bodyBytes)
    {
        if (call.Bucket is not null)
        {
            await call.Bucket.RevalidateAsync(bodyBytes, call.Token);
            return;
        }

        ICredential? credential = call.Authenticator.Credential;
        if (credential is not null)
        {
            S3CatalogView current = await call.Gateway.Store.Catalog.GetViewAsync();
            await credential.RequireValidAsync(current, call.Token);
        }
    }

    private static AccessRequest Describe(S3Call call, string action, string key, ObjectRecord? version = null) =>
        call.PolicyContext.CreateRequest(
            call.Config.Record.Name,
            action,
            key,
            version,
            version is null ? null : call.VersionId
        );

    /// <param name="config">Null if the action is not on an existing bucket.</param>
    private static AccessDecision Decide(S3Call call, BucketConfig? config, AccessRequest asked)
    {
        ChargeForPolicies(call, config, asked.Caller);
        return config is null ? AccessEvaluator.Decide(asked) : AccessEvaluator.Decide(asked, config.Access);
    }

    /// <summary>Charges a request for one evaluation of its policies, if they are unusually expensive.</summary>
    public static void ChargeForPolicies(S3Call call, BucketConfig? config, Caller caller)
    {
        long steps = config?.Policy?.Steps ?? 0;
        steps += caller.Policies.Sum(static policy => policy.Steps);
        steps += caller.Restrictions.Sum(static policy => policy.Steps);

        // The price of a request includes ordinary policies.
        long price = WorkPrices.OfPolicy(steps);
        if (price > WorkPrices.Request / 10)
        {
            call.Charge(price);
        }
    }

    private static void RequireAllowed(S3Call call, BucketConfig? config, AccessRequest asked)
    {
        if (Decide(call, config, asked) != AccessDecision.Allowed)
        {
            throw CreateAccessDenied(asked.Action);
        }
    }

    private static void RequireNotDenied(S3Call call, BucketConfig? config, AccessRequest asked)
    {
        if (Decide(call, config, asked) == AccessDecision.Denied)
        {
            throw CreateAccessDenied(asked.Action);
        }
    }

    private static S3Exception CreateAccessDenied(PolicyAction action) =>
        new(AccessDenied, $"Access denied: {action.Name} is not allowed.");

    /// <summary>
    /// Returns the action that applies if the request names a version. Object lock has no separate ones.
    /// </summary>
    private static string GetVersionAction(string action)
    {
        bool isObjectLock =
            action.EndsWith("Retention", StringComparison.Ordinal) || action.EndsWith("Hold", StringComparison.Ordinal);
        return isObjectLock ? action : action.Replace("Object", "ObjectVersion", StringComparison.Ordinal);
    }

    /// <summary>
    /// Lets the conditions of a policy see the encryption and the tags that an upload was started with.
    /// </summary>
    private static void SupplyUploadToPolicies(S3Call call, UploadRecord? upload)
    {
        EncryptionRecord? encryption = upload?.Template.Encryption;
        if (encryption is not null)
        {
            string header = ObjectEncryption.UsesCustomerKey(encryption)
                ? $"{ObjectEncryption.CustomerPrefix}algorithm"
                : ObjectEncryption.Header;
            call.PolicyContext.Values[$"s3:{header}"] = ObjectEncryption.Algorithm;
        }

        call.PolicyContext.NewTags = upload is null ? [] : [.. upload.Template.Tags];
    }

    /// <summary>
    /// Refuses the request unless the caller may learn that an object does not exist. It may if it could list the
    /// bucket with the key as the prefix, and the policy does not deny what it has asked for.
    /// </summary>
    private static void AuthorizeReportOfAbsence(S3Call call, BucketConfig config, string key, AccessRequest asked)
    {
        call.PolicyContext.Values["s3:prefix"] = key;
        AccessRequest listing = call.PolicyContext.CreateRequest(config.Record.Name, "ListBucket", key: "");
        RequireNotDenied(call, config, asked);
        if (Decide(call, config, listing) != AccessDecision.Allowed)
        {
            throw CreateAccessDenied(asked.Action);
        }
    }

    /// <summary>Reports whether there is a delete marker, unless the key is not the request's own.</summary>
    private static void DescribeMissingObject(S3Call call, BucketConfig config, string key, ObjectRecord? deleteMarker)
    {
        bool isTargetOfRequest = config == call.Config && key == call.Key;
        if (isTargetOfRequest)
        {
            call.Response.SetHeader("x-amz-delete-marker", deleteMarker is null ? "false" : "true");
            call.Response.SetVersion(deleteMarker);
        }
    }

    private static S3Exception CreateMissingObject(string? versionId, ObjectRecord? deleteMarker)
    {
        if (versionId is null)
        {
            return new S3Exception(NoSuchKey, "The key does not exist.");
        }

        if (deleteMarker is null)
        {
            return new S3Exception(NoSuchVersion, "The version does not exist.");
        }

        return new S3Exception(MethodNotAllowed, "The version is a delete marker.");
    }
}
