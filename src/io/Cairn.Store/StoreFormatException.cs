namespace Cairn.Store;

/// <summary>
/// The directory is not a store, has an unsupported format version, or already contains a store when a new one is being
/// created.
/// </summary>
public sealed class StoreFormatException(ErrorCode code, string message, Exception? inner = null)
    : IOException(message, inner),
        IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}
