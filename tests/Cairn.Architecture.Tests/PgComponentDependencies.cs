using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests;

/// <summary>The dependencies between the directories of <c>Cairn.Pg</c>, read from their sources.</summary>
internal static partial class PgComponentDependencies
{
    /// <summary>
    /// The components of a PG, and the components that each is allowed to use besides the shared data types. A
    /// component receives its dependencies through its constructor, and they are listed here. <c>*</c> means access to
    /// all of them through <c>PgCore</c>.
    /// </summary>
    public static readonly SortedDictionary<string, string[]> Expected = new(StringComparer.Ordinal)
    {
        ["Admin"] = ["Locking", "Peering", "Recovery", "RecoveryControl", "Scrub", "Writes"],
        ["Backends"] = ["*", "Locking", "Ops", "Peering", "Recovery", "Scrub"],
        ["Backfill"] = ["Locking", "Peering", "Recovery", "Writes"],
        ["Clients"] = ["Leases", "Locking", "Ops", "Recovery", "RecoveryControl", "Writes"],
        ["Hosting"] = ["Clients", "Split"],
        ["Leases"] = [],
        ["Locking"] = [],
        ["Ops"] = [],
        ["Peering"] = ["*"],
        ["Recovery"] = ["Locking", "Peering", "Writes"],
        ["RecoveryControl"] = ["Backfill", "Leases", "Peering", "Recovery", "Reservations", "Scrub", "Writes"],
        ["Reservations"] = ["Peering"],
        ["Scrub"] = ["Backends", "Locking", "Peering", "Reservations", "Writes"],
        ["Split"] = ["*"],
        ["Stats"] = ["Backfill", "Clients", "Leases", "Peering", "Recovery", "RecoveryControl", "Scrub", "Trimming"],
        ["Trimming"] = ["Locking", "Ops", "RecoveryControl", "Reservations", "Writes"],
        ["Writes"] = ["Locking", "Peering"],
    };

    public static SortedDictionary<string, string[]> Read()
    {
        string root = GetRoot();
        var files = Directory
            .EnumerateFiles(root, "*.cs", SearchOption.AllDirectories)
            .Select(path =>
                (
                    Component: Path.GetRelativePath(root, path).Split('/') is [var component, _, ..] ? component : "",
                    Code: StripCommentsAndStrings(File.ReadAllText(path))
                )
            )
            .Where(static f => f.Component is not ("obj" or "bin"))
            .ToList();
        var declaringDirectories = files
            .SelectMany(static f =>
                DeclarationPattern().Matches(f.Code).Select(m => (Type: m.Groups[1].Value, f.Component))
            )
            .DistinctBy(static t => t.Type)
            .ToDictionary(static t => t.Type, static t => t.Component);
        var dependencies = new SortedDictionary<string, string[]>(StringComparer.Ordinal);
        foreach (var component in files.GroupBy(static f => f.Component).Where(static g => Expected.ContainsKey(g.Key)))
        {
            dependencies[component.Key] =
            [
                .. component
                    .SelectMany(static f => TypeUsePattern().Matches(f.Code).Select(static m => m.Groups[1].Value))
                    .Distinct()
                    .Select(type =>
                        type == "PgCore" ? "*" : declaringDirectories.GetValueOrDefault(type, component.Key)
                    )
                    .Where(home => home != component.Key && (home == "*" || Expected.ContainsKey(home)))
                    .Distinct()
                    .Order(StringComparer.Ordinal),
            ];
        }

        return dependencies;
    }

    private static string GetRoot() =>
        Path.Combine(Path.GetDirectoryName(ProjectFile.FindProjects("src")["Cairn.Pg"])!);

    private static string StripCommentsAndStrings(string code) => CommentOrStringPattern().Replace(code, "");

    /// <summary>Matches comments and string literals.</summary>
    [GeneratedRegex("""//.*|"(\\.|[^"\\])*" """)]
    private static partial Regex CommentOrStringPattern();

    [GeneratedRegex(
        @"^(?:public|internal) [\w ]*?\b(?:class|record struct|record|struct|enum|interface) ([A-Z]\w+)",
        RegexOptions.Multiline
    )]
    private static partial Regex DeclarationPattern();

    /// <summary>
    /// Matches a name that is not a member: it does not follow a dot, and is not called except with <c>new</c>.
    /// </summary>
    [GeneratedRegex(@"(?:(?<=\bnew )|(?<![\w.])(?![A-Z]\w+\s*(?:\(|=>|;|=[^=]|\{ get)))([A-Z]\w+)\b")]
    private static partial Regex TypeUsePattern();
}
