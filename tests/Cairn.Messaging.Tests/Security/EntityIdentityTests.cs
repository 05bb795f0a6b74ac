using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Security;

namespace Cairn.Messaging.Tests.Security;

public sealed class EntityIdentityTests : IDisposable
{
    private readonly TestCluster _cluster = new();

    public void Dispose() => _cluster.Dispose();

    [Fact]
    public void An_issued_certificate_names_its_entity()
    {
        using EntityIdentity mon = _cluster.Identity(EntityName.Monitor("a"));
        using EntityIdentity osd = _cluster.Identity(EntityName.Osd(7));
        Assert.True(mon.TryVerify(osd.Certificate, out Credential holder, out _));
        Assert.Equal(EntityName.Osd(7), holder.Name);
    }

    [Fact]
    public void A_certificate_of_another_CA_does_not_count()
    {
        using TestCluster other = new();
        using EntityIdentity mon = _cluster.Identity(EntityName.Monitor("a"));
        using EntityIdentity stranger = other.Identity(EntityName.Osd(7));
        Assert.False(mon.TryVerify(stranger.Certificate, out _, out string error));
        Assert.NotEmpty(error);
    }

    /// <summary>As on a host whose battery is flat: it is of this cluster's CA all the same.</summary>
    [Fact]
    public void A_certificate_of_another_time_is_blamed_on_the_clock()
    {
        using (ClusterCa ca = ClusterCa.Open(_cluster.Directory))
        {
            ca.Issue(_cluster.Directory, EntityName.Osd(3), new InAYear());
        }

        IdentityException e = Assert.Throws<IdentityException>(() => EntityIdentity.Load(_cluster.Directory, EntityName.Osd(3)));
        ErrorAssert.Is(ErrorCode.CertificateExpired, e, "timedatectl");
    }

    private sealed class InAYear : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => DateTimeOffset.UtcNow.AddDays(365);
    }

    [Fact]
    public void Keys_are_readable_by_their_owner_only()
    {
        _cluster.Identity(EntityName.Osd(1)).Dispose();
        foreach (string key in (string[])["ca.key", "osd.1.key"])
        {
            Assert.Equal(UnixFileMode.UserRead | UnixFileMode.UserWrite, File.GetUnixFileMode(Path.Combine(_cluster.Directory, key)));
        }
    }

    [Fact]
    public void A_missing_identity_names_the_file()
    {
        IdentityException e = Assert.Throws<IdentityException>(() => EntityIdentity.Load(_cluster.Directory, EntityName.Osd(9)));
        Assert.Contains("osd.9.crt", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Another_entity_s_certificate_is_not_taken_as_ours()
    {
        _cluster.Identity(EntityName.Osd(1)).Dispose();
        File.Copy(Path.Combine(_cluster.Directory, "osd.1.crt"), Path.Combine(_cluster.Directory, "osd.2.crt"));
        File.Copy(Path.Combine(_cluster.Directory, "osd.1.key"), Path.Combine(_cluster.Directory, "osd.2.key"));
        IdentityException e = Assert.Throws<IdentityException>(() => EntityIdentity.Load(_cluster.Directory, EntityName.Osd(2)));
        ErrorAssert.Is(ErrorCode.CertificateInvalid, e, "osd.1", "osd.2");
    }

    /// <summary>TLS would take it, and the data plane could not sign with it.</summary>
    [Fact]
    public void A_key_of_another_kind_is_refused_at_once()
    {
        using (X509Certificate2 ca = X509Certificate2.CreateFromPemFile(
            Path.Combine(_cluster.Directory, "ca.crt"), Path.Combine(_cluster.Directory, "ca.key")))
        using (ECDsa caKey = ca.GetECDsaPrivateKey()!)
        using (RSA key = RSA.Create(2048))
        {
            CertificateRequest request = new("CN=osd.5", key, HashAlgorithmName.SHA256, RSASignaturePadding.Pkcs1);
            using X509Certificate2 certificate = request.Create(
                ca.SubjectName, X509SignatureGenerator.CreateForECDsa(caKey),
                DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1), [1]);
            File.WriteAllText(Path.Combine(_cluster.Directory, "osd.5.crt"), certificate.ExportCertificatePem());
            File.WriteAllText(Path.Combine(_cluster.Directory, "osd.5.key"), key.ExportPkcs8PrivateKeyPem());
        }

        IdentityException e = Assert.Throws<IdentityException>(() => EntityIdentity.Load(_cluster.Directory, EntityName.Osd(5)));
        Assert.Contains("osd.5.crt", e.Message, StringComparison.Ordinal);
        Assert.Contains("ECDSA", e.Message, StringComparison.Ordinal);
    }

    /// <summary>Hosts get the new certificate one after another.</summary>
    [Fact]
    public void Who_has_the_renewed_certificate_of_the_CA_and_who_has_the_old_know_each_other()
    {
        using EntityIdentity old = _cluster.Identity(EntityName.Monitor("a"));
        using (ClusterCa ca = ClusterCa.Open(_cluster.Directory))
        {
            ca.Renew(_cluster.Directory, TimeProvider.System);
        }

        using EntityIdentity renewed = _cluster.Identity(EntityName.Osd(7));
        Assert.True(renewed.AuthorityEndsUnixMs >= old.AuthorityEndsUnixMs);
        Assert.True(old.TryVerify(renewed.Certificate, out _, out string error), error);
        Assert.True(renewed.TryVerify(old.Certificate, out _, out error), error);
    }

    [Fact]
    public void A_second_CA_in_the_same_folder_is_refused() =>
        Assert.Throws<IOException>(() => ClusterCa.Create(_cluster.Directory, _cluster.Fsid, TimeProvider.System));
}
