namespace Cairn.Crush;

/// <summary>
/// The parameters of the mapping algorithm. Clients and OSDs must agree on them, so they are part of the map.
/// </summary>
public sealed record CrushTunables
{
    public int ChooseLocalTries { get; init; }

    public int ChooseLocalFallbackTries { get; init; }

    /// <summary>How many times a full descent is retried. The mapper makes one more attempt than this.</summary>
    public int ChooseTotalTries { get; init; } = 50;

    public int ChooseLeafDescendOnce { get; init; } = 1;

    public int ChooseLeafVaryR { get; init; } = 1;

    public int ChooseLeafStable { get; init; } = 1;

    /// <summary>
    /// How the straw lengths of <see cref="BucketAlgorithm.Straw"/> are computed from weights. Version 0 has known
    /// flaws, which version 1 fixes.
    /// </summary>
    public int StrawCalcVersion { get; init; } = 1;

    /// <summary>A bit set of the algorithms that new buckets may use. Kept for the text format.</summary>
    public int AllowedBucketAlgorithms { get; init; } = ModernAlgorithms;

    /// <summary>
    /// The algorithms that Ceph allows in new maps: uniform, list, straw and straw2. The legacy set, 22, excludes
    /// straw2.
    /// </summary>
    public const int ModernAlgorithms = (1 << 1) | (1 << 2) | (1 << 4) | (1 << 5);

    public const int LegacyAlgorithms = (1 << 1) | (1 << 2) | (1 << 4);

    /// <summary>The tunables that apply when a map's text specifies none.</summary>
    public static CrushTunables Legacy { get; } = CreateProfile(2, 5, 19, 0, 0, 0, 0, LegacyAlgorithms);

    public static CrushTunables Argonaut => Legacy;

    public static CrushTunables Bobtail { get; } = CreateProfile(0, 0, 50, 1, 0, 0, 0, LegacyAlgorithms);

    public static CrushTunables Firefly { get; } = CreateProfile(0, 0, 50, 1, 1, 0, 0, LegacyAlgorithms);

    public static CrushTunables Hammer { get; } = CreateProfile(0, 0, 50, 1, 1, 0, 1, ModernAlgorithms);

    public static CrushTunables Jewel { get; } = CreateProfile(0, 0, 50, 1, 1, 1, 1, ModernAlgorithms);

    /// <summary>The tunables of a new map.</summary>
    public static CrushTunables Optimal => Jewel;

    /// <summary>Returns the named profile of <c>crush tunables NAME</c>, or null.</summary>
    public static CrushTunables? FindProfile(string name) =>
        name switch
        {
            "legacy" or "argonaut" => Argonaut,
            "bobtail" => Bobtail,
            "firefly" => Firefly,
            "hammer" => Hammer,
            "jewel" or "optimal" or "default" => Jewel,
            _ => null,
        };

    private static CrushTunables CreateProfile(
        int localTries,
        int fallback,
        int total,
        int once,
        int varyR,
        int stable,
        int straw,
        int algorithms
    ) =>
        new()
        {
            ChooseLocalTries = localTries,
            ChooseLocalFallbackTries = fallback,
            ChooseTotalTries = total,
            ChooseLeafDescendOnce = once,
            ChooseLeafVaryR = varyR,
            ChooseLeafStable = stable,
            StrawCalcVersion = straw,
            AllowedBucketAlgorithms = algorithms,
        };
}
