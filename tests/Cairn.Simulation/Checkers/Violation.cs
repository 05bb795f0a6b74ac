namespace Cairn.Simulation.Checkers;

/// <summary>A violated property, with the details needed to debug it.</summary>
public sealed record Violation(string Property, string Text)
{
    public override string ToString() => $"{Property}: {Text}";
}
