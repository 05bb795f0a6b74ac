using Cairn.Admin.Auth;
using Cairn.Admin.Config;
using Cairn.Admin.Crush;
using Cairn.Admin.Encryption;
using Cairn.Admin.Hosts;
using Cairn.Admin.Losses;
using Cairn.Admin.Monitors;
using Cairn.Admin.Operations;
using Cairn.Admin.Osds;
using Cairn.Admin.Pgs;
using Cairn.Admin.Pools;
using Cairn.Admin.S3;
using Cairn.Admin.Status;
using Cairn.Admin.Support;
using Cairn.Admin.Volumes;
using Cairn.Admin.Web;
using Cairn.Client;
using Cairn.Common;
using Cairn.Messaging.ControlPlane;
using Cairn.Transfer;

namespace Cairn.Admin;

/// <summary>Administers one cluster as one client. It is thread-safe, and connects on first use.</summary>
/// <remarks>
/// Any method that contacts the cluster throws <see cref="AdminException"/> if the monitors are unreachable, the client
/// lacks the capability, or the request is refused.
/// </remarks>
public sealed class CairnAdmin : IAsyncDisposable
{
    private readonly MonitorConnection _connection;

    /// <summary>Creates the object. It reads no file and opens no connection yet.</summary>
    /// <param name="options">The cluster and the client's identity.</param>
    /// <param name="notify">
    /// Receives warnings and progress messages for the user, such as that the monitors have no quorum.
    /// </param>
    /// <param name="onCapabilityChange">
    /// Receives each change of a client's capabilities as soon as any method has made it, even if that method then
    /// fails. If it is null, <paramref name="notify"/> receives the changes as text.
    /// </param>
    public CairnAdmin(
        CairnClientOptions options,
        Action<string>? notify = null,
        Action<CapabilityChange>? onCapabilityChange = null
    ) => _connection = new(options, notify) { OnCapabilityChange = onCapabilityChange };

    private CairnAdmin(MonitorConnection connection) => _connection = connection;

    /// <summary>The ID of the cluster, according to the configuration.</summary>
    public Guid Fsid => _connection.Config.Fsid;

    /// <summary>Status, health, usage, the cluster log and crash reports.</summary>
    public ClusterAdmin Cluster => new(_connection);

    /// <summary>The monitor quorum.</summary>
    public MonitorAdmin Monitors => new(_connection);

    /// <summary>OSDs, cluster flags and the blocklist.</summary>
    public OsdManager Osds => new(_connection);

    /// <summary>Hosts, their disks and maintenance mode.</summary>
    public HostAdmin Hosts => new(_connection);

    /// <summary>Long operations of all kinds, and draining, replacing and removing OSDs and hosts.</summary>
    public OperationAdmin Operations => new(_connection);

    /// <summary>What changes would do, before they are made.</summary>
    public PreviewAdmin Previews => new(_connection);

    /// <summary>Pools.</summary>
    public PoolAdmin Pools => new(_connection);

    /// <summary>Placement groups and scrubs.</summary>
    public PgAdmin Pgs => new(_connection);

    /// <summary>Losses of data: what they affect, and accepting and acknowledging them.</summary>
    public LossAdmin Losses => new(_connection);

    /// <summary>The CRUSH map.</summary>
    public CrushAdmin Crush => new(_connection);

    /// <summary>The balancer.</summary>
    public BalancerAdmin Balancer => new(_connection);

    /// <summary>The central configuration.</summary>
    public ConfigAdmin Config => new(_connection);

    /// <summary>Capabilities, certificates, join tokens and the CA.</summary>
    public AuthAdmin Auth => new(_connection);

    /// <summary>The connection mode, encrypted OSDs and the recovery key.</summary>
    public EncryptionAdmin Encryption => new(_connection);

    /// <summary>This client's secrets.</summary>
    public SecretAdmin Secrets => new(_connection);

    /// <summary>Volumes across pools.</summary>
    public VolumeAdmin Volumes => new(_connection);

    /// <summary>Backups of volumes.</summary>
    public BackupAdmin Backups => new(_connection);

    /// <summary>The users, keys, quotas and buckets of the S3 gateway.</summary>
    public S3Admin S3 => new(_connection);

    /// <summary>The access keys of S3 users, with their restrictions.</summary>
    public S3KeyAdmin S3Keys => new(S3);

    /// <summary>The rights of S3 users, groups and roles.</summary>
    public S3IdentityAdmin S3Identities => new(S3);

    /// <summary>The stored policies of S3.</summary>
    public S3PolicyAdmin S3Policies => new(S3);

    /// <summary>The OpenID Connect providers of S3.</summary>
    public S3ProviderAdmin S3Providers => new(S3);

    /// <summary>The garbage of S3 buckets.</summary>
    public S3GarbageAdmin S3Garbage => new(S3);

    /// <summary>The webhooks to which S3 buckets send events, and the events that wait for them.</summary>
    public S3EventAdmin S3Events => new(_connection);

    /// <summary>The compression of buckets.</summary>
    public S3CompressionAdmin S3Compression => new(S3);

    /// <summary>The inspection, transfer and removal of any S3 bucket.</summary>
    public S3BucketAdmin S3Buckets => new(_connection);

    /// <summary>The settings that apply to all S3 users.</summary>
    public S3SettingsAdmin S3Settings => new(_connection);

    /// <summary>Access to the web console.</summary>
    public WebAdmin Web => new(_connection);

    /// <summary>The connection, for the benchmark and the dev cluster, which extend this library.</summary>
    internal MonitorConnection Connection => _connection;

    /// <summary>
    /// Returns an object that makes all calls on behalf of a user: the user's capabilities apply, and the cluster log
    /// names both clients. This client needs the mon capability <c>profile gateway user=NAME</c>. The user's own
    /// secrets and the CA key cannot be accessed that way.
    /// </summary>
    /// <remarks>
    /// The result is cheap. It opens connections of its own only for objects and volumes, and must then be disposed.
    /// </remarks>
    /// <param name="user">A client name, such as "client.alice".</param>
    public CairnAdmin ActAs(string user)
    {
        if (!EntityName.TryParse(user, out EntityName name) || name.Type != EntityType.Client)
        {
            throw new AdminException(ErrorCode.InvalidName, $"invalid user '{user}': expected client.NAME");
        }

        return new CairnAdmin(_connection.ActAs(new GatewayUser(user)));
    }

    /// <summary>
    /// Like <see cref="ActAs(string)"/>, for a user who has logged in to the console. The monitors also refuse the calls
    /// once the certificate that signed the login link has been revoked.
    /// </summary>
    public CairnAdmin ActAs(WebUser user) => new(_connection.ActAs(new GatewayUser(user.Name, user.Signer)));

    /// <summary>Opens a pool for transferring files.</summary>
    /// <param name="nspace">The namespace within the pool.</param>
    public async Task<FileTransfer> OpenFilesAsync(
        string pool,
        string nspace = "",
        CancellationToken cancellationToken = default
    )
    {
        CairnClient client = await _connection.GetClientAsync(cancellationToken);
        PoolContext context = await client.OpenPoolAsync(pool, cancellationToken);
        return new FileTransfer(nspace.Length == 0 ? context : context.WithNamespace(nspace));
    }

    /// <summary>
    /// Writes an archive for troubleshooting, with the daemons' state and this host's configuration and logs. It never
    /// reads a key, a store or an object, and it redacts anything that looks like a secret. Whatever cannot be
    /// collected is listed instead of failing the call.
    /// </summary>
    /// <param name="path">The .tar.gz file to create. It must not exist.</param>
    /// <param name="reports">Further files by name, such as printed results. They are produced concurrently.</param>
    /// <param name="logFiles">The log file of each daemon by its name, or null to read the journal.</param>
    public Task<SupportBundle> WriteSupportBundleAsync(
        string path,
        IReadOnlyDictionary<string, Func<Task<string>>> reports,
        IReadOnlyDictionary<string, string>? logFiles = null,
        CancellationToken cancellationToken = default
    ) => SupportBundleCollector.WriteAsync(_connection, path, reports, logFiles, cancellationToken);

    /// <summary>Closes all connections.</summary>
    public ValueTask DisposeAsync() => _connection.DisposeAsync();
}
