using Cairn.Buckets.Index;
using Cairn.S3.Config;
using Cairn.S3.Limits;
using Google.Protobuf;

namespace Cairn.S3.Api;

/// <summary>The version that a copy reads. It has been found, and the caller is allowed to read it.</summary>
internal sealed class CopySource(S3Call call, Bucket bucket, string key, ObjectRecord version, byte[]? cipherKey)
{
    public ObjectRecord Version => version;

    /// <summary>Whether the source has the same bucket and key as the target of the copy.</summary>
    public bool IsTarget => bucket.Record.Id == call.Config.Record.Id && key == call.Key;

    /// <summary>
    /// Parses the name of the source, and supplies it to policies. This must precede every authorization.
    /// </summary>
    public static Name Identify(S3Call call)
    {
        string[] parts = call.Request["x-amz-copy-source"]!.Split("?versionId=", 2);

        // As in Amazon S3, a plus sign stands for a space here, unlike in the path of a request. s5cmd relies on that.
        string path = Unescape(parts[0].Replace('+', ' '));
        if (path.StartsWith('/'))
        {
            path = path[1..];
        }

        string[] names = path.Split('/', 2);
        Require(names.Length == 2, InvalidArgument, "The copy source must be BUCKET/KEY.");
        string bucket = names[0];
        string key = S3Request.CheckKey(names[1]);
        string? versionId = S3Request.CheckVersionId(parts.Length == 2 ? parts[1] : null);

        // A policy sees the source in one spelling, however it was encoded.
        call.PolicyContext.Values[ConditionKeys.CopySource] = $"{bucket}/{key}";
        return new Name(bucket, key, versionId);
    }

    /// <summary>
    /// Finds the source, and checks that the caller may read it and that it meets the request's conditions. The ID of
    /// its version is reported in the response.
    /// </summary>
    public static async Task<CopySource> OpenAsync(S3Call call, Name name)
    {
        (string bucketName, string key, string? versionId) = name;
        (Bucket bucket, BucketConfig config) = await call.OpenAsync(bucketName, "x-amz-source-expected-bucket-owner");

        // If nothing is found, AuthorizeObject throws an error that reveals only what the caller may know.
        ObjectRecord? found = await bucket.ConfirmAsync(bucket.FindAsync(key, versionId, call.Token), call.Token);
        ObjectRecord version = S3Authorizer.AuthorizeObject(call, config, key, versionId, found, action: "GetObject");

        // If the copy inherits tags, the caller must be allowed to read those too. No ACL permission grants that.
        if (CopiesTags(call.Request) && version.Tags.Count > 0)
        {
            S3Authorizer.AuthorizeObject(call, config, key, versionId, version, "GetObjectTagging");
        }

        // The version is recorded so that missing data can later be recognized as a concurrent deletion.
        call.Source = new S3Call.SourceVersion(bucket, key, version.Id);

        Preconditions.Parse(call.Request, prefix: "x-amz-copy-source-").CheckExisting(version);
        if (config.Record.Versioning != Versioning.Unversioned)
        {
            call.Response.SetHeader("x-amz-copy-source-version-id", version.GetVersionId());
        }

        byte[]? cipherKey = await ObjectEncryption.GetKeyAsync(call, version.Encryption, ObjectEncryption.SourcePrefix);
        return new CopySource(call, bucket, key, version, cipherKey);
    }

    /// <summary>
    /// Streams a range of the source into a new object or part, and keeps the connection alive meanwhile.
    /// </summary>
    /// <param name="offset">The start of the range in the source.</param>
    /// <param name="length">The length of the range.</param>
    /// <param name="algorithm">The checksum algorithm of the target, or null for the default.</param>
    /// <param name="encryption">How the target is encrypted, or null if it is not.</param>
    /// <param name="targetKey">The key with which the target is encrypted, or null.</param>
    /// <param name="store">
    /// Writes the payload to the target. Afterward, it can call its second argument for the ETag and the checksum.
    /// </param>
    public async Task<T> CopyAsync<T>(
        long offset,
        long length,
        string? algorithm,
        EncryptionRecord? encryption,
        byte[]? targetKey,
        Func<Payload, Func<(string ETag, ChecksumRecord Checksum)>, Task<T>> store
    )
    {
        Require(
            length <= ObjectAttributes.MaxPutBytes,
            InvalidRequest,
            "One request can copy 5 GiB. Use a multipart upload."
        );

        // A copy that would exceed a quota is refused before any data is read.
        await call.Bucket.LimitLengthAsync(call.Key, minLength: length, maxLength: length, call.Token);

        // The members bucket and cipherKey belong to the source, whereas call.Bucket and targetKey belong to the
        // target.
        using S3Checksum md5 = new("MD5");
        using S3Checksum checksum = new(algorithm ?? S3Checksum.Default);
        IReadOnlyList<Blob> blobs = await bucket.GetBlobsAsync(version.Content, call.Token);
        await using IAsyncEnumerator<ReadOnlyMemory<byte>> chunks = bucket
            .ReadAsync(blobs, offset, length, cipherKey, call.Token)
            .GetAsyncEnumerator();

        // The stream feeds the hashes as it is read. The target may then ask for the digests several times, but a hash
        // can be finished only once.
        Lazy<(string ETag, ChecksumRecord Checksum)> digests = new(() =>
            FinishDigests(md5, checksum, encryption, targetKey)
        );
        CopyStream hashedData = new(chunks, md5, checksum, call.Meter);
        call.Charge(WorkPrices.StoredBlob);
        Payload payload = new(hashedData, length, targetKey);
        Task<T> storing = store(payload, () => digests.Value);
        return await call.Response.KeepAliveAsync(storing);
    }

    /// <summary>Finishes the hashes of the copied data, and returns the ETag and the checksum of the target.</summary>
    private static (string ETag, ChecksumRecord Checksum) FinishDigests(
        S3Checksum md5,
        S3Checksum checksum,
        EncryptionRecord? encryption,
        byte[]? targetKey
    )
    {
        string etag = ObjectEncryption.GetETag(md5.Finish(), encryption, targetKey);
        ByteString value = ByteString.CopyFrom(checksum.Finish());
        return (etag, new ChecksumRecord { Algorithm = checksum.Algorithm, Value = value });
    }

    /// <summary>Returns whether the target of a copy inherits the tags of its source. A part has no tags.</summary>
    private static bool CopiesTags(S3Request request)
    {
        bool isPartCopy = request.GetQuery("uploadId") is not null;
        return !isPartCopy && request["x-amz-tagging-directive"] != "REPLACE";
    }

    /// <summary>The contents of the header x-amz-copy-source.</summary>
    public sealed record Name(string Bucket, string Key, string? VersionId);
}
