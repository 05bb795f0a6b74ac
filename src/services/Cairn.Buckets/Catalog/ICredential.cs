using Cairn.Buckets.Policies;

namespace Cairn.Buckets.Catalog;

/// <summary>What a request was authenticated with: an access key or a session.</summary>
public interface ICredential
{
    /// <summary>The caller, with the policies that it had when the request began.</summary>
    Caller Caller { get; }

    CredentialSources Sources { get; }

    /// <summary>Refuses to continue if the credential was revoked, or its rights changed, since the request began.</summary>
    /// <exception cref="S3Exception">The request must not commit.</exception>
    ValueTask RequireValidAsync(S3CatalogView view, CancellationToken token);
}
