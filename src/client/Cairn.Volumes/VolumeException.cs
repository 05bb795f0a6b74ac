namespace Cairn.Volumes;

/// <summary>
/// What was asked of a volume can't be done. The message is one sentence for people, and nothing was changed, unless it says so.
/// </summary>
public class VolumeException(string message, Exception? inner = null) : IOException(message, inner);

/// <summary>There is no such volume.</summary>
public sealed class VolumeNotFoundException(string message) : VolumeException(message);

/// <summary>Another volume already has the name.</summary>
public sealed class VolumeExistsException(string message) : VolumeException(message);

/// <summary>
/// Another process writes this volume now: from the moment on at which it took the volume over, nothing that we write is applied.
/// </summary>
public sealed class VolumeTakenException(string message, Exception? inner = null) : VolumeException(message, inner);
