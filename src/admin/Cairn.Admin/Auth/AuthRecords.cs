using System.Text.Json.Serialization;
using Cairn.Common;
using Cairn.Crush.Text;

namespace Cairn.Admin.Auth;

/// <summary>Where and how a certificate is issued.</summary>
/// <param name="TlsDirectory">The directory that contains ca.crt.</param>
/// <param name="OutputDirectory">The directory for the new files, or null for the same one.</param>
/// <param name="Offline">Whether to use the CA key without contacting the monitors or revoking anything.</param>
/// <param name="IfNeeded">Whether to do nothing if the output directory already has a valid certificate.</param>
public sealed record IssueOptions(
    string TlsDirectory,
    string? OutputDirectory = null,
    bool Offline = false,
    bool IfNeeded = false
);

/// <summary>The result of issuing a certificate, which is in ENTITY.crt and ENTITY.key in the directory.</summary>
/// <param name="IsNew">False if a valid certificate already existed.</param>
public sealed record IssuedCertificate(string Entity, string TlsDirectory, bool RevokedPrevious, bool IsNew)
{
    /// <summary>The <see cref="CertificateInfo.Id"/> of the new certificate, or null if none was issued.</summary>
    public string? Id { get; init; }
}

/// <summary>The location of a certificate and its key: ENTITY.crt and ENTITY.key in the directory.</summary>
public sealed record CertificateFiles(string Entity, string TlsDirectory);

/// <summary>
/// The certificates that a join token has yielded. Each is in ENTITY.crt and ENTITY.key in the directory.
/// </summary>
/// <param name="Daemons">
/// For the token of a host: its monitor and its existing OSDs, such as "mon.host2" and "osd.3".
/// </param>
public sealed record JoinResult(string Entity, string TlsDirectory, IReadOnlyList<string> Daemons);

/// <summary>A join token. It is a secret until it has been redeemed.</summary>
public sealed record JoinToken(string Entity, string Token);

/// <summary>A client's capabilities for each service, such as "allow rw pool=backup". Empty means none.</summary>
public sealed record ClientCapabilities(string Mon = "", string Osd = "");

/// <summary>
/// A client with its capabilities, the certificates that the monitors know of, and its unused join tokens.
/// </summary>
public sealed record ClientInfo(
    string Entity,
    string Mon,
    string Osd,
    IReadOnlyList<CertificateInfo> Certificates,
    IReadOnlyList<JoinTokenInfo> Tokens
)
{
    /// <summary>The number of unused join tokens.</summary>
    public int OpenTokens => Tokens.Count;

    /// <summary>Refers to this client until it is removed or all its certificates are revoked.</summary>
    [JsonIgnore]
    public ResourceReference Reference { get; internal init; }
}

/// <summary>A certificate, as of its latest renewal.</summary>
/// <param name="Id">Identifies its key, so it does not change when the certificate is renewed.</param>
/// <param name="Address">The address from which it was requested.</param>
public sealed record CertificateInfo(
    string Id,
    long IssuedUnixMs,
    long ExpiresUnixMs,
    string Address,
    bool Revoked,
    CertificateTrust Trust
)
{
    /// <summary>
    /// The keys through which it was obtained, ending with the one that asked for it. Revoking any of them revokes this
    /// certificate. The CA key is not listed, and certificates of release 0.1 have no lineage.
    /// </summary>
    public IReadOnlyList<KeyUseInfo> Lineage { get; init; } = [];
}

/// <summary>A key that has obtained a certificate, or one of the keys that did.</summary>
/// <param name="Id">The ID of the key's certificate, or null if it may be any key of the entity.</param>
/// <param name="UnixMs">When the key was used.</param>
public sealed record KeyUseInfo(string Entity, string? Id, long UnixMs);

/// <summary>Whether the cluster trusts the CA that signed the latest renewal of a certificate.</summary>
public enum CertificateTrust
{
    /// <summary>It is the CA that issues certificates now.</summary>
    Current,

    /// <summary>The next step of the CA rotation in progress would lock it out.</summary>
    NeedsRenewal,

    /// <summary>A CA rotation has removed it, so the certificate is rejected.</summary>
    Untrusted,
}

/// <summary>An unused join token. Its ID is not a secret.</summary>
public sealed record JoinTokenInfo(string Id, string CreatedBy, long ExpiresUnixMs);
