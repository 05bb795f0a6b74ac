using Cairn.Configuration;
using Cairn.Hosting.Listening;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Console;

namespace Cairn.Daemons;

/// <summary>The logging of all daemons, which goes to stderr for the journal.</summary>
public static class DaemonLogging
{
    /// <summary>The minimum log level of this process. It may change at any time.</summary>
    public static LogLevel MinimumLevel { get; private set; } = LogLevel.Information;

    /// <summary>Applies the <c>log_level</c> option.</summary>
    public static void SetMinimumLevel(CairnConfig config) =>
        MinimumLevel = config.GetText("log_level") switch
        {
            "trace" => LogLevel.Trace,
            "debug" => LogLevel.Debug,
            "warning" => LogLevel.Warning,
            "error" => LogLevel.Error,
            _ => LogLevel.Information,
        };

    /// <summary>Sets up logging to stderr, in the journal's format.</summary>
    internal static void AddLogging(ILoggingBuilder logging, TimeProvider time)
    {
        logging.SetMinimumLevel(LogLevel.Trace);
        logging.AddFilter(static level => level >= MinimumLevel);
        logging.AddFilter("Microsoft", LogLevel.Warning);

        // Kestrel warns about each connection that exceeds its limit, which anyone can cause.
        LogRateLimiter limiter = new();
        logging.AddFilter("Microsoft.AspNetCore.Server.Kestrel", level =>
            level >= LogLevel.Warning && limiter.TryAcquire(time)
        );

        logging.AddFilter("Grpc", LogLevel.Warning);
        logging.AddFilter("System", LogLevel.Warning);

        logging.AddProvider(new RecentLogBuffer(time));
        logging.AddSystemdConsole(static options => options.TimestampFormat = "yyyy-MM-ddTHH:mm:ss.fff ");

        // stdout is reserved for output that the user requested.
        logging.Services.Configure<ConsoleLoggerOptions>(static options =>
            options.LogToStandardErrorThreshold = LogLevel.Trace
        );
    }
}
