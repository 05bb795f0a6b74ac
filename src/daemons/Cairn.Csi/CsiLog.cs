using Grpc.Core;
using Microsoft.Extensions.Logging;

namespace Cairn.Csi;

/// <summary>Log messages of the CSI driver (event IDs 6000 to 6999).</summary>
internal static partial class CsiLog
{
    [LoggerMessage(6001, LogLevel.Information, "serving CSI at {Socket}")]
    public static partial void Listening(this ILogger logger, string socket);

    [LoggerMessage(6002, LogLevel.Warning, "{Method} failed with {Code}: {Reason}")]
    public static partial void CallFailed(this ILogger logger, string method, StatusCode code, string reason);

    [LoggerMessage(
        6003,
        LogLevel.Information,
        "creating an {FileSystem} file system on volume {Volume}, which holds no data"
    )]
    public static partial void Formatting(this ILogger logger, string fileSystem, string volume);

    [LoggerMessage(6004, LogLevel.Error, "the kubelet has rejected the driver: {Reason}")]
    public static partial void RegistrationFailed(this ILogger logger, string reason);

    [LoggerMessage(6005, LogLevel.Information, "issued a certificate for {Client}")]
    public static partial void NodeEnrolled(this ILogger logger, string client);

    [LoggerMessage(6006, LogLevel.Warning, "cannot enroll nodes: {Reason}")]
    public static partial void EnrollmentFailed(this ILogger logger, string reason);
}
