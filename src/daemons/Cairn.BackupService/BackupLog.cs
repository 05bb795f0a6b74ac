using Microsoft.Extensions.Logging;

namespace Cairn.BackupService;

/// <summary>Log messages of the backup service (event IDs 8000 to 8999).</summary>
internal static partial class BackupLog
{
    [LoggerMessage(8001, LogLevel.Information, "carrying out the backup policies")]
    public static partial void Started(this ILogger logger);

    [LoggerMessage(
        8002,
        LogLevel.Information,
        "backed up {Volume} as {Id}: read={Read} stored={Stored} full={IsFull} resumed={IsResumed}"
    )]
    public static partial void Completed(
        this ILogger logger,
        string volume,
        string id,
        long read,
        long stored,
        bool isFull,
        bool isResumed
    );

    [LoggerMessage(8003, LogLevel.Warning, "cannot {What}: {Reason}; it will be retried")]
    public static partial void Deferred(this ILogger logger, string what, string reason);
}
