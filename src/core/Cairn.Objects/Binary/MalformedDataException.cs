namespace Cairn.Objects.Binary;

/// <summary>
/// The exception that is thrown when encoded data is truncated, has an unknown version or tag, or has trailing bytes.
/// </summary>
public sealed class MalformedDataException(string message, Exception? inner = null) : FormatException(message, inner);
