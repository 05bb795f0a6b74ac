using Cairn.Common;
using Cairn.Configuration;
using Microsoft.Extensions.Logging;

namespace Cairn.Hosting.Listening;

/// <summary>Log messages for the transport (event IDs 2000 to 2099).</summary>
internal static partial class MessagingLog
{
    [LoggerMessage(2001, LogLevel.Information, "rejected connection from {Remote}: {Reason}")]
    public static partial void HandshakeFailed(ILogger logger, HostPort remote, string reason);

    [LoggerMessage(
        2002,
        LogLevel.Warning,
        "rejected connection from {Remote}: the limit of {Max} connections has been reached (ms_max_connections)"
    )]
    public static partial void TooManyConnections(ILogger logger, HostPort remote, int max);

    [LoggerMessage(2003, LogLevel.Warning, "cannot accept a connection on {Address}")]
    public static partial void AcceptFailed(ILogger logger, HostPort address, Exception error);

    [LoggerMessage(2004, LogLevel.Information, "closed connection to {Peer} at {Remote}: {Reason}")]
    public static partial void ConnectionClosed(ILogger logger, EntityName peer, HostPort remote, string reason);
}
