namespace Cairn.Monitor.Hosting;

/// <summary>The monitor cannot start. The message is one sentence for the administrator.</summary>
internal class MonitorStartupException(ErrorCode code, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}

/// <summary>The data directory is locked because the monitor is already running.</summary>
internal sealed class DataDirectoryInUseException(string message)
    : MonitorStartupException(ErrorCode.StoreInUse, message);
