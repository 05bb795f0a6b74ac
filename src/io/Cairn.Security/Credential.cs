using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Maps;

namespace Cairn.Security;

/// <summary>What a certificate says about its holder. The map uses both parts to decide whether it is revoked.</summary>
/// <param name="Name">To whom it was issued.</param>
/// <param name="Generation">It is 0 if the certificate was issued before revocation existed, or before there was a cluster.</param>
public readonly record struct Credential(EntityName Name, uint Generation = 0)
{
    /// <summary>The attribute generationQualifier of X.520. Older programs read only the common name, and ignore this.</summary>
    private const string GenerationOid = "2.5.4.44";
    private const string CommonNameOid = "2.5.4.3";

    /// <summary>Reads a certificate's subject, without asking who has issued it.</summary>
    /// <returns>False if the subject names no entity, or its generation is not a number.</returns>
    public static bool TryRead(X509Certificate2 certificate, out Credential credential)
    {
        try
        {
            return TryRead(certificate.SubjectName, out credential);
        }
        catch (CryptographicException)
        {
            credential = default;
            return false;
        }
    }

    private static bool TryRead(X500DistinguishedName subject, out Credential credential)
    {
        credential = default;
        EntityName? name = null;
        uint generation = 0;
        foreach (X500RelativeDistinguishedName part in subject.EnumerateRelativeDistinguishedNames())
        {
            string? kind = part.HasMultipleElements ? null : part.GetSingleElementType().Value;
            if (kind == CommonNameOid && EntityName.TryParse(part.GetSingleElementValue(), out EntityName entity))
            {
                name = entity;
            }
            else if (kind == GenerationOid && !uint.TryParse(part.GetSingleElementValue(), NumberStyles.None, null, out generation))
            {
                return false;
            }
        }

        credential = new Credential(name.GetValueOrDefault(), generation);
        return name is not null;
    }

    /// <summary>Returns a message with advice if the map has revoked this credential, and null otherwise.</summary>
    public string? RevocationIn(OsdMap? map) =>
        map is { Keys.Generations.IsEmpty: false } ? map.Keys.ObjectionTo(Name.ToString(), Generation) : null;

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
