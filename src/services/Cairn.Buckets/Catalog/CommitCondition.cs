namespace Cairn.Buckets.Catalog;

/// <summary>
/// Something that was true when a change to the catalog was allowed, and must still be true when it commits. A change can
/// wait and be repeated for many seconds, and a thief can keep one in flight at all times. See
/// <see cref="BucketStore.WithConditions"/>.
/// </summary>
public abstract class CommitCondition
{
    /// <summary>Runs in each attempt, after the changes have been decided.</summary>
    /// <param name="transaction">A record that is read through it cannot change before the commit.</param>
    /// <exception cref="S3Exception">The transaction must not commit.</exception>
    internal abstract Task RequireAsync(S3Catalog catalog, CatalogTransaction transaction, CancellationToken token);
}

/// <summary>The credential of a request has not been revoked, and its rights are the same.</summary>
public sealed class CredentialCondition(ICredential credential) : CommitCondition
{
    internal override async Task RequireAsync(
        S3Catalog catalog,
        CatalogTransaction transaction,
        CancellationToken token
    )
    {
        S3CatalogView view = await catalog.GetViewAsync();
        await credential.RequireValidAsync(view, token);

        // From here on, a revocation makes the commit fail.
        bool isPinned = await credential.Sources.TryPinAsync(transaction, view, token);
        if (!isPinned)
        {
            throw new S3Exception(S3Error.ServiceUnavailable, "The caller's credentials changed during the request.");
        }
    }
}

/// <summary>The bucket whose owner, policy or ACL has allowed a request still allows it.</summary>
/// <param name="authorized">The record with which the request was authorized.</param>
/// <param name="authorize">Authorizes the request with a later record, and throws <see cref="S3Exception"/> to refuse.</param>
public sealed class BucketAccessCondition(BucketRecord authorized, Action<BucketRecord> authorize) : CommitCondition
{
    internal override async Task RequireAsync(
        S3Catalog catalog,
        CatalogTransaction transaction,
        CancellationToken token
    )
    {
        BucketRecord current = await transaction.GetBucketAsync(authorized);
        if (current.Owner != authorized.Owner)
        {
            throw new S3Exception(S3Error.SlowDown, "The bucket has just been transferred.");
        }

        if (catalog.IsSuspended(current))
        {
            throw new S3Exception(S3Error.AccessDenied, "The bucket was suspended during the request.");
        }

        UserRecord? owner = await transaction.GetAsync<UserRecord>(S3Catalog.Users + current.Owner);
        if (owner is { IsSuspended: true })
        {
            throw new S3Exception(S3Error.UserSuspended, "The owner of the bucket is suspended.");
        }

        if (!WriteSettings.AreEqual(authorized, current))
        {
            authorize(current);
        }
    }
}

/// <summary>The gateways have not been locked out since a plan was made.</summary>
/// <param name="lockoutId">The <see cref="S3Catalog.LockoutId"/> at that time.</param>
public sealed class NoLockoutCondition(ulong lockoutId) : CommitCondition
{
    internal override Task RequireAsync(S3Catalog catalog, CatalogTransaction transaction, CancellationToken token)
    {
        // New keys and providers already have this ID, so a lockout after this check revokes them.
        if (catalog.LockoutId != lockoutId)
        {
            throw new S3Exception(
                S3Error.OperationAborted,
                "The gateways have been locked out meanwhile; repeat the command."
            );
        }

        return Task.CompletedTask;
    }
}
