using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Maps.Wire;
using Google.Protobuf;

namespace Cairn.Security;

/// <summary>The CAs that a program trusts. There is only one, except while the cluster rotates its CA.</summary>
/// <param name="Version">The version of the map's list of CAs. It is 0 if the CA has never been changed.</param>
/// <param name="All">The first one issues certificates.</param>
public sealed record Authorities(uint Version, IReadOnlyList<X509Certificate2> All)
{
    /// <summary>The file that has them, in the folder of the certificates.</summary>
    public const string FileName = "ca.crt";

    /// <summary>Starts a line after the certificates. Programs that read PEM ignore such text.</summary>
    private const string VersionLine = "# version ";

    /// <summary>The one that issues certificates.</summary>
    public X509Certificate2 Current => All[0];

    /// <summary>Reads ca.crt in the folder.</summary>
    /// <exception cref="IdentityException">The file is missing, or has no certificate.</exception>
    public static Authorities Read(string tlsDirectory) =>
        PemFiles.Read(Path.Combine(tlsDirectory, FileName), static path => Parse(File.ReadAllText(path)));

    /// <summary>Takes them from a map.</summary>
    /// <exception cref="CryptographicException">One is no certificate.</exception>
    public static Authorities Of(AuthorityList list) =>
        Of(list.Version, new[] { list.Current, list.Next, list.Former }.Where(static c => !c.IsEmpty));

    /// <summary>Decodes the CAs' certificates. The first is that of the current CA.</summary>
    /// <exception cref="CryptographicException">An encoding is not a certificate, or the list is empty.</exception>
    public static Authorities Of(uint version, IEnumerable<ByteString> encoded) =>
        Checked(version, [.. encoded.Select(static c => X509CertificateLoader.LoadCertificate(c.Span))]);

    /// <summary>Encodes the certificates in the form that <see cref="Of(uint, IEnumerable{ByteString})"/> takes.</summary>
    public IEnumerable<ByteString> Encode() => All.Select(static c => ByteString.CopyFrom(c.RawData));

    /// <summary>
    /// The newer of two lists. Where both have a certificate for the same CA, the one that lasts longer is taken: renewing a CA's
    /// certificate makes no new version.
    /// </summary>
    public Authorities Merge(Authorities other)
    {
        Authorities newer = other.Version > Version ? other : this;
        X509Certificate2[] longest =
            [.. newer.All.Select(c => All.Concat(other.All).Where(t => PemFiles.HaveSameKey(t, c)).MaxBy(static t => t.NotAfter)!)];
        return newer.Version == Version && longest.SequenceEqual(All) ? this : new Authorities(newer.Version, longest);
    }

    /// <summary>Checks whether one of these CAs has issued the certificate.</summary>
    /// <param name="atAnyTime">Whether to ignore the certificate's period of validity.</param>
    /// <param name="error">What is wrong with it.</param>
    public bool HaveIssued(X509Certificate2 certificate, bool atAnyTime, out string error)
    {
        using X509Chain chain = new();
        chain.ChainPolicy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        chain.ChainPolicy.CustomTrustStore.AddRange(All.ToArray());
        chain.ChainPolicy.RevocationMode = X509RevocationMode.NoCheck;
        chain.ChainPolicy.DisableCertificateDownloads = true;
        chain.ChainPolicy.VerificationFlags = atAnyTime ? X509VerificationFlags.IgnoreNotTimeValid : X509VerificationFlags.NoFlag;
        try
        {
            bool isIssued = chain.Build(certificate);
            error = isIssued ? "" : string.Join(", ", chain.ChainStatus.Select(static s => s.StatusInformation.Trim()));
            return isIssued;
        }
        catch (CryptographicException e)
        {
            // A stranger's certificate can be loaded even if its key or its extensions are malformed.
            error = e.Message;
            return false;
        }
    }

    /// <exception cref="CryptographicException">The text has no certificate.</exception>
    internal static Authorities Parse(string pem)
    {
        X509Certificate2Collection all = [];
        all.ImportFromPem(pem);
        string? line = pem.Split('\n').LastOrDefault(static l => l.StartsWith(VersionLine, StringComparison.Ordinal));
        _ = uint.TryParse(line?[VersionLine.Length..], CultureInfo.InvariantCulture, out uint version);
        return Checked(version, [.. all]);
    }

    internal string ToPem() => string.Concat(All.Select(static c => c.ExportCertificatePem() + "\n"))
        + (Version == 0 ? "" : string.Create(CultureInfo.InvariantCulture, $"{VersionLine}{Version}\n"));

    private static Authorities Checked(uint version, X509Certificate2[] all) =>
        all.Length > 0 ? new Authorities(version, all) : throw new CryptographicException("there is no certificate of a CA");
}
