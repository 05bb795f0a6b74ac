using Cairn.Common;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>Log messages of the S3 gateway (event IDs 7000 to 7999).</summary>
internal static partial class S3Log
{
    [LoggerMessage(7001, LogLevel.Information, "serving S3 at {Url}")]
    public static partial void Listening(this ILogger logger, string url);

    [LoggerMessage(
        7002,
        LogLevel.Information,
        "{Client} {User} {Operation} {Path} {Status} {Error} in={Received} out={Sent} ms={ElapsedMs:0.0} id={Id}"
    )]
    public static partial void Access(
        this ILogger logger,
        string? client,
        string user,
        string operation,
        string path,
        int status,
        string error,
        long received,
        long sent,
        double elapsedMs,
        string id
    );

    [LoggerMessage(7003, LogLevel.Error, "request {Id} failed: {Reason}")]
    public static partial void RequestFailed(this ILogger logger, string id, string reason);

    [LoggerMessage(7004, LogLevel.Warning, "cannot {What}: {Reason}; it will be retried")]
    public static partial void Deferred(this ILogger logger, string what, string reason);

    [LoggerMessage(7008, LogLevel.Error, "cannot {What} because of a bug in Cairn")]
    public static partial void InvariantViolated(this ILogger logger, string what, InvariantException bug);

    [LoggerMessage(
        7006,
        LogLevel.Information,
        "the lifecycle rules of bucket {Bucket} removed {Count} versions and uploads"
    )]
    public static partial void Expired(this ILogger logger, string bucket, long count);
}
