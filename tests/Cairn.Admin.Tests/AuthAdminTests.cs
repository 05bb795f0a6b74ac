using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Admin.Auth;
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

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task The_old_key_is_revoked_only_after_the_new_one_has_been_stored(bool hasCaKey)
    {
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin"));
        string client = hasCaKey ? "client.signed-here" : "client.signed-by-monitors";
        string directory = Directory.CreateDirectory(Path.Combine(Cluster.DataDirectory, client)).FullName;
        File.Copy(Path.Combine(admin.Auth.TlsDirectory, "ca.crt"), Path.Combine(directory, "ca.crt"));
        IssuanceRequest request = new(Common.EntityName.Parse(client), Hosts: []);
        IssueOptions options = new(hasCaKey ? admin.Auth.TlsDirectory : directory, directory);
        await admin.Auth.AddClientAsync(client, new(Mon: "allow r"));
        await admin.Auth.IssueAsync(request, options);
        string oldKey = Assert.Single(await ListValidKeysAsync(admin, client));

        // A file cannot replace a directory.
        string unwritable = Path.Combine(directory, "unwritable");
        Directory.CreateDirectory(Path.Combine(unwritable, $"{client}.key"));
        await Assert.ThrowsAsync<IOException>(() =>
            admin.Auth.IssueAsync(request, options with { OutputDirectory = unwritable })
        );
        Assert.Contains(oldKey, await ListValidKeysAsync(admin, client));
        Assert.Empty(Directory.GetFiles(unwritable, $"{client}.*"));

        await admin.Auth.IssueAsync(request, options);
        Assert.NotEqual(oldKey, Assert.Single(await ListValidKeysAsync(admin, client)));
        CairnClientOptions withNewKey = CairnClientOptions.FromFile(Cluster.ConfPath, client) with
        {
            TlsDirectory = directory,
        };
        await using CairnAdmin holder = new(withNewKey);
        await holder.Pools.ListAsync();
    }

    private static async Task<IEnumerable<string>> ListValidKeysAsync(CairnAdmin admin, string client)
    {
        ClientInfo info = await admin.Auth.GetClientAsync(client);
        return info.Certificates.Where(static c => !c.Revoked).Select(static c => c.Id);
    }

    private static async Task AssertDeniedAsync(Task call)
    {
        CairnException error = await Assert.ThrowsAnyAsync<CairnException>(() => call);
        Assert.Equal(CairnStatus.PermissionDenied, error.Status);
    }
}
