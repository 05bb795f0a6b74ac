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
internal sealed class S3BackupStore : HttpClientFactory, IBackupStore
{
    /// <summary>
    /// For a request with its retries. Four packs in flight need about 0.5 Mbit/s to finish within it.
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
    private readonly string _prefix;

    public S3BackupStore(BackupLocation location, TimeProvider time)
    {
        if (
            !Uri.TryCreate(location.Url, UriKind.Absolute, out Uri? url)
            || url is not { Scheme: "http" or "https", UserInfo: "", Query: "", Fragment: "" }
            || url.LocalPath.Split('/', StringSplitOptions.RemoveEmptyEntries) is not [var bucket, .. var prefix]
        )
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                "invalid location: expected https://HOST/BUCKET[/PREFIX], or a directory"
            );
        }

        if (location.AccessKey == "" || location.SecretKey == "")
        {
            throw new BackupException(
                ErrorCode.Usage,
                $"cannot access {url}: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
            );
        }

        if (url.Scheme == "https")
        {
            // The executable does not load the system's CAs by itself.
            X509ChainPolicy trust = new()
            {
                TrustMode = X509ChainTrustMode.CustomRootTrust,
                RevocationMode = X509RevocationMode.NoCheck,
            };
            trust.CustomTrustStore.ImportFromPem(
                location.TrustedCas is [_, ..] given
                    ? given
                    : string.Concat(SystemCas.Where(File.Exists).Select(File.ReadAllText))
            );
            _handler.SslOptions.CertificateChainPolicy = trust;
        }

        (_time, _url, _bucket, _prefix) = (
            time,
            location.Url,
            bucket,
            string.Concat(prefix.Select(static name => $"{name}/"))
        );
        _client = new(
            location.AccessKey,
            location.SecretKey,
            new AmazonS3Config
            {
                ServiceURL = url.GetLeftPart(UriPartial.Authority),
                AuthenticationRegion =
                    location.Region is [_, ..] region ? region
                    : url.Host.Split('.') is ["s3", .., var named, "amazonaws", "com"] ? named
                    : "us-east-1",
                ForcePathStyle = true,
                HttpClientFactory = this,
                RequestChecksumCalculation = RequestChecksumCalculation.WHEN_REQUIRED,
                ResponseChecksumValidation = ResponseChecksumValidation.WHEN_REQUIRED,
            }
        );
    }

    public override HttpClient CreateHttpClient(IClientConfig clientConfig) =>
        new(_handler, disposeHandler: false) { Timeout = Timeout.InfiniteTimeSpan };

    public Task<byte[]?> ReadAsync(string path, CancellationToken token) =>
        RunAsync<byte[]?>("read", path, token, async limit =>
        {
            try
            {
                using GetObjectResponse response = await _client.GetObjectAsync(_bucket, _prefix + path, limit);
                byte[] content = new byte[
                    response.ContentLength is >= 0 and <= IBackupStore.MaxObjectBytes ? response.ContentLength : 0
                ];
                await response.ResponseStream.ReadExactlyAsync(content, limit);
                return content;
            }
            catch (AmazonS3Exception e) when (e.ErrorCode == "NoSuchKey")
            {
                return null;
            }
        });

    public Task WriteAsync(string path, ArraySegment<byte> content, CancellationToken token) =>
        RunAsync("write", path, token, limit => _client.PutObjectAsync(
                new()
                {
                    BucketName = _bucket,
                    Key = _prefix + path,
                    ContentType = "application/octet-stream",
                    UseChunkEncoding = false,
                    InputStream = new MemoryStream(content.Array!, content.Offset, content.Count),
                    MD5Digest = Convert.ToBase64String(MD5.HashData(content)), // Buckets with object lock require it.
                },
                limit
            ));

    public Task DeleteAsync(string path, CancellationToken token) =>
        RunAsync("delete", path, token, limit => _client.DeleteObjectAsync(_bucket, _prefix + path, limit));

    public async Task<List<string>> ListAsync(string path, CancellationToken token)
    {
        List<string> names = [];
        ListObjectsV2Request request = new()
        {
            BucketName = _bucket,
            Prefix = $"{_prefix}{path}/",
            Delimiter = "/",
        };
        do
        {
            ListObjectsV2Response page = await RunAsync("list", path, token, limit =>
                _client.ListObjectsV2Async(request, limit)
            );
            names.AddRange(
                (page.S3Objects?.Select(static o => o.Key) ?? [])
                    .Concat(page.CommonPrefixes ?? [])
                    .Select(key => key[Math.Min(key.Length, request.Prefix.Length)..].TrimEnd('/'))
                    .Where(static name => name != "")
            );

            // Garbage collection must not take a part of a listing for the whole.
            request.ContinuationToken =
                page.IsTruncated != true ? null
                : page.NextContinuationToken is [_, ..] next && next != request.ContinuationToken ? next
                : throw new BackupException(
                    ErrorCode.IoError,
                    $"cannot list {path} in {_url}: the server does not continue the listing"
                );
        } while (request.ContinuationToken is not null);
        return [.. names.Distinct().Order(StringComparer.Ordinal)];
    }

    public void Dispose()
    {
        _client.Dispose();
        _handler.Dispose();
    }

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
            throw new BackupException(
                e is AmazonS3Exception { StatusCode: HttpStatusCode.Forbidden }
                    ? ErrorCode.PermissionDenied
                    : ErrorCode.IoError,
                $"cannot {verb} {path} in {_url}: "
                    + (
                        e is OperationCanceledException ? "the request timed out"
                        : e is AmazonS3Exception refusal ? $"{refusal.ErrorCode}: {e.Message}"
                        : e.GetBaseException().Message
                    ),
                e
            );
        }
    }
}
