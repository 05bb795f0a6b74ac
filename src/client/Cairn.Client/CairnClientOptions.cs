using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Security.Cryptography.X509Certificates;
using Cairn.Configuration;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Client;

/// <summary>
/// Specifies the cluster to connect to and the client's identity. These options override the configuration file. If all
/// are set, no file is needed.
/// </summary>
public sealed record CairnClientOptions
{
    /// <summary>Creates empty options.</summary>
    public CairnClientOptions() { }

    [SetsRequiredMembers]
    internal CairnClientOptions(CairnConfig config)
    {
        Config = config;
        Entity = config.Entity.ToString();
    }

    /// <summary>
    /// The client's entity name, such as <c>client.web</c>. <c>cairn auth issue client.web</c> creates its certificate.
    /// </summary>
    public required string Entity { get; init; }

    /// <summary>The cluster's configuration file, such as <c>/etc/cairn/cairn.conf</c>, or null to use none.</summary>
    public string? ConfigFile { get; init; }

    /// <summary>
    /// The monitor addresses, such as <c>10.0.0.1:3300</c> (<c>mon_host</c>). One reachable monitor is enough, because
    /// it supplies the addresses of the others.
    /// </summary>
    public IReadOnlyList<string>? Monitors { get; init; }

    /// <summary>The cluster ID (<c>fsid</c>). Monitors of another cluster are rejected.</summary>
    public Guid? Fsid { get; init; }

    /// <summary>
    /// The directory that contains <c>ca.crt</c>, <c>ENTITY.crt</c> and <c>ENTITY.key</c> (<c>tls_dir</c>).
    /// </summary>
    public string? TlsDirectory { get; init; }

    /// <summary>
    /// The entity's certificate with its private key, for applications that do not store them in files. Requires
    /// <see cref="Authority"/>.
    /// </summary>
    public X509Certificate2? Certificate { get; init; }

    /// <summary>The certificate of the cluster's CA (<c>ca.crt</c>).</summary>
    public X509Certificate2? Authority { get; init; }

    /// <summary>
    /// The time after which an operation without a reply fails, although it may still be applied
    /// (<c>rados_osd_op_timeout</c>). If zero, the default, the operation waits until an OSD can serve it.
    /// </summary>
    public TimeSpan? OperationTimeout { get; init; }

    /// <summary>The maximum time to wait for a monitor when connecting (<c>client_mount_timeout</c>).</summary>
    public TimeSpan? ConnectTimeout { get; init; }

    /// <summary>
    /// Any other options, by their names in the configuration file. <c>cairn config help</c> lists them.
    /// </summary>
    public IReadOnlyDictionary<string, string> Settings { get; init; } = new Dictionary<string, string>();

    /// <summary>
    /// The factory for the client's logger. When operations have been blocked for 30 seconds, a warning states what
    /// they are waiting for.
    /// </summary>
    public ILoggerFactory LoggerFactory { get; init; } = NullLoggerFactory.Instance;

    /// <summary>An already loaded configuration. Used by Cairn's own executables.</summary>
    internal CairnConfig? Config { get; init; }

    internal TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>
    /// Whether the connections to the OSDs are spread over all cores. That suits a gateway, whose one client serves a whole
    /// host. An application with little I/O uses less CPU time with one thread.
    /// </summary>
    internal bool UsesAllCores { get; init; }

    /// <summary>The identity of the daemon that the client runs in. The daemon keeps ownership of it.</summary>
    internal EntityIdentity? SharedIdentity { get; init; }

    /// <summary>
    /// The client that this one acts for, as a gateway, or null. The daemons then apply that client's capabilities.
    /// </summary>
    internal GatewayUser? User { get; init; }

    /// <summary>
    /// A simulated environment, which replaces the certificate and <see cref="Time"/>. If null, the real one is used.
    /// </summary>
    internal IClientEnvironment? Simulated { get; init; }

    /// <summary>Creates options that refer to a configuration file.</summary>
    /// <param name="configFile">The path of the file, such as <c>/etc/cairn/cairn.conf</c>.</param>
    /// <param name="entity">The client's entity name, such as <c>client.web</c>.</param>
    /// <returns>The options. The file is read when a client is created from them.</returns>
    public static CairnClientOptions FromFile(string configFile, string entity) =>
        new() { Entity = entity, ConfigFile = configFile };

    /// <summary>
    /// Creates options for the cluster that <c>cairn</c> would use: the one in <c>$CAIRN_CONF</c>, otherwise the one
    /// created by <c>cairn dev up</c>, otherwise the one that this host belongs to (<c>/etc/cairn/cairn.conf</c>).
    /// </summary>
    /// <param name="entity">The client's entity name, such as <c>client.web</c>.</param>
    /// <returns>The options. The file is read when a client is created from them.</returns>
    public static CairnClientOptions Discover(string entity) => FromFile(ConfigFileLocator.Find(), entity);

    /// <summary>Creates options for a client that runs in a monitor.</summary>
    /// <param name="address">The monitor's own address. Its configuration need not have <c>mon_host</c>.</param>
    internal static CairnClientOptions ForMonitor(CairnConfig config, EntityIdentity identity, HostPort address)
    {
        CairnConfig withAddress = config.WithCentralOptions([new("mon_host", address.ToString())]);
        return new CairnClientOptions(withAddress) { SharedIdentity = identity };
    }

    /// <exception cref="CairnException">The file or a required option is missing.</exception>
    internal CairnConfig LoadConfig()
    {
        try
        {
            CairnConfig config = Config
                ?? CairnConfig.Load(ConfigFile, Entity, GetOverrides(), nameof(CairnClientOptions));

            // These getters throw if their option is missing. Both are required to connect, so the client fails early.
            _ = config.Fsid;
            _ = config.MonitorHosts;
            return config;
        }
        catch (ConfigException e)
        {
            throw new CairnException(CairnStatus.Misconfigured, e.Message, e);
        }
    }

    /// <summary>
    /// Returns the identity from the certificates in these options or, if there are none, from the TLS directory.
    /// </summary>
    /// <exception cref="CairnException">The certificate is missing or invalid.</exception>
    internal EntityIdentity LoadIdentity(CairnConfig config)
    {
        try
        {
            if (Certificate is null && Authority is null)
            {
                return EntityIdentity.Load(config.TlsDirectory, config.Entity, time: Time);
            }

            if (Certificate is null || Authority is null)
            {
                throw new IdentityException(
                    ErrorCode.CertificateInvalid,
                    $"{nameof(Certificate)} and {nameof(Authority)} must be set together"
                );
            }

            return EntityIdentity.Create(config.Entity, Certificate, Authority, Time);
        }
        catch (IdentityException e)
        {
            throw new CairnException(CairnStatus.Misconfigured, e.Message, e);
        }
    }

    /// <summary>Returns the options that override the configuration file, by their names in that file.</summary>
    internal IEnumerable<KeyValuePair<string, string>> GetOverrides()
    {
        Dictionary<string, string> overrides = new(Settings);
        Set("mon_host", Monitors is null ? null : string.Join(',', Monitors));
        Set("fsid", Fsid?.ToString());
        Set("tls_dir", TlsDirectory);
        Set("rados_osd_op_timeout", FormatSeconds(OperationTimeout));
        Set("client_mount_timeout", FormatSeconds(ConnectTimeout));
        return overrides;

        void Set(string name, string? value)
        {
            if (value is not null)
            {
                overrides[name] = value;
            }
        }
    }

    private static string? FormatSeconds(TimeSpan? time) =>
        time is null ? null : string.Create(CultureInfo.InvariantCulture, $"{time.Value.TotalSeconds:0.###}s");
}
