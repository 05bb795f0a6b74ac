namespace Cairn.Volumes;

/// <summary>
/// What was asked of a volume can't be done. The message is one sentence for people, and nothing was changed, unless it says so.
/// </summary>
public class VolumeException(ErrorCode code, string message, Exception? inner = null) : IOException(message, inner), IHasErrorCode
{
    /// <summary>The stable error code.</summary>
    public ErrorCode Code { get; } = code;
}

/// <summary>There is no such volume.</summary>
public sealed class VolumeNotFoundException(string message, ErrorCode code = ErrorCode.VolumeNotFound) : VolumeException(code, message);

/// <summary>Another volume already has the name.</summary>
public sealed class VolumeExistsException(string message, ErrorCode code = ErrorCode.VolumeExists) : VolumeException(code, message);

/// <summary>
/// Another process writes this volume now: from the moment on at which it took the volume over, nothing that we write is applied.
/// </summary>
public sealed class VolumeTakenException(string message, Exception? inner = null, ErrorCode code = ErrorCode.VolumeFenced)
    : VolumeException(code, message, inner);
