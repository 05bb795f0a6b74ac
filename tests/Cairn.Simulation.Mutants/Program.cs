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
string? unknown = names.Find(name => !all.Any(patch => HasPrefix(patch, name)));
if (unknown is not null)
{
    Console.Error.WriteLine($"unknown mutant {unknown}");
    return 2;
}

var knownSeeds = new KnownSeeds(root);
SourcePatch[] selected = [.. all.Where(IsSelected)];
int survived = 0;
int failed = 0;
foreach (SourcePatch patch in selected)
{
    MutantSearch search;
    try
    {
        search = MutantSearch.Run(root, patch, seed ?? knownSeeds.GetFirstSeed(patch.Name), seeds, threads);
    }
    catch (InvalidOperationException e)
    {
        Console.WriteLine($"{patch.Name, -34} FAILED: {e.Message}");
        failed++;
        continue;
    }

    if (recordsSeeds && search.Found is not null)
    {
        knownSeeds.Record(patch.Name, search.Seed);
    }

    FormattableString line;
    if (search.Found is null)
    {
        survived++;
        line = $"{patch.Name, -34} SURVIVED {search.Histories} runs: {patch.Bug}";
    }
    else
    {
        string summary = search.Found.Length > 110 ? search.Found[..110] : search.Found;
        line = $"{patch.Name, -34} found after {search.Histories, 4} runs, seed {search.Seed}: {summary}";
    }

    Console.WriteLine(line.ToString(CultureInfo.InvariantCulture));
}

Console.WriteLine($"{selected.Length} mutants, {survived} survived, {failed} searches failed");
return survived + failed == 0 ? 0 : 1;

bool IsSelected(SourcePatch patch) => names.Count == 0 || names.Any(name => HasPrefix(patch, name));

static bool HasPrefix(SourcePatch patch, string prefix) => patch.Name.StartsWith(prefix, StringComparison.Ordinal);
