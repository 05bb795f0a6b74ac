namespace Cairn.Simulation;

/// <summary>
/// The entry point of a simulator that was loaded with a mutated core. Only runtime types cross the load context
/// boundary.
/// </summary>
public static class MutantEntryPoint
{
    /// <param name="options">The scenario options of <c>scripts/soak sim</c>.</param>
    /// <returns>The first violation, or null if there is none.</returns>
    /// <exception cref="ArgumentException">An option is invalid.</exception>
    public static string? Run(ulong seed, string[] options)
    {
        SoakArguments? arguments = SoakArguments.Parse(options, out string error);
        if (arguments is null)
        {
            throw new ArgumentException(error, nameof(options));
        }

        SimulationResult result = Simulation.Run(seed, arguments.Limits);
        return result.Violations.FirstOrDefault()?.ToString();
    }
}
