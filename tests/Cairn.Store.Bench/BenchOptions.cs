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
        for (int i = 0; i < arguments.Length; i++)
        {
            string NextValue() =>
                ++i < arguments.Length
                    ? arguments[i]
                    : throw new FormatException($"{arguments[i - 1]} requires a value");
            options = arguments[i] switch
            {
                "--dir" => options with { Directory = Path.GetFullPath(NextValue()) },
                "--quick" => options with { Quick = true, Objects = Math.Min(options.Objects ?? 50_000, 50_000) },
                "--json" => options with { JsonFile = NextValue() },
                "--objects" => options with
                {
                    Objects = int.Parse(NextValue(), NumberStyles.None, CultureInfo.InvariantCulture),
                },
                string name when AllCases.Contains(name) => Add(name),
                string other => throw new FormatException($"unknown option or case '{other}'"),
            };
        }

        return cases.Count > 0 ? options with { Cases = cases } : options;

        BenchOptions Add(string name)
        {
            cases.Add(name);
            return options;
        }
    }
}
