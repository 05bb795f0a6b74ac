using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Turns a status into the exception that names object, pool and reason.</summary>
internal static class StatusErrors
{
    public static CairnException Create(OpStatus status, string what, string message)
    {
        string detail = message.Length > 0 ? $": {message}" : "";
        return status switch
        {
            OpStatus.NotFound => new ObjectNotFoundException($"{what} does not exist"),
            OpStatus.Exists => new ObjectExistsException($"{what} exists already"),
            OpStatus.NoSuchPool => new PoolNotFoundException($"the pool of {what} does not exist"),
            OpStatus.NoData => new CairnException(status, $"{what} has no such attribute or key{detail}"),
            OpStatus.CompareFailed => new ConditionFailedException($"a comparison on {what} did not hold{detail}", (CairnStatus)status),
            OpStatus.VersionMismatch => new ConditionFailedException($"{what} is not of the asserted version{detail}", (CairnStatus)status),
            OpStatus.TooLarge => new CairnException(status, $"too large for {what}{detail}"),
            OpStatus.NameTooLong => new CairnException(status, $"the name of {what} is too long{detail}"),
            OpStatus.NoSpace => new NoSpaceException($"no space for {what}: the cluster or an OSD is full{detail}", (CairnStatus)status),
            OpStatus.QuotaExceeded => new NoSpaceException(
                $"no space for {what}: the pool's quota is used up{detail}", (CairnStatus)status),
            OpStatus.IoError => new CairnException(status, $"no readable copy of {what}{detail}"),
            OpStatus.Blocklisted => new CairnException(status, "this client is on the blocklist"),
            OpStatus.PermissionDenied => new CairnException(status, $"no permission for {what}{detail}"),
            OpStatus.TimedOut => new OperationTimeoutException($"no answer in time for {what}{detail}"),
            OpStatus.ResultsLost => new CairnException(
                status, $"{what} was changed as asked, but what the operation read of it was lost: read again"),
            OpStatus.OutcomeUnknown => new CairnException(status, $"{what} may have been changed or not{detail}"),
            OpStatus.InvalidArgument => new CairnException(status, $"invalid request for {what}{detail}"),
            OpStatus.Striped => new StripedFileException(
                $"{what} is a striped file, and this takes a part of it for the whole: use StripedObject, or 'cairn get', 'put' and 'rm'"),
            OpStatus.NoSuchSnapshot => new SnapshotNotFoundException($"there is no such snapshot: {what}{detail}"),
            OpStatus.Fenced => new FencedException($"{what} can't be written{detail}"),
            _ => new CairnException(status, $"{what}: {status}{detail}"),
        };
    }

    public static ErrorCode CodeOf(CairnStatus status) => status switch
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
        CairnStatus.Unreachable => ErrorCode.MonitorUnreachable,
        CairnStatus.Misconfigured => ErrorCode.OptionInvalid,
        CairnStatus.Refused => ErrorCode.Refused,
        _ => ErrorCode.Failed,
    };
}
