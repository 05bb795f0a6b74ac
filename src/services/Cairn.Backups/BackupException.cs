namespace Cairn.Backups;

/// <summary>A request was refused, or a target is unreachable or damaged.</summary>
/// <remarks>
/// It is not a <see cref="CairnException"/>, so an import treats a damaged backup as bad input, and undoes itself.
/// </remarks>
public sealed class BackupException(ErrorCode code, string message, Exception? inner = null)
    : IOException(message, inner),
        IHasErrorCode
{
    public ErrorCode Code => code;
}
