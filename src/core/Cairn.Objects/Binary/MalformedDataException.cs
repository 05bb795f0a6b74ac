namespace Cairn.Objects.Binary;

/// <summary>Encoded bytes are malformed: they are truncated, have an unknown version or tag, or have bytes left over.</summary>
public sealed class MalformedDataException(string message, Exception? inner = null) : FormatException(message, inner);
