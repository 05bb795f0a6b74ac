namespace Cairn.Admin.S3;

/// <summary>The settings of a webhook to which buckets can send events.</summary>
/// <param name="Url">An HTTP or HTTPS URL without credentials, of up to 2,048 characters.</param>
/// <param name="BearerToken">Up to 8,192 printable ASCII characters for the Authorization header, or null.</param>
/// <param name="TrustedCas">CA certificates in PEM format, or null for those of each gateway's host.</param>
/// <param name="Users">The users whose buckets can send events. If it is null or empty, all can.</param>
public sealed record S3EndpointSettings(
    string Url,
    string? BearerToken = null,
    string? TrustedCas = null,
    IReadOnlyList<string>? Users = null
);

/// <summary>A webhook to which buckets can send events.</summary>
/// <param name="Users">The users whose buckets can send events. If it is empty, all can.</param>
/// <param name="IsInEffect">False if it predates a lockout, was altered, or the monitors have lost its key.</param>
public sealed record S3Endpoint(
    string Name,
    string Url,
    bool HasToken,
    bool HasCa,
    IReadOnlyList<string> Users,
    bool IsInEffect
);

/// <summary>The events that a bucket has not yet delivered to an endpoint.</summary>
/// <param name="Oldest">The time of the oldest, or null if there are none.</param>
/// <param name="OldestKey">The key of the oldest, or null if there are none.</param>
public sealed record S3EventBacklog(
    string Bucket,
    string Endpoint,
    long Events,
    DateTimeOffset? Oldest,
    string? OldestKey
);
