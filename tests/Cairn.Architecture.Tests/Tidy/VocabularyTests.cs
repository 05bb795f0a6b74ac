using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests.Tidy;

/// <summary>
/// Names, messages, comments and guides use the standard terms of the field, because those are what people search for.
/// </summary>
public sealed partial class VocabularyTests
{
    /// <summary>Patterns over lower-case words, each with what to write instead.</summary>
    private static readonly (string Pattern, string Instead)[] Banned =
    [
        ("mend(s|ed|ing)?", "fix, repair"),
        ("anew", "again, recreate, restart"),
        ("objections?", "validation error, refusal reason"),
        ("patience", "timeout, retry policy"),
        ("last words?", "exit reason"),
        ("kept states?", "snapshot clone"),
        ("kept out", "rejected"),
        ("file of changes", "diff"),
        ("(bring|brings|brought) up", "copy up, start"),
        ("program rules", "feature level"),
        ("folders?", "directory"),
        ("machine code", "native executable"),
        ("processors?", "CPU, core"),
        ("strangers?", "unauthenticated peer"),
        ("comebacks?", "reconnection"),
        ("whoever", "a client that, the caller"),
        ("(go|goes|going|went) on", "continue, resume"),
        ("(take|takes|taken|took|taking) back", "revoke"),
        ("(let|lets|letting) go", "release"),
        ("tell(s|ing)?|told", "notify, report"),
        ("lies in", "is stored in"),
        ("summed", "checksummed"),
        ("is (gone|going)", "whiteout, removed, being deleted"),
        ("(?<!there )(is|are) no (?!longer|more)[a-z]+", "is not a"),
    ];

    /// <summary>Names that belong to others, or to a stored or wire format.</summary>
    private static readonly string[] FixedNames =
    [
        "ProcessorCount",
        "GetFolderPath",
        "SpecialFolder",
        "ceph tell",
        "LeaveLastWords",
        "crash.told",
        "owns_folder",
        "NoSpaceException",
        "TotalProcessorTime",
        "AddProcessor",
        "BatchActivityExportProcessor",
        "RestoreAdditionalProjectFallbackFolders",
        "tell _ ",
        "\"tell osd.",
        "`tell mon.",
        "`tell osd.",
        "[\"tell\"",
        "JsonPropertyName(\"folder\")",
    ];

    private static readonly Regex AnyBanned = new(
        $@"\b({string.Join('|', Banned.Select(static (b, i) => $"(?<word{i}>{b.Pattern})"))})\b",
        RegexOptions.Compiled
    );

    [Fact]
    public void No_file_uses_a_banned_word()
    {
        string[] found =
        [
            .. SourceTree
                .Files.Where(IsHandwritten)
                .SelectMany(static file =>
                    File.ReadLines(Path.Combine(ProjectFile.Root, file))
                        .Prepend(file)
                        .SelectMany((line, number) => FindBanned(line).Select(problem => $"{file}:{number}: {problem}"))
                ),
        ];
        Assert.True(found.Length == 0, string.Join('\n', found));
    }

    [Theory]
    [InlineData("private static readonly TimeSpan OutagePatience;", "'patience'")]
    [InlineData("message LastWordsRequest {", "'last words'")]
    [InlineData("void A_key_is_taken_back()", "'taken back'")]
    [InlineData("fail \"$tree is no directory\"", "'is no directory'")]
    public void A_banned_word_is_found_in_any_casing(string line, string word) =>
        Assert.StartsWith(word, Assert.Single(FindBanned(line)), StringComparison.Ordinal);

    [Fact]
    public void Static_fields_are_in_PascalCase() =>
        Assert.Empty(
            SourceFile.All.SelectMany(static f =>
                f.Lines.Where(static l => LowerCaseStaticField().IsMatch(l)).Select(l => $"{f.Path}: {l}")
            )
        );

    private static IEnumerable<string> FindBanned(string line)
    {
        line = FixedNames.Aggregate(line, static (text, name) => text.Replace(name, "-", StringComparison.Ordinal));
        return AnyBanned
            .Matches(WordBoundary().Replace(line, " ").ToLowerInvariant())
            .Select(static match =>
                $"'{match.Value}': write {Banned.Where((_, i) => match.Groups[$"word{i}"].Success).First().Instead}"
            );
    }

    /// <summary>Recorded data keeps the wording of the version that wrote it.</summary>
    private static bool IsHandwritten(string file) =>
        !file.Contains("/Vectors/", StringComparison.Ordinal)
        && !file.Contains("/Golden/v", StringComparison.Ordinal)
        && Path.GetFileName(file)
            is not ($"{nameof(VocabularyTests)}.cs" or "packages.lock.json" or "Cluster.sln" or ".git")
        && Path.GetExtension(file) is not (".gz" or ".zip" or ".bin" or ".png" or ".pyc" or ".corpus");

    [GeneratedRegex("(?<=[a-z0-9])(?=[A-Z])|_")]
    private static partial Regex WordBoundary();

    [GeneratedRegex(
        @"\b(private|internal|protected|public) static (readonly )?(\([^()]*\)|[^=({])*[\w>\])?] [a-z_]\w*( =( |$)|;)"
    )]
    private static partial Regex LowerCaseStaticField();
}
