namespace Cairn.Fuzz;

/// <summary>A parser has violated a property, or has accepted an input that it should have refused.</summary>
public sealed class FuzzFailureException(string message) : Exception(message);
