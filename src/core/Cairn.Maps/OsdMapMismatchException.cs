namespace Cairn.Maps;

/// <summary>
/// An incremental does not apply to the current map, or did not produce the expected one. The receiver must fetch the
/// full map.
/// </summary>
public sealed class OsdMapMismatchException(string message) : Exception(message);
