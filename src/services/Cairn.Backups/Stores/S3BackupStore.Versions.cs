using System.Net;
using System.Runtime.CompilerServices;
using Amazon.S3;
using Amazon.S3.Model;

namespace Cairn.Backups.Stores;

/// <remarks>These requests are made only for buckets with versioning, and once when a target is added.</remarks>
internal sealed partial class S3BackupStore : IVersionedStore
{
    private const string ProbePath = "probe";
    private const int DaysPerYear = 365;

    /// <summary>The version ID of an object in a bucket without versioning.</summary>
    private const string NullVersion = "null";

    /// <summary>A lock that ends this much before the requested time is accepted, because time stamps are rounded.</summary>
    private static readonly TimeSpan LockTolerance = TimeSpan.FromMinutes(1);

    public DateTimeOffset Now => _connection.ServerTime;

    public async IAsyncEnumerable<StoredVersion[]> ListVersionsAsync(
        string prefix,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        ListVersionsRequest request = new() { BucketName = _bucket, Prefix = _prefix + prefix };

        // The versions of the last object on a page may continue on the next one.
        StoredVersion[] carried = [];
        while (true)
        {
            ListVersionsResponse page = await RunAsync("list the versions of", prefix, token, limit =>
                _client.ListVersionsAsync(request, limit)
            );

            IEnumerable<StoredVersion> versions = carried.Concat((page.Versions ?? []).Select(ToVersion));
            List<StoredVersion[]> objects = GroupByObject(versions);

            bool hasMore = page.IsTruncated == true;
            carried = [];
            if (hasMore && objects.Count > 0)
            {
                carried = objects[^1];
                objects.RemoveAt(objects.Count - 1);
            }

            foreach (StoredVersion[] ofObject in objects)
            {
                yield return ofObject;
            }

            if (!hasMore)
            {
                yield break;
            }

            ContinueListing(request, page, prefix);
        }
    }

    public Task<byte[]?> ReadAsync(StoredVersion version, CancellationToken token) =>
        RunAsync("read a version of", version.Path, token, limit => GetObjectAsync(version.Path, version.Id, limit));

    public async Task LockAsync(StoredVersion version, LockRule rule, DateTimeOffset until, CancellationToken token)
    {
        PutObjectRetentionRequest request = new()
        {
            BucketName = _bucket,
            Key = _prefix + version.Path,
            VersionId = version.Id,
            Retention = new ObjectLockRetention
            {
                Mode = rule.IsCompliance ? ObjectLockRetentionMode.Compliance : ObjectLockRetentionMode.Governance,
                RetainUntilDate = until.UtcDateTime,
            },
        };

        try
        {
            await RunAsync("extend the lock of", version.Path, token, limit =>
                _client.PutObjectRetentionAsync(request, limit)
            );
        }
        catch (BackupException e) when (e.InnerException is AmazonS3Exception refusal)
        {
            // A bucket refuses to shorten a lock. An old version may also have expired since it was listed.
            bool hasExpired = refusal.StatusCode == HttpStatusCode.NotFound && !version.IsLatest;
            if (!hasExpired && !await IsLockedAsync(version.Path, version.Id, until, token))
            {
                throw;
            }
        }
    }

    public Task<bool> IsLockedAsync(string path, DateTimeOffset until, CancellationToken token) =>
        IsLockedAsync(path, versionId: null, until, token);

    public Task ReinstateAsync(StoredVersion version, CancellationToken token)
    {
        CopyObjectRequest request = new()
        {
            SourceBucket = _bucket,
            SourceKey = _prefix + version.Path,
            SourceVersionId = version.Id,
            DestinationBucket = _bucket,
            DestinationKey = _prefix + version.Path,

            // A copy onto its own key must change something, and must not need the permission for tags.
            MetadataDirective = S3MetadataDirective.REPLACE,
            ContentType = ContentType,
        };
        return RunAsync("reinstate", version.Path, token, limit => _client.CopyObjectAsync(request, limit));
    }

    public async Task<BucketProtection> InspectAsync(CancellationToken token)
    {
        LockRule? rule = await RunAsync("read", "the object lock configuration", token, ReadLockRuleAsync);
        if (rule is { IsCompliance: true })
        {
            return new BucketProtection(rule, HasVersions: true, CanDeleteVersions: false);
        }

        // The credentials need not be allowed to read the bucket's settings, so an object shows what they are. It also
        // shows whether they can bypass a lock in governance mode.
        PutObjectResponse probe = await RunAsync("write", ProbePath, token, limit =>
            PutObjectAsync(ProbePath, ArraySegment<byte>.Empty, limit)
        );

        bool hasVersions = probe.VersionId is not (null or "" or NullVersion);
        bool canDeleteVersions =
            hasVersions && await TryDeleteVersionAsync(ProbePath, probe.VersionId!, isLocked: rule is not null, token);
        if (!canDeleteVersions)
        {
            await DeleteAsync(ProbePath, token);
        }

        return new BucketProtection(rule, hasVersions, canDeleteVersions);
    }

    /// <summary>Sorts versions by object, and each object's newest first. A server may list delete markers apart.</summary>
    private static List<StoredVersion[]> GroupByObject(IEnumerable<StoredVersion> versions)
    {
        List<StoredVersion[]> objects = [];
        var byPath = versions.GroupBy(static version => version.Path);
        foreach (IGrouping<string, StoredVersion> ofObject in byPath.OrderBy(static g => g.Key, StringComparer.Ordinal))
        {
            var latestFirst = ofObject.OrderByDescending(static version => version.IsLatest);
            objects.Add([.. latestFirst.ThenByDescending(static version => version.Written)]);
        }

        return objects;
    }

    private StoredVersion ToVersion(S3ObjectVersion listed) =>
        new(
            listed.Key[Math.Min(listed.Key.Length, _prefix.Length)..],
            listed.VersionId,
            new DateTimeOffset(listed.LastModified?.ToUniversalTime() ?? DateTime.UnixEpoch),
            listed.IsLatest == true,
            listed.IsDeleteMarker == true,
            listed.ETag ?? ""
        );

    private void ContinueListing(ListVersionsRequest request, ListVersionsResponse page, string prefix)
    {
        bool isSamePosition =
            page.NextKeyMarker == request.KeyMarker && page.NextVersionIdMarker == request.VersionIdMarker;
        if (string.IsNullOrEmpty(page.NextKeyMarker) || isSamePosition)
        {
            throw new BackupException(
                ErrorCode.IoError,
                $"cannot list the versions of {prefix} in {_url}: the server does not continue the listing"
            );
        }

        request.KeyMarker = page.NextKeyMarker;
        request.VersionIdMarker = page.NextVersionIdMarker;
    }

    /// <returns>Null if the bucket has no default retention, or does not show it.</returns>
    private async Task<LockRule?> ReadLockRuleAsync(CancellationToken token)
    {
        GetObjectLockConfigurationResponse response;
        try
        {
            response = await _client.GetObjectLockConfigurationAsync(new() { BucketName = _bucket }, token);
        }
        catch (AmazonS3Exception e) when (IsRefusal(e))
        {
            return null;
        }

        DefaultRetention? retention = response.ObjectLockConfiguration?.Rule?.DefaultRetention;
        int days = (retention?.Days ?? 0) + (DaysPerYear * (retention?.Years ?? 0));
        if (days <= 0)
        {
            return null;
        }

        return new LockRule { Days = days, IsCompliance = retention!.Mode == ObjectLockRetentionMode.Compliance };
    }

    /// <summary>Whether the server has understood a request, and will never carry it out.</summary>
    private static bool IsRefusal(AmazonS3Exception error) =>
        error.StatusCode
            is HttpStatusCode.BadRequest
                or HttpStatusCode.Forbidden
                or HttpStatusCode.NotFound
                or HttpStatusCode.MethodNotAllowed
                or HttpStatusCode.NotImplemented;

    private async Task<bool> TryDeleteVersionAsync(
        string path,
        string versionId,
        bool isLocked,
        CancellationToken token
    )
    {
        DeleteObjectRequest request = new()
        {
            BucketName = _bucket,
            Key = _prefix + path,
            VersionId = versionId,
            BypassGovernanceRetention = isLocked ? true : null,
        };

        try
        {
            await RunAsync("delete", path, token, limit => _client.DeleteObjectAsync(request, limit));
            return true;
        }
        catch (BackupException e) when (e.InnerException is AmazonS3Exception refusal && IsRefusal(refusal))
        {
            return false;
        }
    }

    private async Task<bool> IsLockedAsync(
        string path,
        string? versionId,
        DateTimeOffset until,
        CancellationToken token
    )
    {
        GetObjectRetentionRequest request = new()
        {
            BucketName = _bucket,
            Key = _prefix + path,
            VersionId = versionId,
        };

        try
        {
            GetObjectRetentionResponse response = await RunAsync("read the lock of", path, token, limit =>
                _client.GetObjectRetentionAsync(request, limit)
            );
            return response.Retention?.RetainUntilDate?.ToUniversalTime() >= until.UtcDateTime - LockTolerance;
        }
        catch (BackupException)
        {
            // The caller extends the lock, and reports it if that fails.
            return false;
        }
    }
}
