using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Maps.Wire;
using Cairn.Security;

namespace Cairn.Messaging.DataPlane;

/// <summary>The settings used by both ends of a data-plane connection.</summary>
public sealed record DataPlaneOptions
{
    /// <summary>A client's <see cref="SendTimeout"/> as a multiple of <see cref="UserTimeout"/>.</summary>
    private const int ClientSendTimeoutFactor = 6;

    public required Guid Fsid { get; init; }

    public required EntityIdentity Identity { get; init; }

    /// <summary>The client that an initiator acts for, as a gateway, or null.</summary>
    public string? User { get; init; }

    /// <summary><c>ms_mode</c>, which applies until the cluster has a mode of its own.</summary>
    public DataPlaneMode Mode { get; init; } = DataPlaneMode.Crc;

    /// <summary>Returns the newest map, or null if there is none yet.</summary>
    public Func<OsdMap?> GetMap { get; init; } = static () => null;

    /// <summary>The mode that the map sets, if any.</summary>
    internal DataPlaneMode? ClusterMode =>
        GetMap()?.Encryption.Mode switch
        {
            null or ConnectionMode.Unspecified => null,
            ConnectionMode.Crc => DataPlaneMode.Crc,
            _ => DataPlaneMode.Secure,
        };

    /// <summary>The weakest mode that a new connection may have.</summary>
    internal DataPlaneMode RequiredMode => ClusterMode ?? Mode;

    /// <summary>Whether peers on the same host are reached over Unix sockets.</summary>
    public bool LocalSockets { get; init; } = true;

    public TimeSpan ConnectTimeout { get; init; } = TimeSpan.FromSeconds(5);

    public TimeSpan UserTimeout { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>
    /// How long a peer may go without accepting any data. An OSD whose budget is exhausted stops reading a client's
    /// requests, which the client cannot distinguish from a dead peer. A client therefore waits longer and relies on
    /// the map to learn which OSDs are down.
    /// </summary>
    internal TimeSpan SendTimeout => Identity.Name.IsOsd ? UserTimeout : ClientSendTimeoutFactor * UserTimeout;

    public TimeSpan KeepAliveIdle { get; init; } = TimeSpan.FromSeconds(15);

    public int MaxConnections { get; init; } = 16384;

    /// <summary>Whether a listener slows down a key that opens many connections from one host.</summary>
    public bool PacesConnections { get; init; } = true;

    /// <summary>The clock used to measure a connection's age.</summary>
    /// <remarks>It also drives the timeouts.</remarks>
    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>
    /// Returns the reason for rejecting a peer that has a valid certificate, or null to accept it. Both ends call this
    /// during each handshake.
    /// </summary>
    public Func<Credential, string?> RefusalReason { get; init; } = static _ => null;

    /// <summary>
    /// When more than this many bytes are queued for an accepted client, its requests are no longer read.
    /// </summary>
    public long MaxSendQueueBytes { get; init; } = 64L << 20;

    /// <summary>
    /// When more than this many bytes are queued, a daemon closes the connection, because its peer is not reading.
    /// </summary>
    public long HardMaxSendQueueBytes { get; init; } = 1L << 30;

    /// <summary>Whether a client has any capabilities. Checked before budget is reserved for a large request.</summary>
    public Func<Credential, bool> HasCapabilities { get; init; } = static _ => true;

    /// <summary>The log in which a listener records rejected clients.</summary>
    public RejectionLog RejectionLog { get; init; } = new(TimeProvider.System);

    public static DataPlaneOptions From(CairnConfig config, EntityIdentity identity) =>
        new()
        {
            Fsid = config.Fsid,
            Identity = identity,
            Time = identity.Time,
            Mode = config.GetText("ms_mode") == "secure" ? DataPlaneMode.Secure : DataPlaneMode.Crc,
            LocalSockets = config.GetBool("ms_local_sockets"),
            ConnectTimeout = config.GetDuration("ms_connect_timeout"),
            UserTimeout = config.GetDuration("ms_tcp_user_timeout"),
            KeepAliveIdle = config.GetDuration("ms_tcp_keepalive_idle"),
            MaxConnections = Math.Min(config.GetInt("ms_max_connections"), OpenFileLimit.Max / 2),
            MaxSendQueueBytes = config.GetBytes("ms_send_queue_bytes"),
        };
}
