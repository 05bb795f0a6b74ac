using System.Globalization;

namespace Cairn.Store.Bench;

/// <summary>The command-line options.</summary>
internal sealed record BenchOptions
{
    public static readonly IReadOnlyList<string> AllCases = ["write4k", "write4m", "read", "objects", "amplification"];

    public const string Usage =
        "usage: scripts/bench store [--dir DIR] [--quick] [--json FILE] [--objects N] [write4k|write4m|read|objects|amplification ...]";

    /// <summary>The directory for the stores and the raw file, on the disk to be measured.</summary>
    public string Directory { get; init; } = "/tmp";

    /// <summary>Whether to run only one short round of each case, as a smoke test.</summary>
    public bool Quick { get; init; }

    public string? JsonFile { get; init; }

    /// <summary>The object count for the "objects" case, or null for the default.</summary>
    public int? Objects { get; init; }

    public IReadOnlyList<string> Cases { get; init; } = AllCases;

    public int Rounds => Quick ? 1 : 3;

    public TimeSpan RoundDuration => TimeSpan.FromSeconds(Quick ? 0.5 : 3);

    /// <exception cref="FormatException">The command line is invalid.</exception>
    public static BenchOptions Parse(string[] arguments)
    {
        var options = new BenchOptions();
        var cases = new List<string>();
        Queue<string> remaining = new(arguments);
        while (remaining.Count > 0)
        {
            string argument = remaining.Dequeue();
            if (AllCases.Contains(argument))
            {
                cases.Add(argument);
                continue;
            }

            options = argument switch
            {
                "--dir" => options with { Directory = Path.GetFullPath(TakeValue(argument)) },
                "--quick" => options with { Quick = true, Objects = Math.Min(options.Objects ?? 50_000, 50_000) },
                "--json" => options with { JsonFile = TakeValue(argument) },
                "--objects" => options with
                {
                    Objects = int.Parse(TakeValue(argument), NumberStyles.None, CultureInfo.InvariantCulture),
                },
                _ => throw new FormatException($"unknown option or case '{argument}'"),
            };
        }

        return cases.Count > 0 ? options with { Cases = cases } : options;

        string TakeValue(string option)
        {
            if (remaining.Count == 0)
            {
                throw new FormatException($"{option} requires a value");
            }

            return remaining.Dequeue();
        }
    }
}
