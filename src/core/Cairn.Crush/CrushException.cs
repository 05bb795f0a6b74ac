namespace Cairn.Crush;

/// <summary>The exception that is thrown when a CRUSH map is inconsistent or a change to it is invalid.</summary>
public sealed class CrushException(ErrorCode code, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
