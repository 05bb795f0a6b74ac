namespace Cairn.Maps.History;

/// <summary>
/// A map does not descend from the one at hand: whoever sent it has lost its past, or belongs to
/// monitors that have. It is not to be obeyed.
/// </summary>
public sealed class ForeignMapException(string message) : Exception(message);
