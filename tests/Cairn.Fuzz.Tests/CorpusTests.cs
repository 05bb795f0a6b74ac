namespace Cairn.Fuzz.Tests;

/// <summary>Replays the seeds and the committed corpus of each fuzz target, without instrumentation.</summary>
/// <remarks>
/// A target measures what the whole process allocates. All tests are therefore in one class, which runs them in turn.
/// </remarks>
public sealed class CorpusTests
{
    public static TheoryData<string> Targets => [.. FuzzTarget.All.Select(static target => target.Name)];

    /// <summary>
    /// If a format changes and its seeds are refused, the fuzzer no longer reaches much of its parser.
    /// </summary>
    [Theory]
    [MemberData(nameof(Targets))]
    public void Every_seed_is_accepted(string name)
    {
        FuzzTarget target = FuzzTarget.Get(name);
        byte[][] seeds = [.. target.CreateSeeds()];

        Assert.NotEmpty(seeds);
        foreach ((int index, byte[] seed) in seeds.Index())
        {
            bool isAccepted = target.Run(seed);
            Assert.True(isAccepted, $"seed {index} is refused: {Convert.ToBase64String(seed)}");
        }
    }

    [Theory]
    [MemberData(nameof(Targets))]
    public void Every_input_of_the_corpus_is_accepted_or_refused_cleanly(string name)
    {
        FuzzTarget target = FuzzTarget.Get(name);
        string path = Path.Combine(AppContext.BaseDirectory, "Corpus", name + CorpusFile.Extension);
        List<CorpusEntry> corpus = CorpusFile.Read(path);

        Assert.NotEmpty(corpus);
        foreach ((int index, CorpusEntry entry) in corpus.Index())
        {
            Exception? failure = Record.Exception(() => target.Run(entry.Input));
            Assert.True(failure is null, $"line {index + 1} of {Path.GetFileName(path)}: {failure}");
        }
    }
}
