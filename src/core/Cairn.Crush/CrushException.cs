namespace Cairn.Crush;

/// <summary>A CRUSH map is inconsistent, or a change to it is impossible. The message names the cause.</summary>
public sealed class CrushException(ErrorCode code, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
