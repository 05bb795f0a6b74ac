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
        List<ComponentFile> files = ReadFiles();
        Dictionary<string, string> componentsByType = FindDeclarations(files);
        var dependencies = new SortedDictionary<string, string[]>(StringComparer.Ordinal);
        foreach (IGrouping<string, ComponentFile> component in files.GroupBy(static file => file.Component))
        {
            if (!Expected.ContainsKey(component.Key))
            {
                continue;
            }

            SortedSet<string> used = FindUsedComponents(component, componentsByType);
            used.Remove(component.Key);
            dependencies[component.Key] = [.. used];
        }

        return dependencies;
    }

    private static List<ComponentFile> ReadFiles()
    {
        string root = Path.GetDirectoryName(ProjectFile.FindProjects("src")["Cairn.Pg"])!;
        List<ComponentFile> files = [];
        foreach (string path in Directory.EnumerateFiles(root, "*.cs", SearchOption.AllDirectories))
        {
            string[] parts = Path.GetRelativePath(root, path).Split('/');
            string component = parts.Length > 1 ? parts[0] : "";
            if (component is not ("obj" or "bin"))
            {
                files.Add(new ComponentFile(component, StripCommentsAndStrings(File.ReadAllText(path))));
            }
        }

        return files;
    }

    /// <summary>Returns the component that declares each type.</summary>
    private static Dictionary<string, string> FindDeclarations(List<ComponentFile> files)
    {
        Dictionary<string, string> componentsByType = [];
        foreach (ComponentFile file in files)
        {
            foreach (Match declaration in DeclarationPattern().Matches(file.Code))
            {
                componentsByType.TryAdd(declaration.Groups[1].Value, file.Component);
            }
        }

        return componentsByType;
    }

    private static SortedSet<string> FindUsedComponents(
        IEnumerable<ComponentFile> files,
        Dictionary<string, string> componentsByType
    )
    {
        SortedSet<string> used = new(StringComparer.Ordinal);
        foreach (Match use in files.SelectMany(static file => TypeUsePattern().Matches(file.Code)))
        {
            string type = use.Groups[1].Value;
            if (type == "PgCore")
            {
                used.Add("*");
            }
            else if (componentsByType.TryGetValue(type, out string? component) && Expected.ContainsKey(component))
            {
                used.Add(component);
            }
        }

        return used;
    }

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

    /// <summary>The code of a file, and its top-level directory, which is empty in the project's root.</summary>
    private sealed record ComponentFile(string Component, string Code);
}
