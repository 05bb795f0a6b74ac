using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Converts a status into an exception whose message names the object, the pool and the reason.</summary>
internal static class StatusExceptionFactory
{
    /// <param name="subject">What the operation was applied to, such as "object 'a' in pool 'data'".</param>
    /// <param name="message">Details about the failure, or an empty string.</param>
    public static CairnException Create(OpStatus status, string subject, string message)
    {
        string detail = message.Length > 0 ? $": {message}" : "";
        CairnStatus code = (CairnStatus)status;
        return status switch
        {
            OpStatus.NotFound => new ObjectNotFoundException($"{subject} does not exist"),
            OpStatus.Exists => new ObjectExistsException($"{subject} already exists"),
            OpStatus.NoSuchPool => new PoolNotFoundException($"cannot access {subject}: the pool does not exist"),
            OpStatus.NoData => new CairnException(status, $"{subject} has no such attribute or key{detail}"),
            OpStatus.CompareFailed => new ConditionFailedException($"comparison failed on {subject}{detail}", code),
            OpStatus.VersionMismatch => new ConditionFailedException(
                $"version assertion failed on {subject}{detail}",
                code
            ),
            OpStatus.TooLarge => new CairnException(status, $"size limit exceeded for {subject}{detail}"),
            OpStatus.NameTooLong => new CairnException(status, $"the name of {subject} is too long{detail}"),
            OpStatus.NoSpace => new NoSpaceException($"no space for {subject}{detail}", code),
            OpStatus.QuotaExceeded => new NoSpaceException($"pool quota exceeded for {subject}{detail}", code),
            OpStatus.IoError => new CairnException(status, $"no readable replica of {subject}{detail}"),
            OpStatus.Blocklisted => new CairnException(
                status,
                "this client is blocklisted; see 'cairn osd blocklist ls'"
            ),
            OpStatus.PermissionDenied => new CairnException(status, $"permission denied for {subject}{detail}"),
            OpStatus.TimedOut => new OperationTimeoutException($"operation on {subject} timed out{detail}"),
            OpStatus.ResultsLost => new CairnException(
                status,
                $"the operation on {subject} was applied, but the results of its reads were lost; retry only the reads"
            ),
            OpStatus.OutcomeUnknown => new CairnException(
                status,
                $"the operation on {subject} may or may not have been applied{detail}"
            ),
            OpStatus.InvalidArgument => new CairnException(status, $"invalid request for {subject}{detail}"),
            OpStatus.Striped => new StripedFileException(
                $"{subject} is a striped object, and this operation would affect only its first underlying object; "
                    + "use StripedObject, or 'cairn get', 'cairn put' or 'cairn rm'"
            ),
            OpStatus.NoSuchSnapshot => new SnapshotNotFoundException($"snapshot not found: {subject}{detail}"),
            OpStatus.Fenced => new FencedException($"cannot write {subject}{detail}"),
            OpStatus.Locked => new CairnException(status, $"cannot lock {subject}{detail}"),
            OpStatus.LeaseLost => new LockLostException($"the lock on {subject} is not held{detail}"),
            _ => new CairnException(status, $"{subject}: {status}{detail}"),
        };
    }

    public static ErrorCode ToErrorCode(CairnStatus status) =>
        status switch
        {
            CairnStatus.NotFound => ErrorCode.ObjectNotFound,
            CairnStatus.Exists => ErrorCode.ObjectExists,
            CairnStatus.InvalidArgument => ErrorCode.InvalidArgument,
            CairnStatus.NoData => ErrorCode.AttributeNotFound,
            CairnStatus.CompareFailed => ErrorCode.CompareFailed,
            CairnStatus.VersionMismatch => ErrorCode.VersionMismatch,
            CairnStatus.TooLarge => ErrorCode.TooLarge,
            CairnStatus.NameTooLong => ErrorCode.NameTooLong,
            CairnStatus.NoSpace => ErrorCode.NoSpace,
            CairnStatus.QuotaExceeded => ErrorCode.QuotaExceeded,
            CairnStatus.NoSuchPool => ErrorCode.PoolNotFound,
            CairnStatus.IoError => ErrorCode.DataCorrupt,
            CairnStatus.Blocklisted => ErrorCode.Blocklisted,
            CairnStatus.PermissionDenied => ErrorCode.PermissionDenied,
            CairnStatus.NotSupported => ErrorCode.NotSupported,
            CairnStatus.TimedOut => ErrorCode.TimedOut,
            CairnStatus.ResultsLost => ErrorCode.ResultsLost,
            CairnStatus.OutcomeUnknown => ErrorCode.OutcomeUnknown,
            CairnStatus.Striped => ErrorCode.StripedObject,
            CairnStatus.Fenced => ErrorCode.VolumeFenced,
            CairnStatus.NoSuchSnapshot => ErrorCode.SnapshotNotFound,
            CairnStatus.Locked => ErrorCode.ObjectLocked,
            CairnStatus.LeaseLost => ErrorCode.LeaseLost,
            CairnStatus.Unreachable => ErrorCode.MonitorUnreachable,
            CairnStatus.Misconfigured => ErrorCode.OptionInvalid,
            CairnStatus.Refused => ErrorCode.Refused,
            _ => ErrorCode.Failed,
        };
}
