using System.Globalization;
using Cairn.Simulation.Mutants;

// scripts/soak mutants: every injected bug must be detected.
string root = Directory.GetCurrentDirectory();
var names = new List<string>();
ulong? seed = null;
bool recordsSeeds = false;
long seeds = 5000;
int threads = Environment.ProcessorCount;
try
{
    for (int i = 0; i < args.Length; i++)
    {
        switch (args[i])
        {
            case "--seed":
                seed = ulong.Parse(args[++i], CultureInfo.InvariantCulture);
                break;
            case "--seeds":
                seeds = long.Parse(args[++i], CultureInfo.InvariantCulture);
                break;
            case "--record":
                recordsSeeds = true;
                break;
            case "--threads":
                threads = int.Parse(args[++i], CultureInfo.InvariantCulture);
                break;
            default:
                names.Add(args[i]);
                break;
        }
    }
}
catch (Exception e) when (e is FormatException or IndexOutOfRangeException)
{
    Console.Error.WriteLine("usage: mutants [NAME...] [--seeds N] [--seed S] [--threads T] [--record]");
    return 2;
}

IReadOnlyList<SourcePatch> all = MutantSearch.ReadAll(root);
if (names.FirstOrDefault(n => !all.Any(p => p.Name.StartsWith(n, StringComparison.Ordinal))) is { } unknown)
{
    Console.Error.WriteLine($"unknown mutant {unknown}");
    return 2;
}

var knownSeeds = new KnownSeeds(root);
int hunted = 0,
    survived = 0,
    failed = 0;
foreach (
    SourcePatch patch in all.Where(p =>
        names.Count == 0 || names.Any(n => p.Name.StartsWith(n, StringComparison.Ordinal))
    )
)
{
    hunted++;
    MutantSearch hunt;
    try
    {
        hunt = MutantSearch.Run(root, patch, seed ?? knownSeeds.GetFirstSeed(patch.Name), seeds, threads);
    }
    catch (InvalidOperationException e)
    {
        Console.WriteLine($"{patch.Name, -34} FAILED: {e.Message}");
        failed++;
        continue;
    }

    if (recordsSeeds && hunt.Found is not null)
    {
        knownSeeds.Record(patch.Name, hunt.Seed);
    }

    FormattableString line;
    if (hunt.Found is null)
    {
        survived++;
        line = $"{patch.Name, -34} SURVIVED {hunt.Histories} runs: {patch.Bug}";
    }
    else
    {
        string summary = hunt.Found.Length > 110 ? hunt.Found[..110] : hunt.Found;
        line = $"{patch.Name, -34} found after {hunt.Histories, 4} runs, seed {hunt.Seed}: {summary}";
    }

    Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}

Console.WriteLine($"{hunted} mutants, {survived} survived, {failed} searches failed");
return survived + failed == 0 ? 0 : 1;
