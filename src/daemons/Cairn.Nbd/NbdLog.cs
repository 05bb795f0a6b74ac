using Microsoft.Extensions.Logging;

namespace Cairn.Nbd;

/// <summary>What the server logs. Ids 5000 to 5999.</summary>
internal static partial class NbdLog
{
    [LoggerMessage(5001, LogLevel.Information, "serving volumes at {Address}")]
    public static partial void Listening(this ILogger logger, string address);

    [LoggerMessage(5002, LogLevel.Information, "{Client} uses volume {Volume}")]
    public static partial void ClientCame(this ILogger logger, string client, string volume);

    [LoggerMessage(5003, LogLevel.Information, "{Client} has left volume {Volume}")]
    public static partial void ClientLeft(this ILogger logger, string client, string volume);

    [LoggerMessage(5004, LogLevel.Warning, "{Client} was refused: {Reason}")]
    public static partial void ClientRefused(this ILogger logger, string client, string reason);

    [LoggerMessage(5005, LogLevel.Warning, "volume {Volume} waits, and its users with it: {Reason}")]
    public static partial void VolumeWaits(this ILogger logger, string volume, string reason);

    [LoggerMessage(5006, LogLevel.Information, "volume {Volume} goes on")]
    public static partial void VolumeGoesOn(this ILogger logger, string volume);

    [LoggerMessage(5007, LogLevel.Error, "nothing more is written to volume {Volume} for a client that wants to: {Reason}")]
    public static partial void VolumeLost(this ILogger logger, string volume, string reason);

    [LoggerMessage(5008, LogLevel.Information, "stopping")]
    public static partial void Stopping(this ILogger logger);

    [LoggerMessage(5009, LogLevel.Debug, "{Client} is gone: {Reason}")]
    public static partial void ClientBroke(this ILogger logger, string client, string reason);

    [LoggerMessage(5010, LogLevel.Information, "{Volume} is /dev/nbd{Device}")]
    public static partial void DeviceMade(this ILogger logger, int device, string volume);

    [LoggerMessage(5011, LogLevel.Information, "going on with /dev/nbd{Device}, which is {Volume}")]
    public static partial void DeviceResumed(this ILogger logger, int device, string volume);

    [LoggerMessage(5012, LogLevel.Information, "{Volume} is /dev/nbd{Device} no more")]
    public static partial void DeviceEnded(this ILogger logger, int device, string volume);

    [LoggerMessage(5013, LogLevel.Information, "/dev/nbd{Device}, which is {Volume}, has {Size} bytes now")]
    public static partial void DeviceSized(this ILogger logger, int device, string volume, long size);

    [LoggerMessage(5014, LogLevel.Warning, "/dev/nbd{Device}, which is {Volume}: {Reason}")]
    public static partial void DeviceTrouble(this ILogger logger, int device, string volume, string reason);

    [LoggerMessage(5015, LogLevel.Warning, "{Danger}")]
    public static partial void MayWaitForItself(this ILogger logger, string danger);

    [LoggerMessage(5016, LogLevel.Warning, "waiting for the cluster: {Reason}")]
    public static partial void WaitsForCluster(this ILogger logger, string reason);
}
