using Cairn.Buckets.Catalog;
using Cairn.S3.Config;

namespace Cairn.S3.Api;

/// <summary>
/// Decides whether an S3 request is allowed. Each operation names its policy action, and the ACL permission that can
/// take its place, in a call to this class. <see cref="Decide"/> then weighs the bucket's policy, the ownership and the
/// ACL. The other methods choose the actions that an operation needs, and add the rules that are particular to it.
/// </summary>
/// <remarks>
/// The user comes from <see cref="S3Authenticator"/>, and the values of condition keys from
/// <see cref="PolicyContext"/>. Two other mechanisms can still refuse a request that is allowed here: the signed
/// <see cref="PostPolicy"/> of a form, and the object lock of a version.
/// </remarks>
internal static class S3Authorizer
{
    /// <summary>
    /// Decides a request. A denial in the policy wins. Otherwise the policy, ownership or an ACL must allow it.
    /// </summary>
    /// <param name="permission">The permission in an ACL that allows the action, if any.</param>
    /// <param name="version">The object whose owner and ACL apply, or null for those of the bucket.</param>
    public static bool Decide(BucketConfig config, PolicyRequest request, string? permission, ObjectRecord? version)
    {
        bool isBucketOwner = request.User == config.Record.Owner;

        // The owner can always repair the policy.
        bool isPolicyRepair = isBucketOwner && request.Action.EndsWith("BucketPolicy", StringComparison.Ordinal);
        if (isPolicyRepair)
        {
            return true;
        }

        // The result is null if there is no policy, or if none of its statements applies.
        bool? policyAllows = config.Policy?.Evaluate(request);
        bool isDeniedByPolicy = policyAllows == false;
        if (isDeniedByPolicy)
        {
            return false;
        }

        // If the bucket restricts its public policy, that policy allows nothing to anyone but the bucket's owner.
        bool canPolicyAllowUser = isBucketOwner || !config.RestrictsPolicy;
        if (policyAllows == true && canPolicyAllowUser)
        {
            return true;
        }

        return IsAllowedByOwnershipOrAcl(config, request, permission, version);
    }

    /// <summary>
    /// Refuses the request unless the action is allowed on the bucket, or on a key regardless of its object.
    /// </summary>
    public static void Authorize(
        S3Call call,
        string action,
        string? permission = null,
        string? key = null,
        string? versionId = null
    )
    {
        if (!IsAllowed(call, action, permission, key, versionId))
        {
            throw CreateAccessDenied(action);
        }
    }

    /// <summary>Decides an action on the bucket, or on a key regardless of its object.</summary>
    /// <param name="permission">The permission in the bucket's ACL that allows the action, if any.</param>
    /// <param name="key">Null for the key of the request.</param>
    public static bool IsAllowed(
        S3Call call,
        string action,
        string? permission = null,
        string? key = null,
        string? versionId = null
    )
    {
        PolicyRequest asked = call.PolicyContext.CreateRequest(
            call.Config,
            action,
            key ?? call.Key,
            version: null,
            versionId
        );
        return Decide(call.Config, asked, permission, version: null);
    }

    /// <summary>Refuses the request if the policy explicitly denies the action. Nothing has to allow it.</summary>
    public static void RequireNotDenied(S3Call call, string action, string? key = null)
    {
        BucketPolicy? policy = call.Config.Policy;
        if (policy is null)
        {
            return;
        }

        PolicyRequest asked = call.PolicyContext.CreateRequest(call.Config, action, key ?? call.Key, version: null);
        if (policy.Evaluate(asked) == false)
        {
            throw CreateAccessDenied(action);
        }
    }

    /// <summary>
    /// Authorizes an action on an object, and checks that it exists. Only those who may list the bucket learn that it
    /// does not.
    /// </summary>
    /// <param name="action">Such as GetObjectAcl. With a version ID, that becomes GetObjectVersionAcl.</param>
    /// <param name="permission">
    /// The permission in the object's ACL that allows it. If null, the owner of the bucket may do it instead.
    /// </param>
    /// <returns>The given version, which is neither null nor a delete marker.</returns>
    public static ObjectRecord AuthorizeObject(
        S3Call call,
        BucketConfig config,
        string key,
        string? versionId,
        ObjectRecord? version,
        string action,
        string? permission
    )
    {
        if (versionId is not null)
        {
            action = GetVersionAction(action);
        }

        PolicyRequest asked = call.PolicyContext.CreateRequest(config, action, key, version, versionId);
        if (version is null || version.IsDeleteMarker)
        {
            // The first call throws if the caller may not learn that the object is missing, and the second sets
            // headers. Here the version is either null or a delete marker, which stands for a deleted object.
            AuthorizeReportOfAbsence(call, config, key, asked);
            DescribeMissingObject(call, config, key, deleteMarker: version);
            throw CreateMissingObject(versionId, deleteMarker: version);
        }

        // If no ACL permission covers the action, the owner of the bucket counts instead of that of the object.
        ObjectRecord? aclSource = permission is null ? null : version;
        if (!Decide(config, asked, permission, aclSource))
        {
            throw CreateAccessDenied(action);
        }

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

        Authorize(call, action, AccessControlList.Read);
    }

    /// <summary>
    /// Authorizes the ACL and the tags of a new object. Setting them in the headers of an upload must not get around a
    /// policy that denies the separate operations.
    /// </summary>
    /// <param name="grants">Null if the request does not set an ACL.</param>
    public static void AuthorizeAclAndTags(S3Call call, List<Pair>? grants)
    {
        if (grants is not null)
        {
            RequireNotDenied(call, "PutObjectAcl");
        }

        if (call.PolicyContext.NewTags.Length > 0)
        {
            RequireNotDenied(call, "PutObjectTagging");
        }

        if (grants is not null && grants.Any(AccessControlList.IsPublic))
        {
            Authorize(call, "PutObjectAcl", AccessControlList.Write);
        }
    }

    /// <summary>Authorizes the deletion of a key, or of one of its versions.</summary>
    public static void AuthorizeDeletion(S3Call call, string key, string? versionId)
    {
        // As in S3, an ACL does not let others destroy the history of a versioned bucket.
        bool isHistory = versionId is not null && call.Config.Record.Versioning != Versioning.Unversioned;
        if (isHistory)
        {
            Authorize(call, "DeleteObjectVersion", permission: null, key, versionId);
            return;
        }

        string action = versionId is null ? "DeleteObject" : "DeleteObjectVersion";
        Authorize(call, action, AccessControlList.Write, key, versionId);

        // Without versioning, deleting the null version deletes the object, so a denial of that applies too.
        RequireNotDenied(call, "DeleteObject", key);
    }

    /// <summary>Whether the request asks to bypass governance retention, and is allowed to.</summary>
    public static bool BypassesGovernance(S3Call call, string key) =>
        ObjectAttributes.ParseFlag(call.Request, "x-amz-bypass-governance-retention")
        && IsAllowed(call, "BypassGovernanceRetention", key: key);

    /// <summary>
    /// Authorizes adding a part to an upload, or completing it. Conditions on encryption and tags are evaluated against
    /// the upload, because the later requests do not repeat them.
    /// </summary>
    /// <param name="upload">Null if the upload does not exist.</param>
    public static void AuthorizeUploadWrite(S3Call call, UploadRecord? upload)
    {
        SupplyUploadToPolicies(call, upload);
        Authorize(call, "PutObject", AccessControlList.Write);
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
        bool isInitiator = upload is null
            ? IsAllowed(call, "PutObject", AccessControlList.Write)
            : upload.Initiator == call.User;
        if (isInitiator)
        {
            RequireNotDenied(call, action);
        }
        else
        {
            Authorize(call, action);
        }
    }

    /// <summary>Authorizes an operation that involves no existing bucket, and that any user may therefore do.</summary>
    /// <returns>The name of the user.</returns>
    public static string RequireUser(S3Call call, string refusal)
    {
        string? user = call.User;
        Require(user is not null, AccessDenied, refusal);
        return user;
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

    /// <summary>Refuses a public ACL if the bucket blocks such ACLs.</summary>
    public static void RequireAclNotBlocked(S3Call call, List<Pair> grants)
    {
        // There is no configuration yet if the request creates the bucket.
        bool isBlocked = call.Config?.BlocksPublicAcls == true && grants.Any(AccessControlList.IsPublic);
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

        S3CatalogView current = await call.Gateway.Store.Catalog.GetViewAsync();
        await current.RequireValidAsync(call.Authenticator.AccessKey, call.Token);
    }

    /// <summary>
    /// Decides a request that the policy neither allows nor denies. The owner of the object or the bucket may do
    /// anything, and others depend on its ACL.
    /// </summary>
    private static bool IsAllowedByOwnershipOrAcl(
        BucketConfig config,
        PolicyRequest request,
        string? permission,
        ObjectRecord? version
    )
    {
        string owner = version is null ? config.Record.Owner : config.GetOwner(version);
        if (request.User == owner)
        {
            return true;
        }

        bool areAclsDisabled = config.Ownership == BucketConfig.OwnerEnforced;
        if (permission is null || areAclsDisabled)
        {
            return false;
        }

        IEnumerable<Pair> grants = version?.Grants ?? config.Record.Grants;
        return AccessControlList.Allows(grants, request.User, permission, config.IgnoresPublicAcls);
    }

    private static S3Exception CreateAccessDenied(string action) =>
        new(AccessDenied, $"Access denied: s3:{action} is not allowed.");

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
    private static void AuthorizeReportOfAbsence(S3Call call, BucketConfig config, string key, PolicyRequest asked)
    {
        call.PolicyContext.Values["s3:prefix"] = key;
        PolicyRequest listing = call.PolicyContext.CreateRequest(config, "ListBucket", key: "", version: null);
        bool isDenied = config.Policy?.Evaluate(asked) == false;
        if (isDenied || !Decide(config, listing, AccessControlList.Read, version: null))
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
