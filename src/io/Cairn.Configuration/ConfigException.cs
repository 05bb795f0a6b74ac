namespace Cairn.Configuration;

/// <summary>
/// The configuration is invalid. The message is one user-facing sentence that gives the location (file and line), the
/// option, and the problem.
/// </summary>
public sealed class ConfigException(ErrorCode code, string message, Exception? inner = null)
    : Exception(message, inner),
        IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
