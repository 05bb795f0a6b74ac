using System.Globalization;
using System.Net;
using System.Runtime.CompilerServices;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Backups.Stores;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Backups.Buckets;

/// <summary>A bucket, or the keys with a prefix in it, at any S3 endpoint.</summary>
internal sealed class RemoteBucket : ICopyBucket, IDisposable
{
    public const string NeedsCustomerKey = "is encrypted with a customer's key (SSE-C); copy it with an S3 client";

    private const int PageSize = 1000;

    /// <summary>The listing of one key includes those that have it as a prefix, so its pages are small.</summary>
    private const int KeyPageSize = 50;

    private const int MaxParts = 10_000;

    private readonly S3Connection _connection;
    private readonly RemoteUploader _uploader;
    private Versioning _versioning;

    /// <summary>Whether the server has ever reported a number of tags. Until then, its absence proves nothing.</summary>
    private volatile bool _reportsTagCounts;

    /// <param name="location">Its URL has the form https://HOST/BUCKET[/PREFIX].</param>
    public RemoteBucket(BackupLocation location, TimeProvider time)
    {
        _connection = new S3Connection(location, time);
        _uploader = new RemoteUploader(_connection, time);
        Identity = CopyPlan.GetDigest(_connection.CanonicalUrl);
    }

    public string Url => _connection.CanonicalUrl;

    public string Identity { get; }

    public string Incarnation => "";

    public string Prefix => _connection.Prefix;

    public bool ReplacesNullVersion => _versioning != Versioning.Enabled;

    public bool HasMarkerOrigins => false;

    private AmazonS3Client Client => _connection.Client;

    /// <summary>Reads the settings. That must precede any other use, because it decides how keys are listed.</summary>
    /// <returns>Null if the bucket does not exist.</returns>
    public async Task<CopySettings?> LoadSettingsAsync(CancellationToken token)
    {
        try
        {
            GetBucketVersioningResponse response = await RunAsync("read the versioning of", key: null, token, limit =>
                Client.GetBucketVersioningAsync(_connection.Bucket, limit)
            );
            _versioning = response.VersioningConfig?.Status?.Value switch
            {
                "Enabled" => Versioning.Enabled,
                "Suspended" => Versioning.Suspended,
                _ => Versioning.Unversioned,
            };
        }
        catch (BackupException e) when (GetRefusal(e)?.ErrorCode == "NoSuchBucket")
        {
            return null;
        }
        catch (BackupException e) when (GetStatus(e) == HttpStatusCode.NotImplemented)
        {
            _versioning = Versioning.Unversioned;
        }

        ObjectLockConfiguration? objectLock =
            _versioning == Versioning.Enabled ? await FindObjectLockAsync(token) : null;
        DefaultRetention? retention = objectLock?.Rule?.DefaultRetention;
        RetentionRule? rule = retention?.Mode is null
            ? null
            : new(retention.Mode.Value, retention.Days, retention.Years);
        return new CopySettings(_versioning, objectLock?.ObjectLockEnabled == ObjectLockEnabled.Enabled, rule);
    }

    /// <summary>Creates the bucket if necessary, and enables versioning and object lock if the source has them.</summary>
    public async Task PrepareDestinationAsync(CopySettings source, CancellationToken token)
    {
        CopySettings? current = await LoadSettingsAsync(token);
        if (current is null)
        {
            PutBucketRequest create = new()
            {
                BucketName = _connection.Bucket,
                BucketRegionName = _connection.Region,
                UseClientRegion = false,
                ObjectLockEnabledForBucket = source.HasObjectLock ? true : null,
            };
            await RunAsync("create", key: null, token, limit => Client.PutBucketAsync(create, limit));
            current = await LoadSettingsAsync(token);
        }

        // Even a source whose versioning is suspended can have several versions of a key.
        if (source.Versioning != Versioning.Unversioned && _versioning != Versioning.Enabled)
        {
            PutBucketVersioningRequest enable = new()
            {
                BucketName = _connection.Bucket,
                VersioningConfig = new S3BucketVersioningConfig { Status = VersionStatus.Enabled },
            };
            await RunAsync("enable versioning for", key: null, token, limit =>
                Client.PutBucketVersioningAsync(enable, limit)
            );
            _versioning = Versioning.Enabled;
        }

        if (source.HasObjectLock && current is not { HasObjectLock: true })
        {
            PutObjectLockConfigurationRequest enable = new()
            {
                BucketName = _connection.Bucket,
                ObjectLockConfiguration = new ObjectLockConfiguration { ObjectLockEnabled = ObjectLockEnabled.Enabled },
            };
            await RunAsync("enable object lock for", key: null, token, limit =>
                Client.PutObjectLockConfigurationAsync(enable, limit)
            );
        }
    }

    public IAsyncEnumerable<KeyHistory> ListAsync(string after, CancellationToken token) =>
        HistoryGrouper.GroupAsync(ListPagesAsync(prefix: "", after, PageSize, token), token);

    public async Task<IReadOnlyList<ObjectRecord>> ListVersionsAsync(string key, CancellationToken token)
    {
        // The key itself sorts before all others that start with it.
        var versions = ListPagesAsync(key, after: "", KeyPageSize, token).TakeWhile(listed => listed.Key == key);
        KeyHistory? history = await HistoryGrouper.GroupAsync(versions, token).FirstOrDefaultAsync(token);
        return history?.Versions ?? [];
    }

    public async Task<ObjectRecord> DescribeAsync(string key, ObjectRecord listed, CancellationToken token)
    {
        GetObjectMetadataResponse head;
        try
        {
            head = await HeadAsync(key, listed.Id, partNumber: null, token);
        }
        catch (BackupException e) when (GetStatus(e) == HttpStatusCode.BadRequest)
        {
            // That is the answer to a request that lacks the customer's key.
            return new ObjectRecord(listed) { Encryption = new EncryptionRecord() };
        }
        catch (BackupException e) when (IsMissing(e))
        {
            throw CreateMissing(listed);
        }

        if (head.ContentLength != listed.Size || (listed.IsNull && head.ETag?.Trim('"') != listed.Etag))
        {
            throw new StaleListingException($"version {listed.Id} has another size or ETag than its listing");
        }

        ObjectRecord version = RemoteAttributes.Parse(listed, head);
        if (head.TagsCount > 0)
        {
            _reportsTagCounts = true;
        }

        if (head.TagsCount > 0 || !_reportsTagCounts)
        {
            version.Tags.Add(await GetTagsAsync(key, listed, token));
        }

        return version;
    }

    public async Task<bool> ExistsAsync(string key, string versionId, CancellationToken token)
    {
        try
        {
            await HeadAsync(key, versionId, partNumber: null, token);
            return true;
        }
        catch (BackupException e) when (GetStatus(e) is HttpStatusCode.MethodNotAllowed or HttpStatusCode.BadRequest)
        {
            // The version is a delete marker, or is encrypted with SSE-C.
            return true;
        }
        catch (BackupException e) when (GetStatus(e) == HttpStatusCode.NotFound)
        {
            return false;
        }
    }

    public string? FindReadObstacle(ObjectRecord version) =>
        version.Encryption is { MasterKey: "" } ? NeedsCustomerKey : null;

    public string? FindWriteObstacle(ObjectRecord original)
    {
        if (ReplacesNullVersion && !original.IsNull)
        {
            return "needs a destination with versioning; repeat the command";
        }

        return RemoteAttributes.HasUtf8Headers(original) ? null : "has metadata that is not valid UTF-8";
    }

    public async Task<IReadOnlyList<long>> GetPartSizesAsync(string key, ObjectRecord version, CancellationToken token)
    {
        // The ETag of a multipart upload ends with the number of its parts.
        string[] fields = version.Etag.Split('-');
        if (
            fields.Length != 2
            || !int.TryParse(fields[1], NumberStyles.None, provider: null, out int count)
            || count > MaxParts
        )
        {
            return [];
        }

        List<long> sizes = [];
        long remaining = version.Size;
        try
        {
            for (int number = 1; number < count; number++)
            {
                GetObjectMetadataResponse part = await HeadAsync(key, version.Id, number, token);
                if (part.PartsCount != count || part.ContentLength < 0 || part.ContentLength > remaining)
                {
                    return [];
                }

                sizes.Add(part.ContentLength);
                remaining -= part.ContentLength;
            }
        }
        catch (BackupException e) when (IsRefusal(e))
        {
            // The server cannot describe parts. The version is then copied as a whole, and counts as unverified.
            return [];
        }

        return count == 0 ? [] : [.. sizes, remaining];
    }

    public async Task<Stream> OpenAsync(string key, ObjectRecord version, CancellationToken token)
    {
        GetObjectRequest request = new()
        {
            BucketName = _connection.Bucket,
            Key = GetFullKey(key),
            VersionId = GetRequestId(version.Id),
            EtagToMatch = version.IsNull ? $"\"{version.Etag}\"" : null,
        };
        GetObjectResponse response;
        try
        {
            response = await RunAsync("read", key, token, limit => Client.GetObjectAsync(request, limit));
        }
        catch (BackupException e) when (IsMissing(e))
        {
            throw CreateMissing(version);
        }

        if (response.ContentLength != version.Size)
        {
            response.Dispose();
            throw new StaleListingException($"version {version.Id} has another size than its listing");
        }

        return new ResponseStream(this, key, response);
    }

    public async Task<ObjectRecord?> AddAsync(string key, NewCopy copy, ObjectRecord? latest, CancellationToken token)
    {
        if (copy.Attributes.IsDeleteMarker)
        {
            await DeleteAsync(key, versionId: null, token);
        }
        else
        {
            await _uploader.UploadAsync(GetFullKey(key), copy, token);
        }

        return null;
    }

    public async Task UpdateAsync(string key, ObjectRecord stored, ObjectRecord wanted, CancellationToken token)
    {
        if (!wanted.Tags.Equals(stored.Tags))
        {
            PutObjectTaggingRequest request = new()
            {
                BucketName = _connection.Bucket,
                Key = GetFullKey(key),
                VersionId = GetRequestId(stored.Id),
                Tagging = new Tagging { TagSet = RemoteAttributes.FormatTags(wanted) },
            };
            await RunAsync("tag", key, token, limit => Client.PutObjectTaggingAsync(request, limit));
        }

        if (wanted.RetainUntilMs != stored.RetainUntilMs || wanted.RetentionMode != stored.RetentionMode)
        {
            // Some servers require the bypass even to turn governance into compliance.
            bool changesMode =
                stored.RetentionMode == VersionRules.Governance && wanted.RetentionMode != stored.RetentionMode;
            PutObjectRetentionRequest request = new()
            {
                BucketName = _connection.Bucket,
                Key = GetFullKey(key),
                VersionId = stored.Id,
                BypassGovernanceRetention = changesMode ? true : null,
                Retention = new ObjectLockRetention
                {
                    Mode = wanted.RetentionMode,
                    RetainUntilDate = RemoteAttributes.ToTime(wanted.RetainUntilMs),
                },
            };
            await RunAsync("extend the retention of", key, token, limit =>
                Client.PutObjectRetentionAsync(request, limit)
            );
        }

        if (wanted.LegalHold != stored.LegalHold)
        {
            PutObjectLegalHoldRequest request = new()
            {
                BucketName = _connection.Bucket,
                Key = GetFullKey(key),
                VersionId = stored.Id,
                LegalHold = new ObjectLockLegalHold { Status = wanted.LegalHold ? "ON" : "OFF" },
            };
            await RunAsync("set the legal hold of", key, token, limit =>
                Client.PutObjectLegalHoldAsync(request, limit)
            );
        }
    }

    public Task RemoveAsync(string key, ObjectRecord version, CancellationToken token) =>
        DeleteAsync(key, GetRequestId(version.Id), token);

    /// <summary>Whether the server has refused a request, as opposed to having failed or not having answered.</summary>
    public static bool IsRefusal(BackupException error) =>
        GetStatus(error)
            is (>= HttpStatusCode.BadRequest and < HttpStatusCode.InternalServerError)
                or HttpStatusCode.NotImplemented;

    public void Dispose()
    {
        _uploader.Dispose();
        _connection.Dispose();
    }

    private static AmazonS3Exception? GetRefusal(BackupException error) => error.InnerException as AmazonS3Exception;

    private static HttpStatusCode? GetStatus(BackupException error) => GetRefusal(error)?.StatusCode;

    /// <summary>A null version can also have been replaced, with an object or with a delete marker.</summary>
    private static bool IsMissing(BackupException error) =>
        GetStatus(error)
            is HttpStatusCode.NotFound
                or HttpStatusCode.MethodNotAllowed
                or HttpStatusCode.PreconditionFailed;

    private static StaleListingException CreateMissing(ObjectRecord version) =>
        new($"version {version.Id} is listed, but does not exist");

    /// <summary>A server that does not encode keys in its listings does not say that it has.</summary>
    private static string? Decode(string? text, string? encoding) =>
        encoding == "url" ? WebUtility.UrlDecode(text) : text;

    /// <exception cref="BackupException">The SDK would drop the first character, and so address another key.</exception>
    private string GetFullKey(string key)
    {
        string fullKey = _connection.Prefix + key;
        if (fullKey.StartsWith('/'))
        {
            throw new BackupException(
                ErrorCode.NotSupported,
                "a key that starts with a slash is not supported; copy it with an S3 client"
            );
        }

        return fullKey;
    }

    /// <summary>A service without versioning may refuse any version ID.</summary>
    private string? GetRequestId(string id) =>
        _versioning == Versioning.Unversioned && id == VersionRules.NullId ? null : id;

    private Task<T> RunAsync<T>(
        string verb,
        string? key,
        CancellationToken token,
        Func<CancellationToken, Task<T>> request
    ) => _connection.RunAsync(key is null ? $"{verb} {Url}" : $"{verb} the key in {Url}", token, request);

    private async Task<ObjectLockConfiguration?> FindObjectLockAsync(CancellationToken token)
    {
        try
        {
            GetObjectLockConfigurationRequest request = new() { BucketName = _connection.Bucket };
            GetObjectLockConfigurationResponse response = await RunAsync(
                "read the object lock of",
                key: null,
                token,
                limit => Client.GetObjectLockConfigurationAsync(request, limit)
            );
            return response.ObjectLockConfiguration;
        }
        catch (BackupException e) when (GetStatus(e) is HttpStatusCode.NotFound or HttpStatusCode.NotImplemented)
        {
            return null;
        }
    }

    private Task<GetObjectMetadataResponse> HeadAsync(string key, string id, int? partNumber, CancellationToken token)
    {
        GetObjectMetadataRequest request = new()
        {
            BucketName = _connection.Bucket,
            Key = GetFullKey(key),
            VersionId = GetRequestId(id),
            PartNumber = partNumber,
        };
        return RunAsync("describe", key, token, limit => Client.GetObjectMetadataAsync(request, limit));
    }

    private async Task<IEnumerable<Pair>> GetTagsAsync(string key, ObjectRecord version, CancellationToken token)
    {
        GetObjectTaggingRequest request = new()
        {
            BucketName = _connection.Bucket,
            Key = GetFullKey(key),
            VersionId = GetRequestId(version.Id),
        };
        try
        {
            GetObjectTaggingResponse response = await RunAsync("read the tags of", key, token, limit =>
                Client.GetObjectTaggingAsync(request, limit)
            );
            return response.Tagging?.Select(static tag => new Pair { Name = tag.Key, Value = tag.Value ?? "" }) ?? [];
        }
        catch (BackupException e) when (GetStatus(e) == HttpStatusCode.NotImplemented)
        {
            return [];
        }
        catch (BackupException e) when (IsMissing(e))
        {
            throw CreateMissing(version);
        }
    }

    private Task<DeleteObjectResponse> DeleteAsync(string key, string? versionId, CancellationToken token)
    {
        DeleteObjectRequest request = new()
        {
            BucketName = _connection.Bucket,
            Key = GetFullKey(key),
            VersionId = versionId,
        };
        return RunAsync("delete", key, token, limit => Client.DeleteObjectAsync(request, limit));
    }

    private async IAsyncEnumerable<ListedVersion> ListPagesAsync(
        string prefix,
        string after,
        int pageSize,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        string fullPrefix = _connection.Prefix + prefix;
        PageMarker? marker = new(Key: after.Length == 0 ? null : _connection.Prefix + after, Id: null);
        while (marker is not null)
        {
            Page page =
                _versioning == Versioning.Unversioned
                    ? await ListObjectPageAsync(fullPrefix, marker, pageSize, token)
                    : await ListVersionPageAsync(fullPrefix, marker, pageSize, token);
            if (page.Next == marker || page.Next is { Key: null, Id: null })
            {
                throw new BackupException(
                    ErrorCode.IoError,
                    $"cannot list {Url}: the server does not continue the listing"
                );
            }

            // An object that is named like the prefix itself only stands for a directory.
            foreach (
                ListedVersion listed in page.Versions.Where(listed => listed.Key.Length > _connection.Prefix.Length)
            )
            {
                yield return listed with
                {
                    Key = listed.Key[_connection.Prefix.Length..],
                };
            }

            marker = page.Next;
        }
    }

    private async Task<Page> ListObjectPageAsync(
        string prefix,
        PageMarker marker,
        int pageSize,
        CancellationToken token
    )
    {
        ListObjectsV2Request request = new()
        {
            BucketName = _connection.Bucket,
            Prefix = prefix,
            StartAfter = marker.Key,
            ContinuationToken = marker.Id,
            MaxKeys = pageSize,
            Encoding = EncodingType.Url,
        };
        ListObjectsV2Response page = await RunAsync("list", key: null, token, limit =>
            Client.ListObjectsV2Async(request, limit)
        );
        string? encoding = page.Encoding?.Value;
        List<ListedVersion> versions = [];
        foreach (S3Object listed in page.S3Objects ?? [])
        {
            versions.Add(new ListedVersion(Decode(listed.Key, encoding) ?? "", RemoteAttributes.Parse(listed)));
        }

        return new Page(
            versions,
            page.IsTruncated == true ? new PageMarker(Key: null, page.NextContinuationToken) : null
        );
    }

    private async Task<Page> ListVersionPageAsync(
        string prefix,
        PageMarker marker,
        int pageSize,
        CancellationToken token
    )
    {
        ListVersionsRequest request = new()
        {
            BucketName = _connection.Bucket,
            Prefix = prefix,
            KeyMarker = marker.Key,
            VersionIdMarker = string.IsNullOrEmpty(marker.Id) ? null : marker.Id,
            MaxKeys = pageSize,
            Encoding = EncodingType.Url,
        };
        ListVersionsResponse page = await RunAsync("list", key: null, token, limit =>
            Client.ListVersionsAsync(request, limit)
        );
        string? encoding = page.Encoding?.Value;
        List<ListedVersion> versions = [];
        foreach (S3ObjectVersion listed in page.Versions ?? [])
        {
            versions.Add(new ListedVersion(Decode(listed.Key, encoding) ?? "", RemoteAttributes.Parse(listed)));
        }

        PageMarker next = new(Decode(page.NextKeyMarker, encoding), page.NextVersionIdMarker);
        return new Page(versions, page.IsTruncated == true ? next : null);
    }

    /// <summary>Where a listing continues.</summary>
    /// <param name="Id">A version ID, or the continuation token of a listing of objects.</param>
    private sealed record PageMarker(string? Key, string? Id);

    /// <param name="Next">Null for the last page.</param>
    private sealed record Page(List<ListedVersion> Versions, PageMarker? Next);

    /// <summary>The body of a response, with a timeout for each read.</summary>
    private sealed class ResponseStream(RemoteBucket bucket, string key, GetObjectResponse response) : ForwardStream
    {
        public override ValueTask<int> ReadAsync(Memory<byte> buffer, CancellationToken cancellationToken = default) =>
            new(
                bucket.RunAsync("read", key, cancellationToken, limit =>
                    response.ResponseStream.ReadAsync(buffer, limit).AsTask()
                )
            );

        protected override void Dispose(bool disposing)
        {
            response.Dispose();
            base.Dispose(disposing);
        }
    }
}
