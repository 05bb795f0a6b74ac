using System.Diagnostics.CodeAnalysis;
using System.Security.Cryptography.X509Certificates;
using Cairn.Configuration;
using Cairn.Security;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Client;

/// <summary>
/// How to reach a cluster, and as whom. These options override the configuration file. If all are set, no file is needed.
/// </summary>
public sealed record CairnClientOptions
{
    /// <summary>Creates empty options.</summary>
    public CairnClientOptions()
    {
    }

    [SetsRequiredMembers]
    internal CairnClientOptions(CairnConfig config)
    {
        Config = config;
        Entity = config.Entity.ToString();
    }

    /// <summary>Who the program is, such as <c>client.web</c>. <c>cairn auth issue client.web</c> makes its certificate.</summary>
    public required string Entity { get; init; }

    /// <summary>The cluster's configuration file, such as <c>/etc/cairn/cairn.conf</c>; null: there is none.</summary>
    public string? ConfigFile { get; init; }

    /// <summary>
    /// Addresses of monitors, as <c>10.0.0.1:3300</c> (<c>mon_host</c>). One that answers is enough: it names the others.
    /// </summary>
    public IReadOnlyList<string>? Monitors { get; init; }

    /// <summary>The cluster's id (<c>fsid</c>). Monitors of another cluster are rejected.</summary>
    public Guid? Fsid { get; init; }

    /// <summary>The folder of <c>ca.crt</c>, <c>ENTITY.crt</c> and <c>ENTITY.key</c> (<c>tls_dir</c>).</summary>
    public string? TlsDirectory { get; init; }

    /// <summary>
    /// The entity's certificate with its private key, for programs that don't keep them in files. <see cref="Authority"/> must be set with
    /// it.
    /// </summary>
    public X509Certificate2? Certificate { get; init; }

    /// <summary>The certificate of the cluster's CA (<c>ca.crt</c>).</summary>
    public X509Certificate2? Authority { get; init; }

    /// <summary>
    /// An operation fails if it gets no answer for this long, but may still be applied (<c>rados_osd_op_timeout</c>). With zero, the
    /// default, it waits until an OSD can serve it.
    /// </summary>
    public TimeSpan? OperationTimeout { get; init; }

    /// <summary>Longest wait for a monitor when connecting (<c>client_mount_timeout</c>).</summary>
    public TimeSpan? ConnectTimeout { get; init; }

    /// <summary>Any other option by its name in the file; <c>cairn config help</c> lists them.</summary>
    public IReadOnlyDictionary<string, string> Settings { get; init; } = new Dictionary<string, string>();

    /// <summary>Where log lines go. When operations have waited for half a minute, a warning says what they are waiting for.</summary>
    public ILoggerFactory LoggerFactory { get; init; } = NullLoggerFactory.Instance;

    /// <summary>A configuration that is already loaded. Cairn's own programs use this.</summary>
    internal CairnConfig? Config { get; init; }

    internal TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>Options from a configuration file.</summary>
    /// <param name="configFile">Such as <c>/etc/cairn/cairn.conf</c>.</param>
    /// <param name="entity">Who the program is, such as <c>client.web</c>.</param>
    /// <returns>The options; the file is read when a client is made of them.</returns>
    public static CairnClientOptions FromFile(string configFile, string entity) => new() { Entity = entity, ConfigFile = configFile };

    /// <summary>
    /// Options for the cluster that <c>cairn</c> would use: the one in <c>$CAIRN_CONF</c>, else the one that <c>cairn dev up</c> created
    /// here, else the one that this host belongs to (<c>/etc/cairn/cairn.conf</c>).
    /// </summary>
    /// <param name="entity">Who the program is, such as <c>client.web</c>.</param>
    /// <returns>The options; the file is read when a client is made of them.</returns>
    public static CairnClientOptions Discover(string entity) => FromFile(ConfigFiles.Find(), entity);

    /// <exception cref="CairnException">The file or a required option is missing.</exception>
    internal CairnConfig LoadConfig()
    {
        try
        {
            CairnConfig config = Config ?? CairnConfig.Load(ConfigFile, Entity, Overrides(), nameof(CairnClientOptions));
            _ = (config.Fsid, config.MonitorHosts); // Without them there is nobody to connect to.
            return config;
        }
        catch (ConfigException e)
        {
            throw new CairnException(CairnStatus.Misconfigured, e.Message, e);
        }
    }

    /// <exception cref="CairnException">The certificate is missing or wrong.</exception>
    internal EntityIdentity LoadIdentity(CairnConfig config)
    {
        try
        {
            return (Certificate, Authority) switch
            {
                ({ } certificate, { } authority) => EntityIdentity.Of(config.Entity, certificate, authority, Time),
                (null, null) => EntityIdentity.Load(config.TlsDirectory, config.Entity, time: Time),
                _ => throw new IdentityException(
                    ErrorCode.CertificateInvalid, $"{nameof(Certificate)} and {nameof(Authority)} belong together: one of them is not set"),
            };
        }
        catch (IdentityException e)
        {
            throw new CairnException(CairnStatus.Misconfigured, e.Message, e);
        }
    }

    private IEnumerable<KeyValuePair<string, string>> Overrides()
    {
        Dictionary<string, string> set = new(Settings);
        Set("mon_host", Monitors is null ? null : string.Join(',', Monitors));
        Set("fsid", Fsid?.ToString());
        Set("tls_dir", TlsDirectory);
        Set("rados_osd_op_timeout", Seconds(OperationTimeout));
        Set("client_mount_timeout", Seconds(ConnectTimeout));
        return set;

        void Set(string name, string? value)
        {
            if (value is not null)
            {
                set[name] = value;
            }
        }
    }

    private static string? Seconds(TimeSpan? time) =>
        time is { } set ? string.Create(System.Globalization.CultureInfo.InvariantCulture, $"{set.TotalSeconds:0.###}s") : null;
}
