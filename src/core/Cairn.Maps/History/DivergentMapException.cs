namespace Cairn.Maps.History;

/// <summary>
/// A map does not descend from the current one, because its sender, or the monitors that the sender follows, lost their
/// map history. The map must not be applied.
/// </summary>
public sealed class DivergentMapException(string message) : Exception(message);
