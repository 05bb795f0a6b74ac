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
        using EntityIdentity mon = _cluster.IssueIdentity(EntityName.Monitor("a"));
        using EntityIdentity osd = _cluster.IssueIdentity(EntityName.Osd(7));
        Assert.True(mon.TryVerify(osd.Certificate, out Credential holder, out _));
        Assert.Equal(EntityName.Osd(7), holder.Name);
    }

    [Fact]
    public void A_client_reloads_its_key_only_when_both_files_have_been_replaced()
    {
        EntityName name = EntityName.Client("web");
        using EntityIdentity running = _cluster.IssueIdentity(name);
        Assert.False(running.TryReload());
        using EntityIdentity issued = _cluster.IssueIdentity(name);
        string path = Path.Combine(_cluster.Directory, $"{name}.crt");
        File.WriteAllText(path, running.Certificate.ExportCertificatePem());
        Assert.False(running.TryReload());
        File.WriteAllText(path, issued.Certificate.ExportCertificatePem());
        Assert.True(running.TryReload());
        Assert.Equal(issued.Certificate.Thumbprint, running.Certificate.Thumbprint);
    }

    [Fact]
    public void A_client_adopts_a_newer_generation_for_its_key_and_never_overwrites_it_with_an_older_one()
    {
        EntityName name = EntityName.Client("web");
        using EntityIdentity running = _cluster.IssueIdentity(name);
        using ClusterCa ca = ClusterCa.Open(_cluster.Directory);
        Credential holder = new(name, Generation: 5);
        using X509Certificate2 second = ca.Sign(holder, running.Certificate.PublicKey, [], TimeProvider.System);
        string path = Path.Combine(_cluster.Directory, $"{name}.crt");
        File.WriteAllText(path, second.ExportCertificatePem());

        using X509Certificate2 stale = ca.Reissue(running.Certificate, new OneYearAheadClock());
        running.Update(stale, running.TrustedCas);
        Assert.Equal(second.ExportCertificatePem(), File.ReadAllText(path));

        running.ReloadGeneration();
        Assert.Equal(holder.Generation, running.Credential.Generation);
    }

    [Fact]
    public void A_renewal_that_arrives_after_the_rotation_was_aborted_is_discarded()
    {
        using EntityIdentity osd = _cluster.IssueIdentity(EntityName.Osd(7));
        using ClusterCa next = ClusterCa.CreateSuccessor(_cluster.Directory, Guid.NewGuid(), 1, TimeProvider.System);
        X509Certificate2 original = osd.TrustedCas.Current;
        TrustedCas switched = new(2, [next.Certificate, original]);
        osd.Update(null, switched);
        Assert.Equal(0u, osd.AdoptedCaVersion);
        using X509Certificate2 late = next.Reissue(osd.Certificate, TimeProvider.System);

        osd.Update(null, new TrustedCas(3, [original, next.Certificate]));
        Assert.Throws<IdentityException>(() => osd.Update(late, switched));
        Assert.Equal(3u, osd.AdoptedCaVersion);
    }

    [Fact]
    public void A_restarted_client_confirms_a_new_CA_unless_it_has_already_done_so()
    {
        EntityName name = EntityName.Client("web");
        using EntityIdentity first = _cluster.IssueIdentity(name);
        using ClusterCa ca = ClusterCa.Open(_cluster.Directory);
        using ClusterCa next = ClusterCa.CreateSuccessor(_cluster.Directory, Guid.NewGuid(), 1, TimeProvider.System);
        TrustedCas both = new(1, [first.TrustedCas.Current, next.Certificate]);

        // Any client that shares the directory saves the new CA in this way.
        first.Update(renewed: null, both);
        using EntityIdentity second = EntityIdentity.Load(_cluster.Directory, name);
        Assert.True(second.IsRenewalDue);

        using X509Certificate2 renewed = ca.Reissue(second.Certificate, TimeProvider.System);
        second.Update(renewed, both);
        using EntityIdentity third = EntityIdentity.Load(_cluster.Directory, name);
        Assert.False(third.IsRenewalDue);
    }

    [Fact]
    public void A_certificate_that_was_renewed_while_the_clock_was_ahead_is_valid_now()
    {
        using EntityIdentity osd = _cluster.IssueIdentity(EntityName.Osd(7));
        using ClusterCa ca = ClusterCa.Open(_cluster.Directory);
        using X509Certificate2 renewed = ca.Reissue(osd.Certificate, new OneYearAheadClock());
        Assert.True(osd.TryVerify(renewed, out _, out string error), error);
        Assert.True(renewed.NotAfter > osd.Certificate.NotAfter);
    }

    [Fact]
    public void A_CA_that_was_created_while_the_clock_was_ahead_is_valid_now()
    {
        using EntityIdentity osd = _cluster.IssueIdentity(EntityName.Osd(7));
        using ClusterCa next = ClusterCa.CreateSuccessor(
            _cluster.Directory,
            Guid.NewGuid(),
            1,
            new OneYearAheadClock()
        );
        osd.Update(null, new TrustedCas(2, [next.Certificate, osd.TrustedCas.Current]));
        using X509Certificate2 renewed = next.Reissue(osd.Certificate, new OneYearAheadClock());
        Assert.True(osd.TryVerify(renewed, out _, out string error), error);
    }

    [Fact]
    public void A_CA_that_was_renewed_while_the_clock_was_ahead_is_valid_now()
    {
        using ClusterCa ca = ClusterCa.Open(_cluster.Directory);
        ca.Renew(_cluster.Directory, new OneYearAheadClock());
        X509Certificate2 renewed = TrustedCas.Read(_cluster.Directory).Current;
        Assert.Equal(ca.Certificate.NotBefore, renewed.NotBefore);
        Assert.True(renewed.NotAfter > ca.Certificate.NotAfter);
    }

    [Fact]
    public void Both_CA_keys_are_readable_if_the_key_file_had_no_final_newline()
    {
        string path = Path.Combine(_cluster.Directory, "ca.key");
        File.WriteAllText(path, File.ReadAllText(path).TrimEnd());

        using ClusterCa next = ClusterCa.CreateSuccessor(_cluster.Directory, Guid.NewGuid(), 1, TimeProvider.System);

        ClusterCa.Open(_cluster.Directory).Dispose();
        ClusterCa.Open(_cluster.Directory, next.Certificate).Dispose();
    }

    [Fact]
    public void A_certificate_from_another_CA_is_rejected()
    {
        using TestCluster other = new();
        using EntityIdentity mon = _cluster.IssueIdentity(EntityName.Monitor("a"));
        using EntityIdentity foreign = other.IssueIdentity(EntityName.Osd(7));
        Assert.False(mon.TryVerify(foreign.Certificate, out _, out string error));
        Assert.NotEmpty(error);
    }

    /// <summary>
    /// As on a host with a dead clock battery. The certificate was still issued by this cluster's CA.
    /// </summary>
    [Fact]
    public void A_certificate_that_is_not_yet_valid_is_reported_as_a_clock_problem()
    {
        using ClusterCa ca = ClusterCa.Open(_cluster.Directory);
        using ECDsa key = ClusterCa.GenerateKey();
        CertificateRequest request = new("CN=osd.3", key, HashAlgorithmName.SHA256);
        DateTimeOffset start = new OneYearAheadClock().GetUtcNow();
        using X509Certificate2 signed = request.Create(
            ca.Certificate,
            start,
            start.AddDays(1),
            serialNumber: new byte[] { 1 }
        );
        using X509Certificate2 early = signed.CopyWithPrivateKey(key);

        IdentityException e = Assert.Throws<IdentityException>(() =>
            EntityIdentity.Create(EntityName.Osd(3), early, ca.Certificate)
        );
        ErrorAssert.Is(ErrorCode.CertificateExpired, e, "timedatectl");
    }

    [Fact]
    public void A_cluster_that_was_created_while_the_clock_was_ahead_is_valid_now()
    {
        string directory = Path.Combine(_cluster.Directory, "ahead");
        using (ClusterCa ca = ClusterCa.Create(directory, Guid.NewGuid(), new OneYearAheadClock()))
        {
            ca.Issue(directory, EntityName.Osd(3), new OneYearAheadClock());
        }

        using EntityIdentity osd = EntityIdentity.Load(directory, EntityName.Osd(3));
        Assert.True(osd.TryVerify(osd.Certificate, out _, out string error), error);
    }

    private sealed class OneYearAheadClock : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => DateTimeOffset.UtcNow.AddDays(365);
    }

    [Fact]
    public void Keys_are_readable_only_by_their_owner()
    {
        _cluster.IssueIdentity(EntityName.Osd(1)).Dispose();
        foreach (string key in (string[])["ca.key", "osd.1.key"])
        {
            Assert.Equal(
                UnixFileMode.UserRead | UnixFileMode.UserWrite,
                File.GetUnixFileMode(Path.Combine(_cluster.Directory, key))
            );
        }
    }

    [Fact]
    public void The_error_for_a_missing_identity_names_the_file()
    {
        IdentityException e = Assert.Throws<IdentityException>(() =>
            EntityIdentity.Load(_cluster.Directory, EntityName.Osd(9))
        );
        Assert.Contains("osd.9.crt", e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void A_certificate_of_another_entity_is_rejected_as_our_identity()
    {
        _cluster.IssueIdentity(EntityName.Osd(1)).Dispose();
        File.Copy(Path.Combine(_cluster.Directory, "osd.1.crt"), Path.Combine(_cluster.Directory, "osd.2.crt"));
        File.Copy(Path.Combine(_cluster.Directory, "osd.1.key"), Path.Combine(_cluster.Directory, "osd.2.key"));
        IdentityException e = Assert.Throws<IdentityException>(() =>
            EntityIdentity.Load(_cluster.Directory, EntityName.Osd(2))
        );
        ErrorAssert.Is(ErrorCode.CertificateInvalid, e, "osd.1", "osd.2");
    }

    /// <summary>TLS would accept it, but the data plane could not sign with it.</summary>
    [Fact]
    public void A_key_of_an_unsupported_type_is_rejected_on_load()
    {
        using (
            X509Certificate2 ca = X509Certificate2.CreateFromPemFile(
                Path.Combine(_cluster.Directory, "ca.crt"),
                Path.Combine(_cluster.Directory, "ca.key")
            )
        )
        using (ECDsa caKey = ca.GetECDsaPrivateKey()!)
        using (RSA key = RSA.Create(2048))
        {
            CertificateRequest request = new("CN=osd.5", key, HashAlgorithmName.SHA256, RSASignaturePadding.Pkcs1);
            using X509Certificate2 certificate = request.Create(
                ca.SubjectName,
                X509SignatureGenerator.CreateForECDsa(caKey),
                DateTimeOffset.UtcNow.AddDays(-1),
                DateTimeOffset.UtcNow.AddDays(1),
                [1]
            );
            File.WriteAllText(Path.Combine(_cluster.Directory, "osd.5.crt"), certificate.ExportCertificatePem());
            File.WriteAllText(Path.Combine(_cluster.Directory, "osd.5.key"), key.ExportPkcs8PrivateKeyPem());
        }

        IdentityException e = Assert.Throws<IdentityException>(() =>
            EntityIdentity.Load(_cluster.Directory, EntityName.Osd(5))
        );
        Assert.Contains("osd.5.crt", e.Message, StringComparison.Ordinal);
        Assert.Contains("ECDSA", e.Message, StringComparison.Ordinal);
    }

    /// <summary>Hosts receive the new certificate one at a time.</summary>
    [Fact]
    public void Peers_with_the_old_and_the_renewed_CA_certificate_trust_each_other()
    {
        using EntityIdentity old = _cluster.IssueIdentity(EntityName.Monitor("a"));
        using (ClusterCa ca = ClusterCa.Open(_cluster.Directory))
        {
            ca.Renew(_cluster.Directory, TimeProvider.System);
        }

        using EntityIdentity renewed = _cluster.IssueIdentity(EntityName.Osd(7));
        Assert.True(renewed.CaExpiresUnixMs >= old.CaExpiresUnixMs);
        Assert.True(old.TryVerify(renewed.Certificate, out _, out string error), error);
        Assert.True(renewed.TryVerify(old.Certificate, out _, out error), error);
    }

    [Fact]
    public void Creating_a_second_CA_in_the_same_directory_fails() =>
        Assert.Throws<IOException>(() => ClusterCa.Create(_cluster.Directory, _cluster.Fsid, TimeProvider.System));
}
