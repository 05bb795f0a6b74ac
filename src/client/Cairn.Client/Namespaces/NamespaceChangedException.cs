namespace Cairn.Client.Namespaces;

/// <summary>
/// Another client changed a namespace's writers after the caller read them. Nothing was changed; reread the state and decide again.
/// </summary>
internal sealed class NamespaceChangedException(string message) : IOException(message), IHasErrorCode
{
    public ErrorCode Code => ErrorCode.ConcurrentChange;
}
