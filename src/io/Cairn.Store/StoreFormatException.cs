namespace Cairn.Store;

/// <summary>The directory is not a store, has another format version, or already holds a store where a new one should be created.</summary>
public sealed class StoreFormatException(ErrorCode code, string message, Exception? inner = null)
    : IOException(message, inner), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
