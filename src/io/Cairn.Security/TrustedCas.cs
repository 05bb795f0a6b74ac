using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Maps.Wire;
using Google.Protobuf;

namespace Cairn.Security;

/// <summary>The CAs that a process trusts. There is only one, except during a CA rotation.</summary>
/// <param name="Version">The version of the CA list in the map, or 0 if the CA has never been rotated.</param>
/// <param name="All">The CA certificates. The first is the issuing CA.</param>
public sealed record TrustedCas(uint Version, IReadOnlyList<X509Certificate2> All)
{
    /// <summary>The name of the CA bundle in the TLS directory.</summary>
    public const string FileName = "ca.crt";

    /// <summary>The prefix of a line that follows the certificates. PEM parsers ignore such text.</summary>
    private const string VersionLine = "# version ";

    /// <summary>The issuing CA.</summary>
    public X509Certificate2 Current => All[0];

    /// <summary>Reads ca.crt from the directory.</summary>
    /// <exception cref="IdentityException">The file is missing or contains no certificate.</exception>
    public static TrustedCas Read(string tlsDirectory) =>
        PemFile.Read(Path.Combine(tlsDirectory, FileName), static path => Parse(File.ReadAllText(path)));

    /// <summary>Decodes the CA list of a map.</summary>
    /// <exception cref="CryptographicException">An entry is not a valid certificate.</exception>
    public static TrustedCas From(TrustedCaList list)
    {
        ByteString[] entries = [list.Current, list.Next, list.Previous];
        return From(list.Version, entries.Where(static entry => !entry.IsEmpty));
    }

    /// <summary>Decodes CA certificates. The first is that of the current CA.</summary>
    /// <exception cref="CryptographicException">An entry is not a valid certificate, or the list is empty.</exception>
    public static TrustedCas From(uint version, IEnumerable<ByteString> encoded) =>
        CreateNonEmpty(version, [.. encoded.Select(static c => X509CertificateLoader.LoadCertificate(c.Span))]);

    /// <summary>
    /// Encodes the certificates in the form that <see cref="From(uint, IEnumerable{ByteString})"/> accepts.
    /// </summary>
    public IEnumerable<ByteString> Encode() => All.Select(static c => ByteString.CopyFrom(c.RawData));

    /// <summary>
    /// Returns the newer of two lists. If both have a certificate for the same CA, the one that expires later is used,
    /// because renewing a CA certificate does not create a new version.
    /// </summary>
    /// <returns>This same instance if the other list changes nothing.</returns>
    public TrustedCas Merge(TrustedCas other)
    {
        TrustedCas newer = other.Version > Version ? other : this;
        X509Certificate2[] known = [.. All, .. other.All];
        X509Certificate2[] merged = [.. newer.All.Select(authority => FindLastToExpire(authority, known))];

        bool isUnchanged = newer.Version == Version && merged.SequenceEqual(All);
        return isUnchanged ? this : new TrustedCas(newer.Version, merged);
    }

    /// <summary>Whether each CA of another list has the key of one of these.</summary>
    public bool Includes(TrustedCas other) =>
        other.All.All(authority => All.Any(own => PemFile.HaveSameKey(own, authority)));

    /// <summary>
    /// Takes over a list from a monitor if it is newer, and one of these CAs has signed it. The thief of a monitor's key
    /// can send any list, and a CA from it would outlast every lockout.
    /// </summary>
    /// <param name="listed">Null if the CA has never been rotated.</param>
    /// <returns>This same instance if the list is not taken over.</returns>
    public TrustedCas AdoptIfSigned(TrustedCaList? listed)
    {
        if (listed is null || listed.Version <= Version)
        {
            return this;
        }

        bool isSigned = All.Any(own => CaSignatures.IsSignedBy(own, listed));
        return isSigned ? Merge(From(listed)) : this;
    }

    /// <summary>Takes over those certificates from a monitor with which one of these CAs has renewed itself.</summary>
    public TrustedCas AdoptRenewals(IEnumerable<X509Certificate2> offered)
    {
        X509Certificate2[] renewals =
        [
            .. offered.Where(candidate => All.Any(own => CaSignatures.IsRenewalOf(own, candidate))),
        ];
        return Merge(new TrustedCas(Version, renewals));
    }

    /// <summary>Checks whether one of these CAs issued the certificate.</summary>
    /// <param name="ignoreValidityPeriod">Whether to ignore the certificate's validity period.</param>
    /// <param name="error">The reason why validation failed.</param>
    public bool IsIssuerOf(X509Certificate2 certificate, bool ignoreValidityPeriod, out string error)
    {
        using X509Chain chain = new();
        chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        chain.ChainPolicy.CustomTrustStore.AddRange(All.ToArray());
        chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;
        chain.ChainPolicy.DisableCertificateDownloads = true;
        chain.ChainPolicy.VerificationFlags = ignoreValidityPeriod
            ? X509VerificationFlags.IgnoreNotTimeValid
            : X509VerificationFlags.NoFlag;
        try
        {
            if (chain.Build(certificate))
            {
                error = "";
                return true;
            }

            error = string.Join(", ", chain.ChainStatus.Select(static s => s.StatusInformation.Trim()));
            return false;
        }
        catch (CryptographicException e)
        {
            // An untrusted certificate can be loaded even if its key or extensions are malformed.
            error = e.Message;
            return false;
        }
    }

    /// <exception cref="CryptographicException">The text contains no certificate.</exception>
    internal static TrustedCas Parse(string pem)
    {
        X509Certificate2Collection all = [];
        all.ImportFromPem(pem);
        return CreateNonEmpty(ParseVersion(pem), [.. all]);
    }

    public string ToPem() =>
        string.Concat(All.Select(static c => c.ExportCertificatePem() + "\n")) + FormatVersion(Version);

    /// <returns>The line for a version of the list, or an empty string for version 0.</returns>
    internal static string FormatVersion(uint version) =>
        version == 0 ? "" : string.Create(CultureInfo.InvariantCulture, $"{VersionLine}{version}\n");

    /// <returns>The number in the last version line, or 0 if that line is missing or malformed.</returns>
    internal static uint ParseVersion(string pem)
    {
        string? line = pem.Split('\n').LastOrDefault(static l => l.StartsWith(VersionLine, StringComparison.Ordinal));
        if (line is null)
        {
            return 0;
        }

        string digits = line[VersionLine.Length..];
        return uint.TryParse(digits, CultureInfo.InvariantCulture, out uint version) ? version : 0;
    }

    /// <summary>Of the known certificates that have this CA's key, returns the one that expires last.</summary>
    private static X509Certificate2 FindLastToExpire(X509Certificate2 authority, X509Certificate2[] known) =>
        known.Where(c => PemFile.HaveSameKey(c, authority)).MaxBy(static c => c.NotAfter)!;

    private static TrustedCas CreateNonEmpty(uint version, X509Certificate2[] all)
    {
        if (all.Length == 0)
        {
            throw new CryptographicException("no CA certificate found");
        }

        return new TrustedCas(version, all);
    }
}
