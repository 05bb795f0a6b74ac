using System.Security.Cryptography;
using Amazon.S3;
using Amazon.S3.Model;

namespace Cairn.Backups.Stores;

/// <summary>
/// Stores objects in a bucket. It uses only the requests and encodings that every S3 implementation supports.
/// </summary>
internal sealed partial class S3BackupStore
{
    private const string ContentType = "application/octet-stream";

    private readonly S3Connection _connection;
    private readonly AmazonS3Client _client;
    private readonly string _url;
    private readonly string _bucket;

    /// <summary>What precedes the path of an object in its key. It is empty or ends with a slash.</summary>
    private readonly string _prefix;

    /// <summary>Validates a location of the form https://HOST/BUCKET[/PREFIX], and creates a client for it.</summary>
    public S3BackupStore(BackupLocation location, TimeProvider time)
    {
        _connection = new S3Connection(location, time);
        _client = _connection.Client;
        _url = location.Url;
        _bucket = _connection.Bucket;
        _prefix = _connection.Prefix;
    }

    public Task<byte[]?> ReadAsync(string path, CancellationToken token) =>
        RunAsync("read", path, token, limit => GetObjectAsync(path, versionId: null, limit));

    public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token) =>
        RunAsync("write", path, token, limit => PutObjectAsync(path, content, limit));

    public Task DeleteAsync(string path, CancellationToken token) =>
        RunAsync("delete", path, token, limit => _client.DeleteObjectAsync(_bucket, _prefix + path, limit));

    /// <summary>
    /// Lists the objects and subdirectories in a directory, page by page, and returns their names in order.
    /// </summary>
    public async Task<List<string>> ListAsync(string path, CancellationToken token)
    {
        List<string> names = [];
        ListObjectsV2Request request = new()
        {
            BucketName = _bucket,
            Prefix = $"{_prefix}{path}/",
            Delimiter = "/",
        };
        while (true)
        {
            ListObjectsV2Response page = await RunAsync("list", path, token, limit =>
                _client.ListObjectsV2Async(request, limit)
            );
            names.AddRange(GetNames(page, request.Prefix));
            if (page.IsTruncated != true)
            {
                return [.. names.Distinct().Order(StringComparer.Ordinal)];
            }

            request.ContinuationToken = GetNextToken(page, request.ContinuationToken, path);
        }
    }

    public void Dispose() => _connection.Dispose();

    /// <summary>
    /// Returns the names of the objects and the common prefixes in a page, relative to the listed prefix.
    /// </summary>
    private static IEnumerable<string> GetNames(ListObjectsV2Response page, string prefix)
    {
        IEnumerable<string> objectKeys = page.S3Objects?.Select(static listed => listed.Key) ?? [];
        IEnumerable<string> commonPrefixes = page.CommonPrefixes ?? [];
        foreach (string key in objectKeys.Concat(commonPrefixes))
        {
            int start = Math.Min(key.Length, prefix.Length);
            string name = key[start..].TrimEnd('/');
            if (name != "")
            {
                yield return name;
            }
        }
    }

    /// <returns>Null if the object does not exist, or no bytes if its length is unknown or too large.</returns>
    private async Task<byte[]?> GetObjectAsync(string path, string? versionId, CancellationToken token)
    {
        try
        {
            using GetObjectResponse response = await _client.GetObjectAsync(_bucket, _prefix + path, versionId, token);
            bool hasValidLength = response.ContentLength is >= 0 and <= IBackupStore.MaxObjectBytes;
            long length = hasValidLength ? response.ContentLength : 0;

            byte[] content = new byte[length];
            await response.ResponseStream.ReadExactlyAsync(content, token);
            return content;
        }
        catch (AmazonS3Exception e) when (e.ErrorCode is "NoSuchKey" or "NoSuchVersion")
        {
            return null;
        }
    }

    /// <summary>
    /// Returns the token that continues a truncated listing. A listing that cannot be continued is an error, because
    /// garbage collection would take the part for the whole.
    /// </summary>
    private string GetNextToken(ListObjectsV2Response page, string? previous, string path)
    {
        string? next = page.NextContinuationToken;
        if (string.IsNullOrEmpty(next) || next == previous)
        {
            throw new BackupException(
                ErrorCode.IoError,
                $"cannot list {path} in {_url}: the server does not continue the listing"
            );
        }

        return next;
    }

    private Task<PutObjectResponse> PutObjectAsync(string path, ArraySegment<byte> content, CancellationToken token)
    {
        PutObjectRequest request = new()
        {
            BucketName = _bucket,
            Key = _prefix + path,
            ContentType = ContentType,
            UseChunkEncoding = false,
            InputStream = new MemoryStream(content.Array!, content.Offset, content.Count),

            // Buckets with object lock require the digest.
            MD5Digest = Convert.ToBase64String(MD5.HashData(content)),
        };
        return _client.PutObjectAsync(request, token);
    }

    /// <summary>Runs a request with a timeout, and translates its failures.</summary>
    /// <param name="verb">What the request does, for the error message.</param>
    private Task<T> RunAsync<T>(
        string verb,
        string path,
        CancellationToken token,
        Func<CancellationToken, Task<T>> request
    ) => _connection.RunAsync($"{verb} {path} in {_url}", token, request);
}
