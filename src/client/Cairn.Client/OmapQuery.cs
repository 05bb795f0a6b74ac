namespace Cairn.Client;

/// <summary>Selects omap entries. Keys are compared by their bytes.</summary>
public sealed record OmapQuery
{
    /// <summary>The bytes that the keys must start with.</summary>
    public string Prefix { get; init; } = "";

    /// <summary>
    /// The key to continue after, in the direction of the listing, or null to start at the beginning.
    /// </summary>
    public string? After { get; init; }

    /// <summary>Whether to list in descending order.</summary>
    public bool Reverse { get; init; }

    /// <summary>Whether to return empty values instead of the stored ones.</summary>
    public bool KeysOnly { get; init; }
}
