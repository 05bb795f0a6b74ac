namespace Cairn.Testing;

/// <summary>Describes an <see cref="EmbeddedCluster"/>.</summary>
public sealed record EmbeddedClusterOptions
{
    /// <summary>The number of OSDs, at least 1. Pools get up to three replicas.</summary>
    public int Osds { get; init; } = 1;

    /// <summary>The number of monitors: 1, 3 or 5.</summary>
    public int Monitors { get; init; } = 1;

    /// <summary>The pools to create.</summary>
    public IReadOnlyList<string> Pools { get; init; } = ["data"];

    /// <summary>Options for the cluster's configuration file, by name.</summary>
    public IReadOnlyDictionary<string, string> Settings { get; init; } = new Dictionary<string, string>();

    /// <summary>The path of the <c>cairn</c> executable, or null for the one in this package.</summary>
    public string? Executable { get; init; }
}
