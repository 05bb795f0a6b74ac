using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Security;

/// <summary>The identity stated in a certificate. The map uses it to determine whether it has been revoked.</summary>
/// <param name="Name">The entity to which the certificate was issued.</param>
/// <param name="Generation">
/// The key generation. It is 0 if the certificate was issued before revocation was introduced or before the cluster
/// existed.
/// </param>
/// <param name="KeyId">
/// Identifies the certificate and its renewals. It is 0 for an ephemeral certificate, which expires within days and
/// cannot be revoked.
/// </param>
public readonly record struct Credential(EntityName Name, uint Generation = 0, ulong KeyId = 0)
{
    /// <summary>The longest validity period of an ephemeral certificate.</summary>
    public static readonly TimeSpan EphemeralValidity = TimeSpan.FromDays(2);

    /// <summary>The X.520 generationQualifier attribute.</summary>
    private const string GenerationOid = "2.5.4.44";
    private const string CommonNameOid = "2.5.4.3";

    /// <summary>
    /// The client that the holder claims to act for on a data-plane connection, or null. It is not in the certificate.
    /// </summary>
    public EntityName? User { get; init; }

    /// <summary>Reads a certificate's subject without verifying its issuer.</summary>
    /// <returns>False if the subject is not an entity name or its generation is not a number.</returns>
    public static bool TryRead(X509Certificate2 certificate, out Credential credential)
    {
        try
        {
            if (!TryRead(certificate.SubjectName, out credential))
            {
                return false;
            }

            bool isEphemeral = credential.Generation == uint.MaxValue && GetValidity(certificate) <= EphemeralValidity;
            ulong keyId = isEphemeral ? 0 : GetKeyId(certificate.PublicKey);
            credential = credential with { KeyId = keyId };
            return true;
        }
        catch (CryptographicException)
        {
            credential = default;
            return false;
        }
    }

    /// <summary>Returns the ID that all certificates for this key have.</summary>
    public static ulong GetKeyId(PublicKey key) => CredentialIds.FromHash(SHA256.HashData(key.EncodedKeyValue.RawData));

    private static TimeSpan GetValidity(X509Certificate2 certificate) =>
        certificate.NotAfter.ToUniversalTime() - certificate.NotBefore.ToUniversalTime();

    /// <summary>
    /// Reads the entity name from a subject's common name, and the key generation, which is 0 if it is absent.
    /// </summary>
    /// <returns>False if there is no valid entity name, or if the generation is not a number.</returns>
    private static bool TryRead(X500DistinguishedName subject, out Credential credential)
    {
        credential = default;
        EntityName? name = null;
        uint generation = 0;
        foreach (X500RelativeDistinguishedName part in subject.EnumerateRelativeDistinguishedNames())
        {
            if (part.HasMultipleElements)
            {
                continue;
            }

            string? oid = part.GetSingleElementType().Value;
            if (oid == CommonNameOid && EntityName.TryParse(part.GetSingleElementValue(), out EntityName entity))
            {
                name = entity;
            }
            else if (oid == GenerationOid)
            {
                string? digits = part.GetSingleElementValue();
                if (!uint.TryParse(digits, NumberStyles.None, provider: null, out generation))
                {
                    return false;
                }
            }
        }

        credential = new Credential(name.GetValueOrDefault(), generation);
        return name is not null;
    }

    /// <summary>Returns a message with advice if the map has revoked this credential, and null otherwise.</summary>
    public string? GetRevocationReason(OsdMap? map)
    {
        if (map is null || map.Revocations.IsEmpty)
        {
            return null;
        }

        return map.Revocations.GetRevocationMessage(Name.ToString(), Generation, KeyId, map.Epoch);
    }

    /// <summary>Builds a certificate's subject from this credential.</summary>
    internal X500DistinguishedName ToSubject()
    {
        X500DistinguishedNameBuilder subject = new();
        subject.AddCommonName(Name.ToString());
        if (Generation > 0)
        {
            subject.Add(GenerationOid, Generation.ToString(CultureInfo.InvariantCulture));
        }

        return subject.Build();
    }
}
