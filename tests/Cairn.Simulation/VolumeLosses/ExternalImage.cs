namespace Cairn.Simulation.VolumeLosses;

/// <summary>A copy of a snapshot outside the cluster, and the base of the next increment.</summary>
/// <param name="Snapshot">The name of the snapshot.</param>
internal sealed record ExternalImage(string Snapshot, long[] Tags);
