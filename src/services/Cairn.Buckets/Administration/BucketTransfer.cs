using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;
using Cairn.Common;
using Google.Protobuf.Collections;

namespace Cairn.Buckets.Administration;

/// <summary>
/// Gives a bucket to another user, with the objects, uploads and grants that its previous owner has in it.
/// </summary>
/// <remarks>
/// One transaction changes the owner, and lists the previous one among the bucket's former owners, whose requests the
/// gateways refuse. The versions and uploads are then passed on one by one, and finally the list is cleared. After a
/// kill, any later transfer of the bucket finishes that, including one to its present owner.
/// </remarks>
public sealed class BucketTransfer(BucketStore store, BucketRecord record, ResourceReference newOwner)
{
    /// <summary>The number of versions and uploads that have been changed.</summary>
    public long ChangedObjects { get; private set; }

    /// <summary>Transfers the bucket, and returns its new record.</summary>
    /// <exception cref="S3Exception">The user does not exist, or cannot have another bucket of this size.</exception>
    public async Task<BucketRecord> RunAsync(CancellationToken token)
    {
        if (record.Owner != newOwner.Name)
        {
            await RequireRoomAsync(token);
        }

        BucketRecord transferred = await ChangeOwnerAsync(token);
        if (transferred.FormerOwners.Count == 0)
        {
            return transferred;
        }

        // A small write relies for this long on the record that it has read.
        await Task.Delay(Bucket.ConfigLifetime, store.Time, token);

        Bucket bucket = store.Open(transferred);
        await bucket.GetUsageAsync(publish: true, token);

        // The uploads come first, because completing one creates a version with the owner that the upload names.
        await PassOnAsync(bucket, ListingKind.Uploads, PassOnUpload, token);
        await PassOnAsync(bucket, ListingKind.Versions, PassOnVersion, token);
        return await store.Catalog.UpdateBucketAsync(transferred, Finish, token);

        void Finish(BucketRecord current)
        {
            RequireSameTransfer(transferred, current);
            current.FormerOwners.Clear();
        }
    }

    /// <summary>Changes the owner in the catalog, which is the first step, and returns the new record.</summary>
    internal Task<BucketRecord> ChangeOwnerAsync(CancellationToken token) =>
        store.Catalog.UpdateAsync(ReplaceOwnerAsync, token);

    private static void RequireSameTransfer(BucketRecord started, BucketRecord current)
    {
        if (current.Owner != started.Owner || current.FormerOwners.Except(started.FormerOwners).Any())
        {
            throw new S3Exception(
                S3Error.OperationAborted,
                $"Another command has transferred the bucket '{current.Name}' meanwhile."
            );
        }
    }

    /// <summary>Returns whether a version or an upload names one of the bucket's former owners.</summary>
    private static bool NamesFormerOwner(BucketRecord bucket, ListedItem item)
    {
        // The owner of a delete marker has no rights because of it.
        ObjectRecord listed = item.Object!;
        if (listed.IsDeleteMarker)
        {
            return false;
        }

        IEnumerable<string> users = [item.Initiator, listed.Owner, .. listed.Grants.Select(static grant => grant.Name)];
        return users.Any(bucket.FormerOwners.Contains);
    }

    private static string GetSuccessor(BucketRecord bucket, string user) =>
        bucket.FormerOwners.Contains(user) ? bucket.Owner : user;

    private static void PassOnGrants(BucketRecord bucket, RepeatedField<Pair> grants)
    {
        Pair[] passedOn = [.. grants.Select(grant => new Pair(grant) { Name = GetSuccessor(bucket, grant.Name) })];
        grants.Clear();
        grants.Add(passedOn.Distinct());
    }

    private static void PassOnObject(BucketRecord bucket, ObjectRecord version)
    {
        version.Owner = GetSuccessor(bucket, version.Owner);
        PassOnGrants(bucket, version.Grants);
    }

    private static long PassOnVersion(BucketRecord bucket, KeyTransaction entries, string id)
    {
        ObjectRecord? version = entries.Find(id)?.Clone();
        if (version is null)
        {
            return 0;
        }

        PassOnObject(bucket, version);
        entries.Replace(version);
        return 1;
    }

    private static long PassOnUpload(BucketRecord bucket, KeyTransaction entries, string id)
    {
        UploadRecord? upload = entries.Get(Space.Upload, id)?.Upload.Clone();
        if (upload is not { IsFinished: false })
        {
            return 0;
        }

        // The new revision makes a concurrent completion read the upload again.
        upload.Revision++;
        upload.Initiator = GetSuccessor(bucket, upload.Initiator);
        PassOnObject(bucket, upload.Template);
        entries.Set(Space.Upload, id, new IndexEntry { Upload = upload });
        return 1;
    }

    /// <summary>Refuses a transfer that would exceed the quota of the new owner.</summary>
    private async Task RequireRoomAsync(CancellationToken token)
    {
        UserRecord user = await new CatalogTransaction(store.Catalog, token).GetUserAsync(newOwner);
        if (user.Quota is null)
        {
            return;
        }

        // Without a quota of its own, the bucket's headroom is that of its new owner, after the transfer.
        BucketRecord planned = new(record) { Owner = user.Name, Quota = null };
        await store.Open(planned).GetUsageAsync(publish: true, token);
        BucketUsage headroom = await store.GetHeadroomAsync(planned, user, token);
        if (headroom.Objects < 0 || headroom.Bytes < 0)
        {
            throw new S3Exception(
                S3Error.QuotaExceeded,
                $"The bucket '{record.Name}' does not fit in the quota of user '{user.Name}'; "
                    + $"raise that with 'cairn s3 quota user {user.Name}'."
            );
        }
    }

    private async Task<BucketRecord> ReplaceOwnerAsync(CatalogTransaction transaction)
    {
        BucketRecord bucket = await transaction.GetBucketAsync(record);
        UserRecord next = await transaction.GetUserAsync(newOwner);
        if (bucket.Owner == next.Name)
        {
            return bucket;
        }

        if (next.Buckets >= next.MaxBuckets)
        {
            throw new S3Exception(
                S3Error.QuotaExceeded,
                $"The user '{next.Name}' can own {next.MaxBuckets} buckets; "
                    + $"raise that with 'cairn s3 user set {next.Name} --max-buckets N'."
            );
        }

        await BucketStore.ReleaseFromOwnerAsync(transaction, bucket);

        bucket.FormerOwners.Remove(next.Name);
        bucket.FormerOwners.Add(bucket.Owner);
        bucket.Owner = next.Name;
        PassOnGrants(bucket, bucket.Grants);
        BucketStore.AssignToOwner(transaction, bucket, next);
        return bucket;
    }

    /// <summary>Changes each version or upload that names a former owner.</summary>
    private async Task PassOnAsync(
        Bucket bucket,
        ListingKind kind,
        Func<BucketRecord, KeyTransaction, string, long> passOn,
        CancellationToken token
    )
    {
        await foreach (IReadOnlyList<ListedItem> page in BucketWalk.ListPagesAsync(bucket, kind, token))
        {
            BucketRecord current = await new CatalogTransaction(store.Catalog, token).GetBucketAsync(record);
            RequireSameTransfer(bucket.Record, current);

            IEnumerable<ListedItem> affected = page.Where(item => NamesFormerOwner(bucket.Record, item));
            ChangedObjects += await BucketWalk.ChangeEachAsync(affected, ChangeAsync);
        }

        Task<long> ChangeAsync(ListedItem item)
        {
            string id = item.Object!.Id;
            string[] entryNames =
                kind == ListingKind.Uploads
                    ? [IndexNames.Format(Space.Upload, item.Key, id)]
                    : VersionRules.GetNames(item.Key, id);
            BucketIndex index = bucket.Index.ForCleanup;
            return index.RunAsync(item.Key, entryNames, entries => passOn(bucket.Record, entries, id), token);
        }
    }
}
