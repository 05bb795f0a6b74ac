namespace Cairn.S3.Api;

/// <summary>Authorizes ListBuckets, and chooses the buckets that it shows.</summary>
/// <remarks>
/// A caller sees its own buckets, and those that its own policies let it list or locate, as in MinIO. A restricted
/// credential sees only those of them that it covers. The policies and ACLs of other users' buckets are not read.
/// </remarks>
internal static class VisibleBuckets
{
    private static readonly string[] RevealingActions = ["ListBucket", "GetBucketLocation"];

    /// <summary>Returns the user whose buckets count as the caller's own. For a role, it owns those that the role creates.</summary>
    public static string GetOwner(S3Call call)
    {
        string? owner = call.Caller.BucketOwner ?? call.User;
        Require(owner is not null, AccessDenied, "An anonymous request cannot list buckets.");
        return owner;
    }

    /// <summary>Returns the first buckets that have a prefix, and whose names come after a given one.</summary>
    public static async Task<List<ReferenceRecord>> ListAsync(S3Call call, string prefix, string after, int count)
    {
        AccessRequest asked = call.PolicyContext.CreateRequest(bucket: "*", "ListAllMyBuckets", key: "");
        const string Refusal = "Access denied: s3:ListAllMyBuckets is not allowed.";
        Require(!AccessEvaluator.IsExplicitlyDenied(asked, bucket: null), AccessDenied, Refusal);
        bool isAllowed = AccessEvaluator.Decide(asked) == AccessDecision.Allowed;
        bool seesAllOwnBuckets = isAllowed && call.Caller.Restrictions.Count == 0;

        List<ReferenceRecord> buckets = await SelectAsync(call, prefix, after, seesAllOwnBuckets)
            .Take(count)
            .ToListAsync(call.Token);
        Require(isAllowed || buckets.Count > 0, AccessDenied, Refusal);
        return buckets;
    }

    private static IAsyncEnumerable<ReferenceRecord> SelectAsync(
        S3Call call,
        string prefix,
        string after,
        bool seesAllOwnBuckets
    )
    {
        string user = GetOwner(call);
        if (call.Caller.Policies.Count == 0)
        {
            return call
                .Gateway.Store.Catalog.ListOwnedAsync(user, after, call.Token)
                .Where(bucket => IsVisible(user, bucket));
        }

        // These entries are much smaller than the records of the buckets, but they are ordered by owner.
        return call
            .Gateway.Store.Catalog.ListAllOwnedAsync(call.Token)
            .Where(entry => string.CompareOrdinal(entry.Bucket.Name, after) > 0 && IsVisible(entry.Owner, entry.Bucket))
            .Select(static entry => entry.Bucket)
            .OrderBy(static bucket => bucket.Name, StringComparer.Ordinal);

        bool IsVisible(string owner, ReferenceRecord bucket)
        {
            if (!bucket.Name.HasPrefix(prefix))
            {
                return false;
            }

            return (seesAllOwnBuckets && owner == user) || IsRevealed(call, owner, bucket.Name);
        }
    }

    private static bool IsRevealed(S3Call call, string owner, string bucket)
    {
        call.Token.ThrowIfCancellationRequested();
        S3Authorizer.ChargeForPolicies(call, config: null, call.Caller);
        BucketAccess access = new(owner, Grants: [], Policy: null);
        return RevealingActions
            .Select(action => call.PolicyContext.CreateRequest(bucket, action, key: ""))
            .Any(asked => AccessEvaluator.Decide(asked, access) == AccessDecision.Allowed);
    }
}
