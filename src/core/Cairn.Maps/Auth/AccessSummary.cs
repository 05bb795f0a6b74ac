using System.Collections.Immutable;
using System.Text;
using Cairn.Common;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Wire;
using Google.Protobuf;

namespace Cairn.Maps.Auth;

/// <summary>
/// What a map says about rights and keys, as lines that a person can compare. A monitor recovery uses it to check the map
/// of one OSD against those of the others.
/// </summary>
/// <remarks>Join tokens are left out, because a recovery discards them.</remarks>
public sealed class AccessSummary
{
    private readonly Func<byte[], byte[]> _sha256;

    /// <param name="sha256">Computes a SHA-256. The caller supplies it, because the core does not use the platform's cryptography.</param>
    public AccessSummary(OsdMap map, Func<byte[], byte[]> sha256)
    {
        _sha256 = sha256;

        IEnumerable<string> lines =
        [
            $"required feature level: {map.RequiredOsdLevel}",
            .. DescribeRights(map),
            .. DescribeRevocations(map.Revocations),
            .. DescribeEncryption(map.Encryption),
            .. DescribeApprovals(map.Encryption),
        ];
        Lines = lines.Select(PrintableText.Sanitize).ToImmutableSortedSet(StringComparer.Ordinal);
        Digest = Hash(Encoding.UTF8.GetBytes(string.Join('\n', Lines)));
    }

    /// <summary>One printable line for each fact. It begins with the kind of fact, so that no name can pose as another kind.</summary>
    public ImmutableSortedSet<string> Lines { get; }

    /// <summary>The SHA-256 of the lines in hexadecimal. Unlike <see cref="OsdMap.Digest"/>, it withstands a forger.</summary>
    public string Digest { get; }

    private static IEnumerable<string> DescribeRights(OsdMap map)
    {
        foreach ((string entity, ClientCaps caps) in map.Auth)
        {
            yield return $"mon capability of {entity}: {caps.Mon}";
            yield return $"osd capability of {entity}: {caps.Osd}";
        }

        // Capabilities refer to pools by name, so a rename grants access too.
        foreach (Pool pool in map.Pools.Values)
        {
            yield return $"name of pool {pool.Id}: {pool.Name}";
        }

        foreach (string client in map.Blocklist.Keys)
        {
            yield return $"blocklist entry: {client}";
        }

        foreach (NamespaceState volume in map.Namespaces.Values)
        {
            foreach (Publication publication in volume.Publications)
            {
                string mode = publication.ReadOnly ? "read-only" : "read-write";
                yield return $"{mode} publication of {volume.Id.Name} in pool {volume.Id.Pool}, "
                    + $"snapshot {publication.Snapshot}: {publication.Entity}";
            }
        }
    }

    private IEnumerable<string> DescribeRevocations(RevocationList revocations)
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

    private IEnumerable<string> DescribeEncryption(EncryptionPolicy policy)
    {
        yield return $"connection mode: {policy.Mode}";
        yield return $"new OSDs are encrypted: {policy.EncryptNewOsds}";

        if (!policy.RecoveryKey.IsEmpty)
        {
            yield return $"recovery key: SHA-256 {Hash(policy.RecoveryKey.ToByteArray())}, which begins with its fingerprint";
        }

        // A recovery keeps only the secrets of these owners and OSDs.
        foreach ((string owner, uint epoch) in policy.SecretOwners)
        {
            yield return $"owner of secrets since epoch {epoch}: {owner}";
        }

        foreach (int osd in policy.EncryptedOsds)
        {
            yield return $"encrypted OSD: osd.{osd}";
        }
    }

    private static IEnumerable<string> DescribeApprovals(EncryptionPolicy policy)
    {
        foreach ((string service, CatalogTrust trust) in policy.Catalogs)
        {
            yield return $"last lockout of {service}: {CredentialIds.Format(trust.LockoutId)}";

            foreach (ByteString target in trust.Targets)
            {
                yield return $"approved target of {service}: {Convert.ToHexStringLower(target.Span)}";
            }

            foreach (ByteString approved in trust.Policies)
            {
                yield return $"approved policy of {service}: {Convert.ToHexStringLower(approved.Span)}";
            }
        }
    }

    private string Hash(byte[] bytes) => Convert.ToHexStringLower(_sha256(bytes));
}
