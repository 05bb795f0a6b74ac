using System.Globalization;
using Cairn.Simulation.Checkers;

namespace Cairn.Simulation;

/// <summary>Reports a failed seed: the violations, how to replay it, and a file with the full trace.</summary>
public static class SeedReport
{
    private const int LinesMax = 200_000;
    private const int PrintedViolationsMax = 5;
    private const int PrintedLengthMax = 600;

    public static void Write(SimulationResult result, ScenarioOverrides limits, string directory)
    {
        Directory.CreateDirectory(directory);
        string fileName = string.Create(CultureInfo.InvariantCulture, $"seed-{result.Seed}.txt");
        string path = Path.Combine(directory, fileName);

        // A soak run does not retain its trace, so the seed is run again to record it.
        SimulationResult replay = Simulation.Run(result.Seed, limits, LinesMax);
        IEnumerable<string> violationLines = replay.Violations.Select(static violation => $"VIOLATED {violation}");
        File.WriteAllLines(path, replay.Trace.Lines.Concat(violationLines));

        Console.WriteLine(
            $"seed {result.Seed} FAILED; replay: scripts/soak sim --seed {result.Seed}{limits}; trace: {path}"
        );
        if (replay.Violations.Count != result.Violations.Count)
        {
            Console.WriteLine(
                $"  the replay was not deterministic: {result.Violations.Count} violations at first, "
                    + $"then {replay.Violations.Count}"
            );
        }

        foreach (Violation violation in result.Violations.Take(PrintedViolationsMax))
        {
            string text = violation.ToString();
            if (text.Length > PrintedLengthMax)
            {
                text = text[..PrintedLengthMax] + " ...";
            }

            Console.WriteLine("  " + text);
        }
    }
}
