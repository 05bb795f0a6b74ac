namespace Cairn;

/// <summary>An exception that carries a stable error code.</summary>
public interface IHasErrorCode
{
    ErrorCode Code { get; }
}
