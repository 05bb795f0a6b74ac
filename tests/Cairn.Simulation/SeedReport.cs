using System.Globalization;

namespace Cairn.Simulation;

/// <summary>Reports a failed seed: the violations, how to replay it, and a file with the full trace.</summary>
public static class SeedReport
{
    private const int LinesMax = 200_000;

    public static void Write(SimulationResult result, ScenarioOverrides limits, string directory)
    {
        Directory.CreateDirectory(directory);
        string path = Path.Combine(directory, string.Create(CultureInfo.InvariantCulture, $"seed-{result.Seed}.txt"));
        SimulationResult replay = Simulation.Run(result.Seed, limits, LinesMax);
        File.WriteAllLines(path, replay.Trace.Lines.Concat(replay.Violations.Select(static v => $"VIOLATED {v}")));
        Console.WriteLine(
            $"seed {result.Seed} FAILED; replay: scripts/soak sim --seed {result.Seed}{limits}; trace: {path}"
        );
        if (replay.Violations.Count != result.Violations.Count)
        {
            Console.WriteLine(
                $"  the replay was not deterministic: {result.Violations.Count} violations at first, then {replay.Violations.Count}"
            );
        }

        foreach (var violation in result.Violations.Take(5))
        {
            string text = violation.ToString();
            Console.WriteLine("  " + (text.Length > 600 ? text[..600] + " ..." : text));
        }
    }
}
