using Cairn.Configuration;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Log lines of the sessions with monitors: ids 2100 to 2199.</summary>
internal static partial class ControlPlaneLog
{
    [LoggerMessage(2101, LogLevel.Debug, "lost the map subscription: {Reason}")]
    public static partial void SubscriptionLost(ILogger logger, string reason);

    [LoggerMessage(2102, LogLevel.Error, "the monitors refuse the map subscription: {Reason}")]
    public static partial void SubscriptionRefused(ILogger logger, string reason);

    [LoggerMessage(2103, LogLevel.Warning, "the map from monitor {Address} does not fit ours, fetching it whole: {Reason}")]
    public static partial void MapDiverged(ILogger logger, HostPort address, string reason);

    [LoggerMessage(2105, LogLevel.Information, "has a renewed certificate, which holds until {End:yyyy-MM-dd}, from {Issuer}")]
    public static partial void CertificateRenewed(ILogger logger, DateTime end, string issuer);

    [LoggerMessage(2106, LogLevel.Warning, "the certificate is due to be renewed: {Reason}")]
    public static partial void CertificateNotRenewed(ILogger logger, string reason);

    [LoggerMessage(2107, LogLevel.Warning, "new certificates can't be written, and last only as long as this process: {Reason}")]
    public static partial void CertificateNotKept(ILogger logger, string reason);

    [LoggerMessage(2104, LogLevel.Error,
        "monitor {Address} has lost its past, or is of another cluster: {Reason}. Going on with our map until the right monitors are back")]
    public static partial void ForeignMonitors(ILogger logger, HostPort address, string reason);
}
