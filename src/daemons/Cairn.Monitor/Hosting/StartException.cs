namespace Cairn.Monitor.Hosting;

/// <summary>The monitor can't start; the message is one sentence for the operator.</summary>
internal class StartException(ErrorCode code, string message) : Exception(message), IHasErrorCode
{
    public ErrorCode Code { get; } = code;
}

/// <summary>The monitor runs already.</summary>
internal sealed class FolderInUseException(string message) : StartException(ErrorCode.StoreInUse, message);
