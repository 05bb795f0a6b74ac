namespace Cairn.Backups;

/// <summary>A request was refused, or a target is unreachable or damaged.</summary>
/// <remarks>It is not a <see cref="CairnException"/>, because that type is for the errors of a cluster.</remarks>
public sealed class BackupException(ErrorCode code, string message, Exception? inner = null)
    : IOException(message, inner),
        IHasErrorCode
{
    public ErrorCode Code => code;
}
