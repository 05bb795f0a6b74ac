using Cairn.Common;
using Cairn.Configuration;
using Microsoft.Extensions.Logging;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Log messages for monitor sessions (event IDs 2100 to 2199).</summary>
internal static partial class ControlPlaneLog
{
    [LoggerMessage(2101, LogLevel.Debug, "lost the map subscription: {Reason}")]
    public static partial void SubscriptionLost(ILogger logger, string reason);

    [LoggerMessage(2102, LogLevel.Error, "the monitors rejected the map subscription: {Reason}")]
    public static partial void SubscriptionRejected(ILogger logger, string reason);

    [LoggerMessage(2109, LogLevel.Error, "the map subscription failed with an internal error; subscribing again")]
    public static partial void SubscriptionFailed(ILogger logger, Exception error);

    [LoggerMessage(
        2103,
        LogLevel.Warning,
        "cannot apply the map update from monitor {Address}: {Reason}; fetching a full map"
    )]
    public static partial void MapUpdateFailed(ILogger logger, HostPort address, string reason);

    [LoggerMessage(2105, LogLevel.Information, "certificate renewed: valid until {End:yyyy-MM-dd}, issued by {Issuer}")]
    public static partial void CertificateRenewed(ILogger logger, DateTime end, string issuer);

    [LoggerMessage(2106, LogLevel.Warning, "cannot renew the certificate: {Reason}")]
    public static partial void CertificateRenewalFailed(ILogger logger, string reason);

    [LoggerMessage(
        2107,
        LogLevel.Warning,
        "cannot save the new certificates; they will be lost when this process exits: {Reason}"
    )]
    public static partial void CertificateNotSaved(ILogger logger, string reason);

    [LoggerMessage(2108, LogLevel.Information, "found a new key and certificate for {Entity}; reconnecting with them")]
    public static partial void KeyReloaded(ILogger logger, EntityName entity);

    [LoggerMessage(
        2104,
        LogLevel.Error,
        "monitor {Address} has lost map history or belongs to another cluster: {Reason}. "
            + "Keeping the current map until a monitor with the correct history is available"
    )]
    public static partial void MapHistoryDiverged(ILogger logger, HostPort address, string reason);
}
