namespace Cairn.Crush.Fuzz;

/// <summary>The exception that is thrown when a fuzz case violates a property.</summary>
public sealed class FuzzFailureException(string message) : Exception(message);
