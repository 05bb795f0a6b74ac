using Cairn.Common;
using Microsoft.Extensions.Logging;

namespace Cairn.Nbd;

/// <summary>Log messages of the NBD server (event IDs 5000 to 5999).</summary>
internal static partial class NbdLog
{
    [LoggerMessage(5001, LogLevel.Information, "serving volumes at {Address}")]
    public static partial void Listening(this ILogger logger, string address);

    [LoggerMessage(5002, LogLevel.Information, "{Client} opened volume {Volume}")]
    public static partial void ClientConnected(this ILogger logger, string client, string volume);

    [LoggerMessage(5003, LogLevel.Information, "{Client} closed volume {Volume}")]
    public static partial void ClientDisconnected(this ILogger logger, string client, string volume);

    [LoggerMessage(5004, LogLevel.Warning, "rejected {Client}: {Reason}")]
    public static partial void ClientRejected(this ILogger logger, string client, string reason);

    [LoggerMessage(5005, LogLevel.Warning, "I/O on volume {Volume} is blocked: {Reason}")]
    public static partial void VolumeBlocked(this ILogger logger, string volume, string reason);

    [LoggerMessage(5006, LogLevel.Information, "I/O on volume {Volume} has resumed")]
    public static partial void VolumeResumed(this ILogger logger, string volume);

    [LoggerMessage(5008, LogLevel.Information, "shutting down")]
    public static partial void Stopping(this ILogger logger);

    [LoggerMessage(5009, LogLevel.Debug, "lost the connection to {Client}: {Reason}")]
    public static partial void ConnectionLost(this ILogger logger, string client, string reason);

    [LoggerMessage(5010, LogLevel.Information, "attached {Volume} as /dev/nbd{Device}")]
    public static partial void DeviceAttached(this ILogger logger, int device, string volume);

    [LoggerMessage(5011, LogLevel.Information, "resumed serving /dev/nbd{Device} ({Volume})")]
    public static partial void DeviceResumed(this ILogger logger, int device, string volume);

    [LoggerMessage(5012, LogLevel.Information, "detached {Volume} from /dev/nbd{Device}")]
    public static partial void DeviceDetached(this ILogger logger, int device, string volume);

    [LoggerMessage(5013, LogLevel.Information, "resized /dev/nbd{Device} ({Volume}) to {Size} bytes")]
    public static partial void DeviceResized(this ILogger logger, int device, string volume, long size);

    [LoggerMessage(5014, LogLevel.Warning, "error on /dev/nbd{Device} ({Volume}): {Reason}")]
    public static partial void DeviceError(this ILogger logger, int device, string volume, string reason);

    [LoggerMessage(
        5015,
        LogLevel.Warning,
        "cannot enable protection against memory reclaim deadlocks: {Reason}; "
            + "attached devices may hang if this host runs low on memory"
    )]
    public static partial void ReclaimProtectionUnavailable(this ILogger logger, string reason);

    [LoggerMessage(5016, LogLevel.Warning, "waiting for the cluster: {Reason}")]
    public static partial void WaitingForCluster(this ILogger logger, string reason);

    [LoggerMessage(
        5017,
        LogLevel.Warning,
        "{Client} has reached its connection limit; new connections wait until one closes"
    )]
    public static partial void ConnectionDelayed(this ILogger logger, string client);

    [LoggerMessage(5019, LogLevel.Warning, "cannot reopen the volumes of the previous server's clients yet: {Reason}")]
    public static partial void CannotInheritGuests(this ILogger logger, string reason);

    [LoggerMessage(
        5020,
        LogLevel.Warning,
        "clients that connect to {Address} will reject the certificate of {Entity}, "
            + "which does not contain that address; issue one with "
            + "'cairn auth issue {Client} --host ADDRESS --keep-old'"
    )]
    public static partial void CertificateLacksAddress(
        this ILogger logger,
        string address,
        string entity,
        string client
    );

    [LoggerMessage(
        5021,
        LogLevel.Error,
        "I/O error on volume {Volume}: {Reason}; further errors on this connection are not logged"
    )]
    public static partial void RequestFailed(this ILogger logger, string volume, string reason);

    [LoggerMessage(5022, LogLevel.Error, "a connection has failed because of a bug in Cairn")]
    public static partial void InvariantViolated(this ILogger logger, InvariantException bug);

    [LoggerMessage(5023, LogLevel.Warning, "serving clients as root; select an unprivileged user with --user")]
    public static partial void RunningAsRoot(this ILogger logger);

    [LoggerMessage(5024, LogLevel.Warning, "{Problem}")]
    public static partial void WaitingForHelper(this ILogger logger, string problem);

    [LoggerMessage(5025, LogLevel.Warning, "a request to the device helper has failed: {Reason}")]
    public static partial void HelperRequestFailed(this ILogger logger, string reason);

    [LoggerMessage(5026, LogLevel.Warning, "cannot keep the key of {Client} up to date: {Reason}")]
    public static partial void CannotUpdateKey(this ILogger logger, string client, string reason);

    [LoggerMessage(
        5027,
        LogLevel.Warning,
        "cannot distinguish local clients, because /proc hides their processes; "
            + "add user {User} to the group in the 'gid' mount option of /proc"
    )]
    public static partial void ProcessesHidden(this ILogger logger, string user);
}
