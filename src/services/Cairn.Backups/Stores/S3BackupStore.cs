using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Amazon.Runtime;
using Amazon.S3;
using Amazon.S3.Model;
using Cairn.Messaging;

namespace Cairn.Backups.Stores;

/// <summary>
/// Stores objects in a bucket. It uses only the requests and encodings that every S3 implementation supports.
/// </summary>
internal sealed partial class S3BackupStore : HttpClientFactory
{
    private const string DefaultRegion = "us-east-1";
    private const string ContentType = "application/octet-stream";

    /// <summary>
    /// The timeout for a request with its retries. Four packs in flight need about 0.5 Mbit/s to finish within it.
    /// </summary>
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromMinutes(5);

    private static readonly string[] SystemCas =
    [
        "/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt",
    ];

    private readonly SocketsHttpHandler _handler = new()
    {
        AllowAutoRedirect = false,
        ConnectTimeout = TimeSpan.FromSeconds(15),
    };
    private readonly AmazonS3Client _client;
    private readonly TimeProvider _time;
    private readonly string _url;
    private readonly string _bucket;

    /// <summary>What precedes the path of an object in its key. It is empty or ends with a slash.</summary>
    private readonly string _prefix;

    /// <summary>Validates a location of the form https://HOST/BUCKET[/PREFIX], and creates a client for it.</summary>
    public S3BackupStore(BackupLocation location, TimeProvider time)
    {
        Uri url = ParseUrl(location.Url);
        string[] segments = url.LocalPath.Split('/', StringSplitOptions.RemoveEmptyEntries);
        if (segments.Length == 0)
        {
            throw CreateInvalidLocation();
        }

        RequireCredentials(location, url);

        if (url.Scheme == "https")
        {
            _handler.SslOptions.CertificateChainPolicy = CreateTrustPolicy(location);
        }

        _time = time;
        _url = location.Url;
        _bucket = segments[0];
        _prefix = string.Concat(segments.Skip(1).Select(static name => $"{name}/"));

        AmazonS3Config config = new()
        {
            ServiceURL = url.GetLeftPart(UriPartial.Authority),
            AuthenticationRegion = GetRegion(location, url),
            ForcePathStyle = true,
            HttpClientFactory = this,
            RequestChecksumCalculation = RequestChecksumCalculation.WHEN_REQUIRED,
            ResponseChecksumValidation = ResponseChecksumValidation.WHEN_REQUIRED,
        };
        _client = new AmazonS3Client(location.AccessKey, location.SecretKey, config);
    }

    public override HttpClient CreateHttpClient(IClientConfig clientConfig) =>
        new(new ServerClock(this, _handler), disposeHandler: false) { Timeout = Timeout.InfiniteTimeSpan };

    public Task<byte[]?> ReadAsync(string path, CancellationToken token) =>
        RunAsync("read", path, token, limit => GetObjectAsync(path, limit));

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

    public void Dispose()
    {
        _client.Dispose();
        _handler.Dispose();
    }

    /// <summary>Parses an HTTP or HTTPS URL that has nothing but a host, a port and a path.</summary>
    private static Uri ParseUrl(string text)
    {
        if (!Uri.TryCreate(text, UriKind.Absolute, out Uri? url))
        {
            throw CreateInvalidLocation();
        }

        if (url is not { Scheme: "http" or "https", UserInfo: "", Query: "", Fragment: "" })
        {
            throw CreateInvalidLocation();
        }

        return url;
    }

    private static BackupException CreateInvalidLocation() =>
        new(ErrorCode.InvalidArgument, "invalid location: expected https://HOST/BUCKET[/PREFIX], or a directory");

    /// <summary>Returns a policy that trusts the CAs of a location or, if it has none, those of the system.</summary>
    private static X509ChainPolicy CreateTrustPolicy(BackupLocation location)
    {
        string pem = location.TrustedCas;
        if (string.IsNullOrEmpty(pem))
        {
            // The executable does not load the system's CAs by itself.
            pem = string.Concat(SystemCas.Where(File.Exists).Select(File.ReadAllText));
        }

        X509ChainPolicy trust = new()
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            RevocationMode = X509RevocationMode.NoCheck,
        };
        trust.CustomTrustStore.ImportFromPem(pem);
        return trust;
    }

    /// <summary>Returns the region to sign for.</summary>
    private static string GetRegion(BackupLocation location, Uri url)
    {
        if (!string.IsNullOrEmpty(location.Region))
        {
            return location.Region;
        }

        if (url.Host.Split('.') is ["s3", .., string region, "amazonaws", "com"])
        {
            return region;
        }

        return DefaultRegion;
    }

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

    private static string DescribeFailure(Exception failure) =>
        failure switch
        {
            OperationCanceledException => "the request timed out",
            AmazonS3Exception refusal => $"{refusal.ErrorCode}: {refusal.Message}",
            _ => failure.GetBaseException().Message,
        };

    /// <summary>Throws unless a location has both an access key and a secret key.</summary>
    private static void RequireCredentials(BackupLocation location, Uri url)
    {
        if (location.AccessKey == "" || location.SecretKey == "")
        {
            throw new BackupException(
                ErrorCode.Usage,
                $"cannot access {url}: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            );
        }
    }

    /// <returns>Null if the object does not exist, or no bytes if its length is unknown or too large.</returns>
    private async Task<byte[]?> GetObjectAsync(string path, CancellationToken token)
    {
        try
        {
            using GetObjectResponse response = await _client.GetObjectAsync(_bucket, _prefix + path, token);
            bool hasValidLength = response.ContentLength is >= 0 and <= IBackupStore.MaxObjectBytes;
            long length = hasValidLength ? response.ContentLength : 0;

            byte[] content = new byte[length];
            await response.ResponseStream.ReadExactlyAsync(content, token);
            return content;
        }
        catch (AmazonS3Exception e) when (e.ErrorCode == "NoSuchKey")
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
    private async Task<T> RunAsync<T>(
        string verb,
        string path,
        CancellationToken token,
        Func<CancellationToken, Task<T>> request
    )
    {
        using TimeoutSource limit = new(RequestTimeout, _time, token);
        try
        {
            return await request(limit.Token);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            // The SDK passes on the exceptions of HTTP, TLS, sockets and XML.
            bool isForbidden = e is AmazonS3Exception { StatusCode: HttpStatusCode.Forbidden };
            ErrorCode code = isForbidden ? ErrorCode.PermissionDenied : ErrorCode.IoError;
            throw new BackupException(code, $"cannot {verb} {path} in {_url}: {DescribeFailure(e)}", e);
        }
    }
}
