using System.Text.Json;

namespace Cairn.Store.Bench;

/// <summary>Prints the measurements as they arrive, and collects them for the JSON file.</summary>
internal sealed class Report
{
    private readonly List<Measurement> _measurements = [];

    /// <param name="name">The name of the measurement.</param>
    /// <param name="values">One value per round. The median is reported.</param>
    /// <param name="goal">The goal, or null if there is none.</param>
    public void Add(string name, IEnumerable<double> values, string unit, double? goal = null, bool atMost = false)
    {
        double[] sorted = [.. values.Order()];
        double median = Math.Round(sorted[sorted.Length / 2], 3);
        string bound = atMost ? "at most" : "at least";
        var measurement = new Measurement(name, median, unit, goal, goal is null ? null : bound, sorted.Length);
        _measurements.Add(measurement);

        string missed = measurement.IsMet ? "" : ": MISSED";
        string verdict = goal is null ? "" : $"  goal {bound} {goal:#,0.##}{missed}";
        Console.WriteLine($"{name, -52} {measurement.Median, 12:#,0.##} {unit, -8}{verdict}");
    }

    public void WriteJson(string path) =>
        File.WriteAllText(
            path,
            JsonSerializer.Serialize(
                _measurements,
                new JsonSerializerOptions(JsonSerializerDefaults.Web) { WriteIndented = true }
            )
        );

    /// <param name="Bound">The direction of the goal: "at least" or "at most".</param>
    /// <param name="Rounds">The number of rounds that the median is based on.</param>
    private sealed record Measurement(string Name, double Median, string Unit, double? Goal, string? Bound, int Rounds)
    {
        public bool IsMet => Goal is not { } goal || (Bound == "at most" ? Median <= goal : Median >= goal);
    }
}
