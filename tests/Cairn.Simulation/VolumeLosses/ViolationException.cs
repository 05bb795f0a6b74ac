using Cairn.Simulation.Checkers;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>Ends a history at its first violation, after which the model no longer describes the volumes.</summary>
internal sealed class ViolationException(string property, string text) : Exception($"{property}: {text}")
{
    public Violation Violation { get; } = new(property, text);
}
