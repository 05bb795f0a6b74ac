namespace Cairn.Crush;

/// <summary>
/// The parameters of the mapping algorithm. Clients and OSDs must agree on them, so they are part of the map.
/// </summary>
public sealed record CrushTunables
{
    /// <summary>How many times a collision is retried in the same bucket before the descent starts over.</summary>
    public int ChooseLocalTries { get; init; }

    /// <summary>
    /// If this is not 0, a bucket in which the choice keeps failing is searched exhaustively before the descent starts
    /// over.
    /// </summary>
    public int ChooseLocalFallbackTries { get; init; }

    /// <summary>How many times a full descent is retried. The mapper makes one more attempt than this.</summary>
    public int ChooseTotalTries { get; init; } = 50;

    /// <summary>
    /// If this is not 0, <c>chooseleaf firstn</c> descends only once from a chosen bucket to a device.
    /// </summary>
    public int ChooseLeafDescendOnce { get; init; } = 1;

    /// <summary>
    /// If this is not 0, the device that <c>chooseleaf firstn</c> picks in a bucket depends on the attempt that chose
    /// the bucket.
    /// </summary>
    public int ChooseLeafVaryR { get; init; } = 1;

    /// <summary>
    /// If this is not 0, the device that <c>chooseleaf firstn</c> picks in a bucket does not depend on the bucket's
    /// position in the result.
    /// </summary>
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
    public const int ModernAlgorithms = LegacyAlgorithms | (1 << (int)BucketAlgorithm.Straw2);

    public const int LegacyAlgorithms =
        (1 << (int)BucketAlgorithm.Uniform) | (1 << (int)BucketAlgorithm.List) | (1 << (int)BucketAlgorithm.Straw);

    /// <summary>The tunables that apply when a map's text specifies none.</summary>
    public static CrushTunables Legacy { get; } =
        new()
        {
            ChooseLocalTries = 2,
            ChooseLocalFallbackTries = 5,
            ChooseTotalTries = 19,
            ChooseLeafDescendOnce = 0,
            ChooseLeafVaryR = 0,
            ChooseLeafStable = 0,
            StrawCalcVersion = 0,
            AllowedBucketAlgorithms = LegacyAlgorithms,
        };

    public static CrushTunables Argonaut => Legacy;

    public static CrushTunables Bobtail { get; } =
        Legacy with
        {
            ChooseLocalTries = 0,
            ChooseLocalFallbackTries = 0,
            ChooseTotalTries = 50,
            ChooseLeafDescendOnce = 1,
        };

    public static CrushTunables Firefly { get; } = Bobtail with { ChooseLeafVaryR = 1 };

    public static CrushTunables Hammer { get; } =
        Firefly with
        {
            StrawCalcVersion = 1,
            AllowedBucketAlgorithms = ModernAlgorithms,
        };

    public static CrushTunables Jewel { get; } = Hammer with { ChooseLeafStable = 1 };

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
}
