using Cairn.Common;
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

    [LoggerMessage(8004, LogLevel.Error, "cannot {What} because of a bug in Cairn")]
    public static partial void InvariantViolated(this ILogger logger, string what, InvariantException bug);

    [LoggerMessage(8005, LogLevel.Warning, "cannot complete operation {Id}: {Reason}")]
    public static partial void NotCompleted(this ILogger logger, ulong id, string reason);

    /// <summary>Logs a failed manual operation, which the service does not retry.</summary>
    public static void OperationFailed(this ILogger logger, ulong id, Exception failure)
    {
        if (failure is InvariantException bug)
        {
            logger.InvariantViolated($"complete operation {id}", bug);
            return;
        }

        logger.NotCompleted(id, failure.Message);
    }

    /// <summary>Logs a failed job. A bug is logged as an error, with its stack trace.</summary>
    public static void JobFailed(this ILogger logger, string what, Exception failure)
    {
        if (failure is InvariantException bug)
        {
            logger.InvariantViolated(what, bug);
            return;
        }

        logger.Deferred(what, failure.Message);
    }
}
