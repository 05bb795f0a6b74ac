namespace Cairn.Maps;

/// <summary>
/// An incremental does not fit the current map, or did not produce the expected one. The receiver has to fetch the full map.
/// </summary>
public sealed class OsdMapMismatchException(string message) : Exception(message);
