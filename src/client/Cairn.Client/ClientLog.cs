using Cairn.Configuration;
using Cairn.Maps;
using Microsoft.Extensions.Logging;

namespace Cairn.Client;

/// <summary>The client's log messages, with event IDs 7000 to 7099.</summary>
internal static partial class ClientLog
{
    [LoggerMessage(7001, LogLevel.Debug, "lost the connection to {Osd} at {Address}: {Reason}")]
    public static partial void ConnectionLost(ILogger logger, OsdId osd, HostPort address, string reason);

    [LoggerMessage(7002, LogLevel.Debug, "cannot connect to {Osd} at {Address}: {Reason}")]
    public static partial void ConnectFailed(ILogger logger, OsdId osd, HostPort address, string reason);

    [LoggerMessage(
        7003,
        LogLevel.Warning,
        "pg {Pg}: {Count} operation(s) waiting for {Target}, the oldest for {Seconds} s; see 'cairn health detail'"
    )]
    public static partial void OperationsStalled(ILogger logger, PgId pg, int count, string target, long seconds);
}
