using Microsoft.Extensions.Logging;

namespace Cairn.Daemons.Metrics;

/// <summary>Log messages for the metrics endpoint (event IDs 1900 to 1909).</summary>
internal static partial class MetricsLog
{
    [LoggerMessage(1900, LogLevel.Information, "serving metrics at http://{Address}/metrics")]
    public static partial void Listening(this ILogger logger, string address);

    [LoggerMessage(1901, LogLevel.Warning, "Prometheus metrics are unavailable: {Problem}; retrying")]
    public static partial void ListenFailed(this ILogger logger, string problem);
}
