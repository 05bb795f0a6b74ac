namespace Cairn.Architecture.Tests;

/// <summary>
/// The allowed dependencies between projects. A project can reference its direct and transitive dependencies, and
/// cycles are not allowed.
/// </summary>
internal static class ProjectDependencies
{
    public static readonly SortedDictionary<string, string[]> Direct = new(StringComparer.Ordinal)
    {
        ["Cairn.Common"] = [],
        ["Cairn.Crush"] = ["Cairn.Common"],
        ["Cairn.Maps"] = ["Cairn.Common", "Cairn.Crush"],
        ["Cairn.Metrics"] = [],
        ["Cairn.Objects"] = ["Cairn.Maps"],
        ["Cairn.Erasure"] = [],
        ["Cairn.Pg"] = ["Cairn.Objects", "Cairn.Erasure"],
        ["Cairn.Monitor.State"] = ["Cairn.Maps", "Cairn.Metrics"],
        ["Cairn.Provisioning"] = ["Cairn.Maps"],
        ["Cairn.Linux"] = [],
        ["Cairn.Configuration"] = ["Cairn.Common"],
        ["Cairn.Security"] = ["Cairn.Maps", "Cairn.Linux"],
        ["Cairn.Store"] = ["Cairn.Objects", "Cairn.Linux"],
        ["Cairn.Messaging"] = ["Cairn.Objects", "Cairn.Configuration", "Cairn.Security"],
        ["Cairn.Hosting"] = ["Cairn.Messaging"],
        ["Cairn.Daemons"] = ["Cairn.Hosting", "Cairn.Metrics"],
        ["Cairn.Osd"] = ["Cairn.Pg", "Cairn.Provisioning", "Cairn.Store", "Cairn.Messaging", "Cairn.Daemons"],
        ["Cairn.Monitor"] = ["Cairn.Monitor.State", "Cairn.Messaging", "Cairn.Daemons", "Cairn.Client"],
        ["Cairn.Client"] = ["Cairn.Messaging"],
        ["Cairn.Client.DependencyInjection"] = ["Cairn.Client"],
        ["Cairn.Testing"] = ["Cairn.Client"],
        ["Cairn.Volumes"] = ["Cairn.Client"],
        ["Cairn.Nbd"] = ["Cairn.Volumes", "Cairn.Daemons"],
        ["Cairn.Backups"] = ["Cairn.Buckets", "Cairn.Volumes", "Cairn.Control"],
        ["Cairn.Control"] = ["Cairn.Client", "Cairn.Hosting"],
        ["Cairn.Transfer"] = ["Cairn.Control"],
        ["Cairn.BackupService"] = ["Cairn.Backups", "Cairn.Control", "Cairn.Daemons"],
        ["Cairn.Admin"] =
        [
            "Cairn.Backups",
            "Cairn.Buckets",
            "Cairn.Client",
            "Cairn.Volumes",
            "Cairn.Transfer",
            "Cairn.Monitor.State",
        ],
        ["Cairn.Buckets"] = ["Cairn.Client"],
        ["Cairn.S3"] = ["Cairn.Buckets", "Cairn.Control", "Cairn.Daemons"],
        ["Cairn.Csi"] = ["Cairn.Volumes", "Cairn.Control", "Cairn.Daemons"],
        ["Cairn.Bench"] = ["Cairn.Admin"],
        ["Cairn.Dev"] = ["Cairn.Admin"],
        ["Cairn.Setup"] = ["Cairn.Admin", "Cairn.Provisioning", "Cairn.Store"],
        ["Cairn.Cli"] = ["Cairn.Admin", "Cairn.Bench", "Cairn.Dev", "Cairn.Setup"],
        ["Cairn.Web"] = ["Cairn.Admin", "Cairn.Daemons"],
        ["Cairn.App"] =
        [
            "Cairn.BackupService",
            "Cairn.Cli",
            "Cairn.Csi",
            "Cairn.Monitor",
            "Cairn.Nbd",
            "Cairn.Osd",
            "Cairn.S3",
            "Cairn.Web",
        ],
    };

    /// <summary>The pure projects: all of <c>src/core</c>.</summary>
    public static readonly string[] Core =
    [
        "Cairn.Common",
        "Cairn.Crush",
        "Cairn.Erasure",
        "Cairn.Maps",
        "Cairn.Metrics",
        "Cairn.Objects",
        "Cairn.Pg",
        "Cairn.Provisioning",
        "Cairn.Monitor.State",
    ];

    /// <summary>Returns every project that <paramref name="project"/> is allowed to reference.</summary>
    public static SortedSet<string> GetAllowedReferences(string project)
    {
        var reached = new SortedSet<string>(StringComparer.Ordinal);
        foreach (string next in Direct[project])
        {
            reached.Add(next);
            reached.UnionWith(GetAllowedReferences(next));
        }

        return reached;
    }

    public static string GetAssemblyName(string project) => project == "Cairn.App" ? "cairn" : project;
}
