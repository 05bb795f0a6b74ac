using Cairn.Common;
using Cairn.Configuration;
using Cairn.Linux;
using Cairn.Security;

namespace Cairn.Messaging.DataPlane;

/// <summary>What both ends of a data-plane connection need to know.</summary>
public sealed record DataPlaneOptions
{
    public required Guid Fsid { get; init; }

    public required EntityIdentity Identity { get; init; }

    public DataPlaneMode Mode { get; init; } = DataPlaneMode.Crc;

    /// <summary>Whether peers on the same machine are reached through Unix sockets. Mode secure has none.</summary>
    public bool LocalSockets { get; init; } = true;

    internal bool HasLocalSockets => LocalSockets && Mode == DataPlaneMode.Crc;

    public TimeSpan ConnectTimeout { get; init; } = TimeSpan.FromSeconds(5);

    public TimeSpan UserTimeout { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>
    /// How long a peer may accept nothing of what is sent. An OSD without room stops reading a client's requests, which the client can't
    /// tell from silence. So a client waits longer, and relies on the map to say which OSDs are gone.
    /// </summary>
    internal TimeSpan SendTimeout => Identity.Name.Type == EntityType.Client ? 6 * UserTimeout : UserTimeout;

    public TimeSpan KeepAliveIdle { get; init; } = TimeSpan.FromSeconds(15);

    public int ConnectionsMax { get; init; } = 16384;

    /// <summary>The clock by which both ends measure a connection's age.</summary>
    /// <remarks>It also drives the timeouts.</remarks>
    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>
    /// Returns why a peer with a valid certificate is refused, or null if it is not. Both ends call this at each handshake.
    /// </summary>
    public Func<Credential, string?> Objection { get; init; } = static _ => null;

    /// <summary>When more than this many bytes are queued for an accepted client, its requests are no longer read.</summary>
    public long SendQueueBytesMax { get; init; } = 64L << 20;

    /// <summary>When more than this many bytes are queued, a daemon closes the connection, because its peer is not reading.</summary>
    public long SendQueueBytesHardMax { get; init; } = 1L << 30;

    /// <summary>Whether there is anything that a client may ask for. Asked before room is taken for a large request.</summary>
    public Func<Credential, bool> MayAsk { get; init; } = static _ => true;

    /// <summary>Where a listener notes that it turns clients away.</summary>
    public KeptOut KeptOut { get; init; } = new(TimeProvider.System);

    public static DataPlaneOptions From(CairnConfig config, EntityIdentity identity) => new()
    {
        Fsid = config.Fsid,
        Identity = identity,
        Time = identity.Time,
        Mode = config.GetText("ms_mode") == "secure" ? DataPlaneMode.Secure : DataPlaneMode.Crc,
        LocalSockets = config.GetFlag("ms_local_sockets"),
        ConnectTimeout = config.GetDuration("ms_connect_timeout"),
        UserTimeout = config.GetDuration("ms_tcp_user_timeout"),
        KeepAliveIdle = config.GetDuration("ms_tcp_keepalive_idle"),
        ConnectionsMax = Math.Min(config.GetInt("ms_max_connections"), OpenFiles.Max / 2),
        SendQueueBytesMax = config.GetBytes("ms_send_queue_bytes"),
    };
}
