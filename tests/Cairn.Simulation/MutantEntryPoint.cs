namespace Cairn.Simulation;

/// <summary>
/// The entry point of a simulator that was loaded with a mutated core. Only runtime types cross the load context boundary.
/// </summary>
public static class MutantEntryPoint
{
    /// <returns>The first violation, or null if there is none.</returns>
    public static string? Run(ulong seed, bool? volumes, bool erasure, bool leases, bool buckets) =>
        Simulation.Run(seed, new ScenarioOverrides { Volumes = volumes, Erasure = erasure, Leases = leases, Buckets = buckets })
            .Violations.FirstOrDefault()?.ToString();
}
