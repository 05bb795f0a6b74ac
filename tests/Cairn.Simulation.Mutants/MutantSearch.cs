namespace Cairn.Simulation.Mutants;

/// <summary>Searches for one mutant's bug, seed by seed.</summary>
/// <param name="Found">The first line of the violation, or null if the mutant survived.</param>
public sealed record MutantSearch(SourcePatch Patch, long Histories, ulong Seed, string? Found)
{
    public static string GetPatchDirectory(string root) =>
        Path.Combine(root, "tests", "Cairn.Simulation.Mutants", "Patches");

    public static IReadOnlyList<SourcePatch> ReadAll(string root) =>
        [
            .. Directory
                .EnumerateFiles(GetPatchDirectory(root), "*.patch")
                .Order(StringComparer.Ordinal)
                .Select(SourcePatch.Read),
        ];

    /// <exception cref="InvalidOperationException">
    /// The patch is out of date, or a seed also fails without it.
    /// </exception>
    public static MutantSearch Run(string root, SourcePatch patch, ulong firstSeed, long histories, int threads)
    {
        MutantCore core = MutantCore.Compile(root, patch);
        object gate = new();
        long started = 0;
        long done = 0;
        (ulong Seed, string What)? found = null;
        void Work()
        {
            while (true)
            {
                ulong seed;
                lock (gate)
                {
                    if (found is not null || started == histories)
                    {
                        return;
                    }

                    seed = firstSeed + (ulong)started;
                    started++;
                }

                string? violation = core.Run(seed, patch);
                lock (gate)
                {
                    done++;
                    if (found is null && violation is not null)
                    {
                        found = (seed, violation.Split('\n')[0]);
                    }
                }
            }
        }

        const int StackBytes = 16 << 20;
        var workers = Enumerable.Range(0, threads).Select(_ => new Thread(Work, StackBytes)).ToList();
        foreach (Thread worker in workers)
        {
            worker.Start();
        }

        foreach (Thread worker in workers)
        {
            worker.Join();
        }

        if (found is null)
        {
            return new MutantSearch(patch, done, Seed: 0, Found: null);
        }

        RequirePassesWithoutMutant(patch, found.Value.Seed);
        return new MutantSearch(patch, done, found.Value.Seed, found.Value.What);
    }

    /// <summary>
    /// A seed that fails anyway, because of a bug in the product or in a checker, would seem to detect every mutant.
    /// </summary>
    private static void RequirePassesWithoutMutant(SourcePatch patch, ulong seed)
    {
        string? violation = MutantEntryPoint.Run(seed, patch.ScenarioOptions);
        if (violation is not null)
        {
            string replay = $"scripts/soak sim --seed {seed} {string.Join(' ', patch.ScenarioOptions)}";
            throw new InvalidOperationException($"'{replay}' also fails without the mutant {patch.Name}: {violation}");
        }
    }
}
