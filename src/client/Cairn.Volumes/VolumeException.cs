using Cairn.Client;

namespace Cairn.Volumes;

/// <summary>
/// A volume operation failed. <see cref="CairnException.Code"/> gives the reason. Nothing was changed unless the
/// message says otherwise.
/// </summary>
public class VolumeException : CairnException
{
    internal VolumeException(ErrorCode code, string message, Exception? inner = null)
        : base(ToStatus(code), code.GetName(), message, inner) => Reason = code;

    internal ErrorCode Reason { get; }

    /// <summary>Creates the exception for a refusal by the monitors.</summary>
    internal static CairnException Create(ErrorCode code, string message) =>
        code switch
        {
            ErrorCode.VolumeNotFound or ErrorCode.SnapshotNotFound => new VolumeNotFoundException(message, code),
            ErrorCode.VolumeExists or ErrorCode.SnapshotExists => new VolumeExistsException(message, code),
            ErrorCode.VolumeFenced => new VolumeLockException(message),
            ErrorCode.PoolNotFound => new PoolNotFoundException(message),
            _ => new VolumeException(code, message),
        };

    private static CairnStatus ToStatus(ErrorCode code) =>
        code switch
        {
            ErrorCode.VolumeNotFound or ErrorCode.SnapshotNotFound => CairnStatus.NotFound,
            ErrorCode.VolumeExists or ErrorCode.SnapshotExists => CairnStatus.Exists,
            ErrorCode.InvalidArgument or ErrorCode.InvalidName => CairnStatus.InvalidArgument,
            ErrorCode.PermissionDenied => CairnStatus.PermissionDenied,
            ErrorCode.VolumeCatalogLoading or ErrorCode.HistoryDiverged or ErrorCode.Unavailable =>
                CairnStatus.Unreachable,
            _ => CairnStatus.Refused,
        };
}

/// <summary>The volume or the snapshot does not exist.</summary>
public sealed class VolumeNotFoundException : VolumeException
{
    internal VolumeNotFoundException(string message, ErrorCode code = ErrorCode.VolumeNotFound)
        : base(code, message) { }
}

/// <summary>A volume or snapshot with this name already exists.</summary>
public sealed class VolumeExistsException : VolumeException
{
    internal VolumeExistsException(string message, ErrorCode code = ErrorCode.VolumeExists)
        : base(code, message) { }
}

/// <summary>
/// This process lost, or could not acquire, the volume's exclusive lock. After a takeover by another process, no write
/// from this process is applied.
/// </summary>
public sealed class VolumeLockException : VolumeException
{
    internal VolumeLockException(string message, Exception? inner = null, ErrorCode code = ErrorCode.VolumeFenced)
        : base(code, message, inner) { }
}
