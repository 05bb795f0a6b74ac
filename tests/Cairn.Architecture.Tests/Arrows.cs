namespace Cairn.Architecture.Tests;

/// <summary>Who may know whom. What a project may reference is what its arrows reach; nothing points back.</summary>
internal static class Arrows
{
    public static readonly SortedDictionary<string, string[]> Direct = new(StringComparer.Ordinal)
    {
        ["Cairn.Common"] = [],
        ["Cairn.Crush"] = ["Cairn.Common"],
        ["Cairn.Maps"] = ["Cairn.Common", "Cairn.Crush"],
        ["Cairn.Metrics"] = [],
        ["Cairn.Objects"] = ["Cairn.Maps"],
        ["Cairn.Pg"] = ["Cairn.Objects"],
        ["Cairn.Monitor.State"] = ["Cairn.Maps", "Cairn.Metrics"],
        ["Cairn.Linux"] = [],
        ["Cairn.Configuration"] = ["Cairn.Common"],
        ["Cairn.Security"] = ["Cairn.Maps", "Cairn.Linux"],
        ["Cairn.Store"] = ["Cairn.Objects", "Cairn.Linux"],
        ["Cairn.Messaging"] = ["Cairn.Objects", "Cairn.Configuration", "Cairn.Security"],
        ["Cairn.Hosting"] = ["Cairn.Messaging"],
        ["Cairn.Daemons"] = ["Cairn.Hosting", "Cairn.Metrics"],
        ["Cairn.Osd"] = ["Cairn.Pg", "Cairn.Store", "Cairn.Messaging", "Cairn.Daemons"],
        ["Cairn.Monitor"] = ["Cairn.Monitor.State", "Cairn.Messaging", "Cairn.Daemons"],
        ["Cairn.Client"] = ["Cairn.Messaging"],
        ["Cairn.Volumes"] = ["Cairn.Client"],
        ["Cairn.Nbd"] = ["Cairn.Volumes", "Cairn.Daemons"],
        ["Cairn.Cli"] = ["Cairn.Client", "Cairn.Volumes", "Cairn.Hosting", "Cairn.Monitor.State"],
        ["Cairn.App"] = ["Cairn.Cli", "Cairn.Monitor", "Cairn.Nbd", "Cairn.Osd"],
    };

    /// <summary>The pure projects: all of <c>src/core</c>.</summary>
    public static readonly string[] Core =
        ["Cairn.Common", "Cairn.Crush", "Cairn.Maps", "Cairn.Metrics", "Cairn.Objects", "Cairn.Pg", "Cairn.Monitor.State"];

    /// <summary>Every project that <paramref name="project"/> may reference.</summary>
    public static SortedSet<string> Reach(string project)
    {
        var reached = new SortedSet<string>(StringComparer.Ordinal);
        foreach (string next in Direct[project])
        {
            reached.Add(next);
            reached.UnionWith(Reach(next));
        }

        return reached;
    }

    public static string AssemblyOf(string project) => project == "Cairn.App" ? "cairn" : project;
}
