using System.Text;

namespace Cairn.S3.Protocol;

/// <summary>The request line and the headers of a request.</summary>
internal sealed class S3Request
{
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

    /// <param name="target">
    /// The path and the query as they were sent. Dot segments and repeated slashes are parts of keys.
    /// </param>
    /// <param name="headers">By lowercase name.</param>
    /// <param name="domains">The domains whose subdomains are buckets.</param>
    public S3Request(string method, string target, Dictionary<string, string> headers, IReadOnlyList<string> domains)
    {
        string[] parts = target.Split('?', 2);
        Require(parts[0] is ['/', ..], InvalidURI, "Couldn't parse the specified URI.");
        (Method, RawPath, Path, Headers) = (method, parts[0], Unescape(parts[0]), headers);
        foreach ((string name, string value) in ParseQuery(parts.Length > 1 ? parts[1] : ""))
        {
            Require(Query.TryAdd(name, value), InvalidArgument, $"The query parameter {name} is repeated.");
        }

        string host = (headers.GetValueOrDefault("host") ?? "").Split(':')[0].ToLowerInvariant();
        HostBucket = domains.Contains(host)
            ? null
            : domains
                .Where(domain => host.EndsWith($".{domain}", StringComparison.Ordinal))
                .Select(domain => host[..^(domain.Length + 1)])
                .MinBy(static name => name.Length);
        string[] names = HostBucket is null ? Path[1..].Split('/', 2) : [HostBucket, Path[1..]];
        (Bucket, Key) = (names[0], names is [_, var key] ? key : "");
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
        Require(Encoding.UTF8.GetByteCount(key) <= 1024, KeyTooLongError, "A key can have 1,024 bytes.");
        return key;
    }

    public static string? CheckVersionId(string? id) =>
        id is null || Buckets.Index.VersionRules.IsValidId(id)
            ? id
            : throw new S3Exception(InvalidArgument, "The version ID is invalid.");

    public string? GetQuery(string name) => Query.GetValueOrDefault(name);

    /// <summary>Parses a number in the query, and limits it to a maximum, which is also the default.</summary>
    public int GetLimit(string name, int max) => (int)Math.Min(ParseCount(name, GetQuery(name)) ?? max, max);

    public static long? ParseCount(string name, string? text) =>
        string.IsNullOrEmpty(text)
            ? null
            : TryParseNumber(text)
                ?? throw new S3Exception(InvalidArgument, $"{name} must be an integer that is not negative.");

    /// <summary>
    /// Treats the x-amz-* parameters as headers. A presigned URL carries them there, under its signature.
    /// </summary>
    public void HoistQuery()
    {
        foreach (
            (string name, string value) in Query.Where(static p =>
                p.Key.StartsWith("x-amz-", StringComparison.OrdinalIgnoreCase)
            )
        )
        {
            string header = name.ToLowerInvariant(),
                text = ToHeaderValue(value);
            Require(
                Headers.TryAdd(header, text) || Headers[header] == text,
                InvalidArgument,
                $"The header and the parameter {name} differ."
            );
        }
    }
}
