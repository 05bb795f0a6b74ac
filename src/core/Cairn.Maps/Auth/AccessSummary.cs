using System.Collections.Immutable;
using System.Security.Cryptography;
using System.Text;
using Cairn.Common;
using Cairn.Maps.Wire;
using Google.Protobuf;

namespace Cairn.Maps.Auth;

/// <summary>
/// What a map says about who is trusted, as lines that a person can compare. A monitor recovery uses it to check the map
/// of one OSD against those of the others.
/// </summary>
/// <remarks>Join tokens are left out, because a recovery discards them.</remarks>
public sealed class AccessSummary
{
    public AccessSummary(OsdMap map)
    {
        IEnumerable<string> lines =
        [
            .. DescribeCapabilities(map),
            .. DescribeRevocations(map.Revocations),
            .. DescribeEncryption(map.Encryption),
        ];
        Lines = lines.Select(PrintableText.Sanitize).ToImmutableSortedSet(StringComparer.Ordinal);
        Digest = Hash(Encoding.UTF8.GetBytes(string.Join('\n', Lines)));
    }

    /// <summary>One printable line for each fact. It begins with the kind of fact, so that no name can pose as another kind.</summary>
    public ImmutableSortedSet<string> Lines { get; }

    /// <summary>The SHA-256 of the lines in hexadecimal. Unlike <see cref="OsdMap.Digest"/>, it withstands a forger.</summary>
    public string Digest { get; }

    private static IEnumerable<string> DescribeCapabilities(OsdMap map)
    {
        foreach ((string entity, ClientCaps caps) in map.Auth)
        {
            yield return $"mon capability of {entity}: {caps.Mon}";
            yield return $"osd capability of {entity}: {caps.Osd}";
        }
    }

    private static IEnumerable<string> DescribeRevocations(RevocationList revocations)
    {
        foreach ((string entity, uint generation) in revocations.Generations)
        {
            yield return $"revoked keys of {entity}: those before generation {generation}";
        }

        foreach ((string entity, ulong keyId) in revocations.Keys)
        {
            yield return $"revoked key of {entity}: {CredentialIds.Format(keyId)}";
        }

        foreach ((string entity, ulong keyId) in revocations.SparedKeys)
        {
            yield return $"valid key of {entity}, whatever its generation: {CredentialIds.Format(keyId)}";
        }

        if (revocations.TrustedCas is { } cas)
        {
            yield return $"trusted CAs: version {cas.Version}, SHA-256 {Hash(cas.ToByteArray())}";
        }
    }

    private static IEnumerable<string> DescribeEncryption(EncryptionPolicy policy)
    {
        yield return $"connection mode: {policy.Mode}";
        yield return $"new OSDs are encrypted: {policy.EncryptNewOsds}";

        if (!policy.RecoveryKey.IsEmpty)
        {
            yield return $"recovery key: SHA-256 {Hash(policy.RecoveryKey.Span)}";
        }

        foreach ((string service, CatalogTrust trust) in policy.Catalogs)
        {
            yield return $"approved records and last lockout of {service}: SHA-256 {Hash(trust.ToByteArray())}";
        }
    }

    private static string Hash(ReadOnlySpan<byte> bytes) => Convert.ToHexStringLower(SHA256.HashData(bytes));
}
