using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;

namespace Cairn.Messaging.Tests.Security;

/// <summary>Plays a monitor that a thief runs, and that tries to change which CAs a host trusts.</summary>
public sealed class ForgedCaTests : IDisposable
{
    private readonly TestCluster _cluster = new();
    private readonly EntityIdentity _host;
    private readonly ClusterCa _original;
    private readonly ClusterCa _next;
    private readonly ClusterCa _thief;

    public ForgedCaTests()
    {
        _host = _cluster.IssueIdentity(EntityName.Osd(7));
        _original = ClusterCa.Open(_cluster.Directory);
        _next = ClusterCa.CreateSuccessor(_cluster.Directory, Guid.NewGuid(), 1, TimeProvider.System);
        _thief = ClusterCa.Create(Path.Combine(_cluster.Directory, "thief"), Guid.NewGuid(), TimeProvider.System);
    }

    public void Dispose()
    {
        _host.Dispose();
        _original.Dispose();
        _next.Dispose();
        _thief.Dispose();
        _cluster.Dispose();
    }

    [Fact]
    public void A_map_changes_the_CAs_only_with_the_signature_of_a_trusted_one()
    {
        TrustedCaList genuine = CreateList(version: 1, _original, _next, signer: _original);

        ApplyInMap(CreateList(version: 1, _original, _thief, signer: _thief));
        ApplyInMap(new TrustedCaList(genuine) { Next = Encode(_thief) });
        ApplyInMap(new TrustedCaList(genuine) { Version = 1_000_000 });
        AssertTrusts(_host.TrustedCas, version: 0, _original);

        ApplyInMap(genuine);
        AssertTrusts(TrustedCas.Read(_cluster.Directory), version: 1, _original, _next);
    }

    [Fact]
    public void A_host_that_has_missed_steps_follows_the_signature_of_any_CA_that_it_trusts()
    {
        using ClusterCa third = ClusterCa.CreateSuccessor(_cluster.Directory, Guid.NewGuid(), 4, TimeProvider.System);
        ApplyInMap(CreateList(version: 1, _original, _next, signer: _original));

        ApplyInMap(CreateList(version: 4, _next, third, signer: _next));

        AssertTrusts(_host.TrustedCas, version: 4, _next, third);
    }

    [Fact]
    public void A_reply_with_a_certificate_changes_the_CAs_only_with_a_signed_list()
    {
        CertificateReply reply = new()
        {
            TrustedCasVersion = 1_000_000,
            TrustedCas = { Encode(_original), Encode(_thief) },
            SignedCas = CreateList(version: 1_000_000, _original, _thief, signer: _thief),
        };
        AssertTrusts(CertificateClient.ReadTrustedCas(reply, _host.TrustedCas), version: 0, _original);

        reply.SignedCas = CreateList(version: 1, _original, _next, signer: _original);
        AssertTrusts(CertificateClient.ReadTrustedCas(reply, _host.TrustedCas), version: 1, _original, _next);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_later_certificate_of_a_CA_is_used_only_if_that_CA_has_signed_it(bool isGenuine)
    {
        X509Certificate2 current = _original.Certificate;
        using ECDsa key = (isGenuine ? _original : _thief).Certificate.GetECDsaPrivateKey()!;
        CertificateRequest request = new(current.SubjectName, current.PublicKey, HashAlgorithmName.SHA256);
        using X509Certificate2 later = request.Create(
            current.SubjectName,
            X509SignatureGenerator.CreateForECDsa(key),
            current.NotBefore,
            current.NotAfter.AddYears(1),
            serialNumber: [1]
        );
        CertificateReply reply = new() { TrustedCas = { ByteString.CopyFrom(later.RawData) } };

        TrustedCas adopted = CertificateClient.ReadTrustedCas(reply, _host.TrustedCas);

        Assert.Equal(isGenuine ? later.Thumbprint : current.Thumbprint, adopted.Current.Thumbprint);
    }

    private static ByteString Encode(ClusterCa ca) => ByteString.CopyFrom(ca.Certificate.RawData);

    private static TrustedCaList CreateList(uint version, ClusterCa current, ClusterCa next, ClusterCa signer)
    {
        TrustedCaList list = new()
        {
            Version = version,
            Current = Encode(current),
            Next = Encode(next),
        };
        list.Signature = signer.Sign(list);
        return list;
    }

    private static void AssertTrusts(TrustedCas actual, uint version, params ClusterCa[] expected)
    {
        Assert.Equal(version, actual.Version);
        Assert.Equal(expected.Select(Encode), actual.Encode());
    }

    private void ApplyInMap(TrustedCaList list)
    {
        OsdMap map = new()
        {
            Fsid = Guid.NewGuid(),
            Epoch = new Epoch(1),
            Crush = Crush.CrushMap.CreateDefault(),
            Revocations = RevocationList.Empty with { TrustedCas = list },
        };
        _host.ApplyMap(map);
    }
}
