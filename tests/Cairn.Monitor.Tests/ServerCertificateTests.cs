using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Daemons.Certificates;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Monitor.Tests;

public sealed class ServerCertificateTests : IDisposable
{
    private static readonly DateTimeOffset FirstExpiry = new(2100, 1, 1, 0, 0, 0, TimeSpan.Zero);
    private static readonly DateTimeOffset SecondExpiry = FirstExpiry.AddYears(1);

    private readonly string _path = Path.GetTempFileName();

    public void Dispose() => File.Delete(_path);

    [Theory]
    [InlineData("secp256k1", "SHA256")]
    [InlineData("nistP256", "SHA1")]
    public async Task A_certificate_that_loads_but_fails_handshakes_is_never_used(string curve, string hash)
    {
        WriteCertificate(curve, hash, FirstExpiry);
        await Assert.ThrowsAsync<IOException>(LoadAsync);

        WriteCertificate("nistP256", "SHA256", FirstExpiry);
        ServerCertificate certificate = await LoadAsync();

        WriteCertificate(curve, hash, SecondExpiry);
        await certificate.ReloadAsync();
        await certificate.ReloadAsync();
        Assert.Equal(FirstExpiry, certificate.Expiry);
        Assert.Contains(_path, certificate.Problem, StringComparison.Ordinal);

        WriteCertificate("nistP384", "SHA256", SecondExpiry);
        await certificate.ReloadAsync();
        Assert.Equal(SecondExpiry, certificate.Expiry);
        Assert.Null(certificate.Problem);
    }

    [Fact]
    public async Task A_missing_file_is_a_problem_until_it_is_back()
    {
        WriteCertificate("nistP256", "SHA256", FirstExpiry);
        ServerCertificate certificate = await LoadAsync();

        File.Move(_path, $"{_path}.away");
        await certificate.ReloadAsync();
        File.Move($"{_path}.away", _path);
        Assert.Contains(_path, certificate.Problem, StringComparison.Ordinal);

        await certificate.ReloadAsync();
        Assert.Null(certificate.Problem);
    }

    private Task<ServerCertificate> LoadAsync() => ServerCertificate.LoadAsync(_path, _path, NullLogger.Instance);

    /// <summary>The certificate has an issuer, because OpenSSL ignores the signature of a self-signed one.</summary>
    private void WriteCertificate(string curve, string hash, DateTimeOffset expiry)
    {
        using ECDsa issuerKey = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using ECDsa key = ECDsa.Create(ECCurve.CreateFromFriendlyName(curve));
        CertificateRequest request = new("CN=server", key, new HashAlgorithmName(hash));
        X509SignatureGenerator signer =
            hash == "SHA1" ? new Sha1Signer(issuerKey) : X509SignatureGenerator.CreateForECDsa(issuerKey);

        using X509Certificate2 certificate = request.Create(
            new X500DistinguishedName("CN=issuer"),
            signer,
            DateTimeOffset.UnixEpoch,
            expiry,
            serialNumber: [1]
        );
        File.WriteAllLines(_path, [certificate.ExportCertificatePem(), key.ExportPkcs8PrivateKeyPem()]);
    }

    /// <summary>.NET's own generator refuses SHA-1.</summary>
    private sealed class Sha1Signer(ECDsa key) : X509SignatureGenerator
    {
        /// <summary>Returns the DER encoding of ecdsa-with-SHA1.</summary>
        public override byte[] GetSignatureAlgorithmIdentifier(HashAlgorithmName hashAlgorithm) =>
            Convert.FromHexString("300906072A8648CE3D0401");

        public override byte[] SignData(byte[] data, HashAlgorithmName hashAlgorithm) =>
            key.SignData(data, hashAlgorithm, DSASignatureFormat.Rfc3279DerSequence);

        protected override PublicKey BuildPublicKey() => new(key);
    }
}
