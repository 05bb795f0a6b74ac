namespace Cairn.Client.Namespaces;

/// <summary>
/// Somebody else has changed a namespace's writers since the caller looked. Nothing was changed: check again, and decide again.
/// </summary>
internal sealed class NamespaceChangedException(string message) : IOException(message), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.ConcurrentChange;
}
