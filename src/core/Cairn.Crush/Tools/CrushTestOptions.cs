namespace Cairn.Crush.Tools;

/// <summary>The options of <see cref="CrushTester"/>, which correspond to those of <c>crushtool --test</c>.</summary>
public sealed record CrushTestOptions
{
    /// <summary>
    /// The first rule id. If this or <see cref="MaxRule"/> is missing, every rule of the map is tested.
    /// </summary>
    public int? MinRule { get; init; }

    public int? MaxRule { get; init; }

    /// <summary>
    /// The first input. If this or <see cref="MaxX"/> is missing, the range is 0 to 1023, as in Ceph.
    /// </summary>
    public int? MinX { get; init; }

    public int? MaxX { get; init; }

    /// <summary>
    /// The smallest result size. If this or <see cref="MaxRep"/> is missing, the range is the rule's min_size to
    /// max_size.
    /// </summary>
    public int? MinRep { get; init; }

    public int? MaxRep { get; init; }

    /// <summary>If given, the input is hash2(x, pool id).</summary>
    public int? PoolId { get; init; }

    /// <summary>The 16.16 override weights, by device.</summary>
    public IReadOnlyDictionary<int, uint> Weights { get; init; } = new Dictionary<int, uint>();

    public bool ShowMappings { get; init; }

    public bool ShowBadMappings { get; init; }

    public bool ShowStatistics { get; init; }

    public bool ShowUtilization { get; init; }

    /// <summary>
    /// Whether to show utilization including devices with no stored or expected data. <see cref="ShowUtilization"/>
    /// takes precedence if both are set.
    /// </summary>
    public bool ShowUtilizationAll { get; init; }

    /// <summary>Whether to print a histogram of how many tries it took to choose an item.</summary>
    public bool ShowChooseTries { get; init; }
}
