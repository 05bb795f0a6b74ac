using System.Text.RegularExpressions;
using Cairn.Admin;
using Cairn.Admin.Web;
using Cairn.Cluster.Tests.Harness;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Cluster.Tests.Permissions;

/// <summary>
/// Creates one key of each kind. The services and the host get their capabilities from their setup commands, and the
/// Kubernetes controller gets them from its guide.
/// </summary>
internal static partial class TestKeys
{
    /// <summary>The pool to which the keys for volumes have access.</summary>
    public const string OwnPool = "vms";

    /// <summary>A pool that no capability names.</summary>
    public const string OtherPool = "other";

    /// <summary>A volume that is published to the volume host.</summary>
    public const string Volume = "db";

    private const string Administrator = ClientCaps.Administrator;

    /// <summary>Each kind of key, in the order of the page.</summary>
    private static readonly Kind[] Kinds =
    [
        new("administrator", Administrator),
        new("allow rw", "client.writer") { Mon = "allow rw", Osd = "allow rw" },
        new("allow r", "client.reader") { Mon = "allow r", Osd = "allow r" },
        new("viewer", "client.viewer") { Mon = "profile viewer" },
        new("operator", "client.operator") { Mon = "profile operator" },
        WithProfile("pool owner", "client.owner", $"profile pool-owner pool={OwnPool}"),
        WithProfile("volumes", "client.volumes", $"profile volumes pool={OwnPool}"),
        WithProfile("volumes-read-only", "client.exporter", $"profile volumes-read-only pool={OwnPool}"),
        WithProfile("volume host", "client.node", "profile volume-host"),
        new("volume host issuer", "client.issuer") { Mon = "profile volume-host-issuer user=client.k8s-*" },
        new("monitor backup", "client.job") { Mon = "profile monitor-backup" },
        new("host", "client.host9"),
        new("OSD", "osd.1"),
        new("monitor", "mon.a"),
        new("console", WebAdmin.Client),
        new("gateway for administrator", "client.gateway")
        {
            Mon = $"profile gateway user={Administrator}",
            User = Administrator,
        },
        new("gateway-admin for administrator", "client.trusted")
        {
            Mon = $"profile gateway user={Administrator}, profile gateway-admin user={Administrator}",
            User = Administrator,
        },
        new("S3", ClientCaps.S3Gateway),
        new("backup service", ClientCaps.BackupService),
        new("CSI controller", "client.kubernetes"),
        new("no capabilities", "client.nobody") { Mon = "" },
        new("revoked", "client.revoked") { Mon = "allow *", Osd = "allow *" },
    ];

    /// <summary>Creates the pools, the volume, the clients and their keys.</summary>
    public static async Task SetUpAsync(TestCluster cluster, CairnAdmin admin, string root)
    {
        await Task.WhenAll(
            cluster.CreatePoolAsync(OwnPool, size: 1, pgs: 1),
            cluster.CreatePoolAsync(OtherPool, size: 1, pgs: 1)
        );
        foreach (Kind kind in Kinds.Where(static kind => kind.Mon is not null))
        {
            await admin.Auth.AddClientAsync(kind.Entity, new(kind.Mon!, kind.Osd));
        }

        await AddKubernetesControllerAsync(admin, root);
        await cluster.CairnAsync("volume", "create", $"{OwnPool}/{Volume}", "1M");
        await cluster.CairnAsync("volume", "publish", $"{OwnPool}/{Volume}", "client.node");
        await cluster.CairnAsync("host", "add", "host9");
        await cluster.CairnAsync("osd", "new", $"{Guid.NewGuid()}");
        await cluster.CairnAsync("web", "setup");
        await cluster.CairnAsync("s3", "setup");
        await cluster.CairnAsync("backup", "setup");
        string target = Path.Combine(cluster.StateHome, "backups");
        Directory.CreateDirectory(target);
        await cluster.CairnAsync("backup", "target", "add", "disk", target);
        await cluster.CairnAsync("backup", "policy", "add", "all", "disk", "daily=1", "--from", OwnPool);

        IssueMissingCertificates(admin.Auth.TlsDirectory);
        await cluster.CairnAsync("auth", "revoke", "client.revoked", "--yes-i-really-mean-it");
        await cluster.WaitForCleanAsync();
    }

    public static TestKey[] Connect(CairnConfig config, OsdMap map) =>
        [.. Kinds.Select(kind => new TestKey(kind.Name, kind.Entity, kind.User, config, map))];

    private static Kind WithProfile(string name, string entity, string profile) =>
        new(name, entity) { Mon = profile, Osd = profile };

    private static async Task AddKubernetesControllerAsync(CairnAdmin admin, string root)
    {
        string guide = await File.ReadAllTextAsync(Path.Combine(root, "docs/kubernetes.md"));
        Match commands = KubernetesCapabilities().Match(guide);
        Assert.True(commands.Success, "the Kubernetes guide no longer creates its client in the expected way");

        string volumes = commands
            .Groups["volumes"]
            .Value.Replace("=kubernetes", $"={OwnPool}", StringComparison.Ordinal);
        string mon = commands.Groups["mon"].Value.Replace("$volumes", volumes, StringComparison.Ordinal);
        await admin.Auth.AddClientAsync("client.kubernetes", new(mon, volumes));
    }

    private static void IssueMissingCertificates(string tlsDirectory)
    {
        using ClusterCa ca = ClusterCa.Open(tlsDirectory);
        foreach (Kind kind in Kinds)
        {
            if (!File.Exists(Path.Combine(tlsDirectory, $"{kind.Entity}.crt")))
            {
                ca.Issue(tlsDirectory, EntityName.Parse(kind.Entity), TimeProvider.System);
            }
        }
    }

    [GeneratedRegex(
        "volumes=\"(?<volumes>.*)\"\ncairn auth add client.kubernetes osd \"\\$volumes\" mon \"(?<mon>.*)\""
    )]
    private static partial Regex KubernetesCapabilities();

    private sealed record Kind(string Name, string Entity)
    {
        /// <summary>The mon capabilities, or null if a command creates the entity.</summary>
        public string? Mon { get; init; }

        public string Osd { get; init; } = "";

        /// <summary>The client that this one acts for, or null.</summary>
        public string? User { get; init; }
    }
}
