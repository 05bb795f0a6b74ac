using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Admin.S3;

/// <summary>Whether a bucket compresses the data that is written to it.</summary>
public sealed record S3BucketCompression(string Bucket, bool IsCompressed);

/// <summary>Controls the compression of buckets. It needs the same capability as <see cref="S3Admin"/>.</summary>
public sealed class S3CompressionAdmin
{
    private readonly S3Admin _s3;

    internal S3CompressionAdmin(S3Admin s3) => _s3 = s3;

    /// <summary>
    /// Enables or disables compression for the uploads and parts that start from now on. Stored data does not change,
    /// and uploads in progress continue.
    /// </summary>
    /// <exception cref="AdminException">The bucket does not exist.</exception>
    public Task<S3BucketCompression> SetAsync(
        ResourceReference bucket,
        bool isCompressed,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunAsync(UpdateAsync, cancellationToken);

        async Task<S3BucketCompression> UpdateAsync(BucketStore store)
        {
            BucketRecord current = await S3Admin.GetBucketAsync(store, bucket.Name, cancellationToken);
            S3Catalog.RequireIdentity("bucket", bucket, current.Id);

            // The update is conditional on the ID in this record.
            BucketRecord updated = await store.Catalog.UpdateBucketAsync(
                current,
                record => record.IsCompressed = isCompressed,
                cancellationToken
            );
            return new S3BucketCompression(updated.Name, updated.IsCompressed);
        }
    }
}
