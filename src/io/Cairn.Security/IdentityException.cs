namespace Cairn.Security;

/// <summary>An entity's certificate or key is missing or invalid. The message names the file.</summary>
public sealed class IdentityException(ErrorCode code, string message, Exception? inner = null)
    : Exception(message, inner),
        IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
