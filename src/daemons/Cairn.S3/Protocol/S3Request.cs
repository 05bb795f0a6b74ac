using System.Text;
using Cairn.Buckets.Index;

namespace Cairn.S3.Protocol;

/// <summary>The request line and the headers of a request.</summary>
internal sealed class S3Request
{
    private const int MaxKeyBytes = 1024;

    /// <summary>The query parameters that select an operation.</summary>
    public static readonly HashSet<string> Subresources =
    [
        "accelerate",
        "acl",
        "analytics",
        "attributes",
        "cors",
        "delete",
        "encryption",
        "intelligent-tiering",
        "inventory",
        "legal-hold",
        "lifecycle",
        "location",
        "logging",
        "metrics",
        "notification",
        "object-lock",
        "ownershipControls",
        "policy",
        "policyStatus",
        "publicAccessBlock",
        "replication",
        "requestPayment",
        "restore",
        "retention",
        "select",
        "session",
        "tagging",
        "torrent",
        "uploadId",
        "uploads",
        "versioning",
        "versions",
        "website",
        "abac",
        "metadataConfiguration",
        "metadataTable",
        "renameObject",
        "usage",
        "annotation",
        "metadataAnnotationTable",
        "metadataInventoryTable",
        "metadataJournalTable",
    ];

    /// <summary>Parses the target of a request into its bucket, its key and its query.</summary>
    /// <param name="target">
    /// The path and the query as they were sent. Dot segments and repeated slashes are parts of keys.
    /// </param>
    /// <param name="headers">By lowercase name.</param>
    /// <param name="domains">The domains whose subdomains are buckets.</param>
    public S3Request(string method, string target, Dictionary<string, string> headers, IReadOnlyList<string> domains)
    {
        string[] parts = target.Split('?', 2);
        Require(parts[0].StartsWith('/'), InvalidURI, "Couldn't parse the specified URI.");
        Method = method;
        RawPath = parts[0];
        Path = Unescape(RawPath);
        Headers = headers;

        AddQueryParameters(parts.Length > 1 ? parts[1] : "");

        // The bucket is either in the host name, as in BUCKET.DOMAIN/KEY, or in the path, as in /BUCKET/KEY.
        HostBucket = FindHostBucket(headers.GetValueOrDefault("host") ?? "", domains);
        if (HostBucket is null)
        {
            string[] names = Path[1..].Split('/', 2);
            Bucket = names[0];
            Key = names.Length > 1 ? names[1] : "";
        }
        else
        {
            Bucket = HostBucket;
            Key = Path[1..];
        }
    }

    public string Method { get; }

    public string RawPath { get; }

    public string Path { get; }

    /// <summary>The bucket, if the host name selects it.</summary>
    public string? HostBucket { get; }

    public string Bucket { get; }

    /// <summary>Empty if the request is about a bucket. A POST form supplies it later.</summary>
    public string Key { get; set; }

    public Dictionary<string, string> Query { get; } = [];

    public Dictionary<string, string> Headers { get; }

    /// <summary>Gets a header by its lowercase name.</summary>
    public string? this[string name] => Headers.GetValueOrDefault(name);

    public static string CheckKey(string key)
    {
        Require(
            key.Length > 0 && !key.Contains('\0', StringComparison.Ordinal),
            InvalidArgument,
            "A key cannot be empty or contain NUL."
        );
        Require(Encoding.UTF8.GetByteCount(key) <= MaxKeyBytes, KeyTooLongError, "A key can have 1,024 bytes.");
        return key;
    }

    public static string? CheckVersionId(string? id)
    {
        Require(id is null || VersionRules.IsValidId(id), InvalidArgument, "The version ID is invalid.");
        return id;
    }

    public string? GetQuery(string name) => Query.GetValueOrDefault(name);

    /// <summary>Parses a number in the query, and limits it to a maximum, which is also the default.</summary>
    public int GetLimit(string name, int max)
    {
        long requested = ParseCount(name, GetQuery(name)) ?? max;
        return (int)Math.Min(requested, max);
    }

    /// <returns>Null if the text is null or empty.</returns>
    public static long? ParseCount(string name, string? text)
    {
        if (string.IsNullOrEmpty(text))
        {
            return null;
        }

        return TryParseNumber(text)
            ?? throw new S3Exception(InvalidArgument, $"{name} must be an integer that is not negative.");
    }

    /// <summary>
    /// Treats the x-amz-* parameters as headers. A presigned URL carries them there, under its signature.
    /// </summary>
    public void HoistQuery()
    {
        foreach ((string name, string value) in Query)
        {
            if (!name.StartsWith("x-amz-", StringComparison.OrdinalIgnoreCase))
            {
                continue;
            }

            string header = name.ToLowerInvariant();
            string text = ToHeaderValue(value);
            Headers.TryAdd(header, text);
            Require(Headers[header] == text, InvalidArgument, $"The header and the parameter {name} differ.");
        }
    }

    /// <summary>
    /// Returns the bucket in a host name of the form BUCKET.DOMAIN. The longest matching domain applies.
    /// </summary>
    public static string? FindHostBucket(string hostHeader, IReadOnlyList<string> domains)
    {
        if (domains.Count == 0)
        {
            return null;
        }

        string host = hostHeader.Split(':')[0].ToLowerInvariant();
        if (domains.Contains(host))
        {
            return null;
        }

        string? longest = domains
            .Where(domain => host.EndsWith($".{domain}", StringComparison.Ordinal))
            .MaxBy(static domain => domain.Length);
        return longest is null ? null : host[..^(longest.Length + 1)];
    }

    /// <summary>Parses a query string into the parameters of this request, and refuses a repeated one.</summary>
    private void AddQueryParameters(string query)
    {
        foreach ((string name, string value) in ParseQuery(query))
        {
            if (!Query.TryAdd(name, value))
            {
                throw new S3Exception(InvalidArgument, $"The query parameter {name} is repeated.");
            }
        }
    }
}
