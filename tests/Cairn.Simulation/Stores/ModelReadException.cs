namespace Cairn.Simulation.Stores;

/// <summary>The data on the modeled disk is corrupt.</summary>
public sealed class ModelReadException(string message) : IOException(message);
