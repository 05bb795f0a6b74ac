namespace Cairn.Volumes;

/// <summary>
/// A volume operation failed. The message is one user-facing sentence. Nothing was changed unless the message says otherwise.
/// </summary>
public class VolumeException(ErrorCode code, string message, Exception? inner = null) : IOException(message, inner), IHasErrorCode
{
    /// <summary>The stable error code.</summary>
    public ErrorCode Code { get; } = code;
}

/// <summary>The volume does not exist.</summary>
public sealed class VolumeNotFoundException(string message, ErrorCode code = ErrorCode.VolumeNotFound) : VolumeException(code, message);

/// <summary>A volume with this name already exists.</summary>
public sealed class VolumeExistsException(string message, ErrorCode code = ErrorCode.VolumeExists) : VolumeException(code, message);

/// <summary>
/// This process lost, or could not acquire, the volume's exclusive lock. After a takeover by another process, no write from this process is
/// applied.
/// </summary>
public sealed class VolumeLockException(string message, Exception? inner = null, ErrorCode code = ErrorCode.VolumeFenced)
    : VolumeException(code, message, inner);
