using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Client;
using Cairn.Control;

namespace Cairn.Admin.Tests;

/// <summary>Plays a thief who has the key of the Kubernetes driver's controller.</summary>
[Collection(nameof(ClusterFixture))]
public sealed class StolenDriverKeyTests(ClusterFixture fixture)
{
    private const string Controller = "client.stolen-driver";
    private const string Node = "client.stolen-node";

    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task The_key_of_a_node_that_the_thief_has_added_is_revoked_with_that_of_the_controller()
    {
        await Cluster.CairnAsync("auth", "add", Controller, "mon", $"allow r, profile volume-host-issuer user={Node}*");
        await Cluster.CairnAsync("auth", "issue", Controller);

        string directory = Path.Combine(Cluster.DataDirectory, Node);
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        await using ServiceClient thief = new(CairnClientOptions.FromFile(Cluster.ConfPath, Controller));
        string certificates = await thief.VolumeHosts.IssueAsync(Node, new PublicKey(key));
        VolumeHostIssuer.SaveIdentity(directory, Node, key, certificates);
        CairnClientOptions node = CairnClientOptions.FromFile(Cluster.ConfPath, Node) with { TlsDirectory = directory };
        await ConnectAsync(node);

        await Cluster.CairnAsync("auth", "revoke", Controller, "--yes-i-really-mean-it");

        await Assert.ThrowsAnyAsync<CairnException>(() => ConnectAsync(node));
    }

    private static async Task ConnectAsync(CairnClientOptions options)
    {
        await using CairnClient client = await CairnClient.ConnectAsync(options);
    }
}
