namespace Cairn.Web.Hosting;

/// <summary>Log messages of the web console (event IDs 9000 to 9999).</summary>
internal static partial class WebLog
{
    [LoggerMessage(9001, LogLevel.Information, "serving the console at {Url}")]
    public static partial void Listening(this ILogger logger, string url);

    [LoggerMessage(9002, LogLevel.Information, "{User} logged in from {Address} with {Method}")]
    public static partial void LoggedIn(this ILogger logger, string user, string? address, string method);

    [LoggerMessage(9003, LogLevel.Information, "{User} from {Address}: {Command}")]
    public static partial void ActionStarted(this ILogger logger, string user, string? address, string command);

    [LoggerMessage(9004, LogLevel.Warning, "cannot {What}: {Reason}")]
    public static partial void Failed(this ILogger logger, string what, string reason);

    [LoggerMessage(9005, LogLevel.Information, "the monitors are answering again")]
    public static partial void Reconnected(this ILogger logger);
}
