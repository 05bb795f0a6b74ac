using System.Net;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using Amazon.Runtime;
using Amazon.S3;
using Cairn.Messaging;

namespace Cairn.Backups.Stores;

/// <summary>A client for a bucket at any S3 endpoint.</summary>
internal sealed class S3Connection : HttpClientFactory, IDisposable
{
    private const string DefaultRegion = "us-east-1";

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

        // Metadata is not limited to ASCII. The SDK signs it in UTF-8, and the index has one character for each byte.
        RequestHeaderEncodingSelector = static (_, _) => Encoding.UTF8,
        ResponseHeaderEncodingSelector = static (_, _) => Encoding.Latin1,
    };
    private readonly TimeProvider _time;
    private long _serverTicks;

    /// <summary>Validates a location of the form https://HOST/BUCKET[/PREFIX], and creates a client for it.</summary>
    public S3Connection(BackupLocation location, TimeProvider time)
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
        CanonicalUrl = Canonicalize(location.Url);
        Region = GetRegion(location, url);
        Bucket = segments[0];
        Prefix = string.Concat(segments.Skip(1).Select(static name => $"{name}/"));

        AmazonS3Config config = new()
        {
            ServiceURL = url.GetLeftPart(UriPartial.Authority),
            AuthenticationRegion = Region,
            ForcePathStyle = true,
            HttpClientFactory = this,
            RequestChecksumCalculation = RequestChecksumCalculation.WHEN_REQUIRED,
            ResponseChecksumValidation = ResponseChecksumValidation.WHEN_REQUIRED,
        };
        Client = new AmazonS3Client(location.AccessKey, location.SecretKey, config);
    }

    public AmazonS3Client Client { get; }

    public string Bucket { get; }

    /// <summary>What precedes the path of an object in its key. It is empty or ends with a slash.</summary>
    public string Prefix { get; }

    public string Region { get; }

    public string CanonicalUrl { get; }

    /// <summary>The time in the last response, or the local time before the first.</summary>
    public DateTimeOffset ServerTime
    {
        get
        {
            long ticks = Interlocked.Read(ref _serverTicks);
            return ticks == 0 ? _time.GetUtcNow() : new DateTimeOffset(ticks, TimeSpan.Zero);
        }
    }

    /// <summary>Returns a URL without a default port and a final slash, and with its host in lowercase.</summary>
    public static string Canonicalize(string url) => ParseUrl(url).AbsoluteUri.TrimEnd('/');

    public override HttpClient CreateHttpClient(IClientConfig clientConfig) =>
        new(new ServerClock(this, new VerbatimHeaderHandler(_handler)), disposeHandler: false)
        {
            Timeout = Timeout.InfiniteTimeSpan,
        };

    /// <summary>Runs a request with a timeout, and translates its failures.</summary>
    /// <param name="action">What the request does, as it follows "cannot" in the error message.</param>
    /// <exception cref="BackupException">The request has failed. The SDK's exception is the inner one.</exception>
    public async Task<T> RunAsync<T>(string action, CancellationToken token, Func<CancellationToken, Task<T>> request)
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
            throw new BackupException(code, $"cannot {action}: {DescribeFailure(e)}", e);
        }
    }

    public void Dispose()
    {
        Client.Dispose();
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

    /// <summary>Records the time in each response.</summary>
    private sealed class ServerClock(S3Connection connection, HttpMessageHandler inner) : DelegatingHandler(inner)
    {
        protected override async Task<HttpResponseMessage> SendAsync(
            HttpRequestMessage request,
            CancellationToken cancellationToken
        )
        {
            HttpResponseMessage response = await base.SendAsync(request, cancellationToken);
            DateTimeOffset? date = response.Headers.Date;
            if (date is not null)
            {
                Interlocked.Exchange(ref connection._serverTicks, date.Value.UtcTicks);
            }

            return response;
        }
    }
}
