using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Client;
using Cairn.Control;

namespace Cairn.Admin.Tests;

/// <summary>Tests who can create clients and issue their certificates.</summary>
[Collection(nameof(ClusterFixture))]
public sealed class AuthAdminTests(ClusterFixture fixture)
{
    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task The_CSI_controller_can_issue_only_the_identities_of_its_nodes()
    {
        const string Profile = "profile volumes-admin pool=k8s";
        await Cluster.CreatePoolAsync("k8s");
        await Cluster.CairnAsync(
            "auth",
            "add",
            "client.kubernetes",
            "mon",
            $"allow r, {Profile}, profile volume-host-issuer user=client.k8s-*",
            "osd",
            Profile
        );
        await Cluster.CairnAsync("auth", "issue", "client.kubernetes");

        CairnClientOptions options = CairnClientOptions.FromFile(Cluster.ConfPath, "client.kubernetes");
        await using ServiceClient controller = new(options);
        await using CairnAdmin admin = new(options);
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        string certificates = await controller.VolumeHosts.IssueAsync("client.k8s-new", new PublicKey(key));
        string directory = Path.Combine(Cluster.DataDirectory, "new-node");
        VolumeHostIssuer.SaveIdentity(directory, "client.k8s-new", key, certificates);
        await using CairnClient node = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(Cluster.ConfPath, "client.k8s-new") with
            {
                TlsDirectory = directory,
            }
        );

        await Cluster.CairnAsync("auth", "add", "client.k8s-backup", "mon", "allow r", "osd", "allow r");
        await AssertDeniedAsync(controller.VolumeHosts.IssueAsync("client.other", new PublicKey(key)));
        await AssertDeniedAsync(admin.Auth.AddClientAsync("client.k8s-root", new("allow *", "allow *")));
        await AssertDeniedAsync(
            admin.Auth.CreateTokenAsync(new(Common.EntityName.Client("k8s-backup"), []), TimeSpan.FromMinutes(1))
        );
    }

    private static async Task AssertDeniedAsync(Task call)
    {
        CairnException error = await Assert.ThrowsAnyAsync<CairnException>(() => call);
        Assert.Equal(CairnStatus.PermissionDenied, error.Status);
    }
}
