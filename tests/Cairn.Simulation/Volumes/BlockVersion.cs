namespace Cairn.Simulation.Volumes;

/// <summary>
/// One value that a block was given, or may have been given. Times are ticks of <see cref="CatalogModel.Tick"/>.
/// </summary>
/// <param name="origin">
/// The snapshot whose block this is, for a clone or a restore. Otherwise the value is <paramref name="tag"/>.
/// </param>
/// <param name="writer">The handle that wrote it, or null if a command did so in <paramref name="period"/>.</param>
internal sealed class BlockVersion(
    long started,
    long tag,
    SnapshotModel? origin = null,
    HandleModel? writer = null,
    int period = 0
)
{
    public const long Never = long.MaxValue;

    public long Started => started;

    public SnapshotModel? Origin => origin;

    public bool IsShared => writer?.IsShared == true;

    /// <summary>See <see cref="VolumeHistory.Period"/>.</summary>
    public int Period => writer?.Period ?? period;

    /// <summary>
    /// The order in which versions take effect: by owner of the lock, and for each owner in the order of its calls.
    /// </summary>
    public (int Period, long Started) Order => (Period, started);

    public long Acknowledged { get; set; } = writer is null ? started : Never;

    /// <summary>When a read first showed that this version, or a later one, had taken effect.</summary>
    public long Observed { get; set; } = Never;

    /// <summary>Whether a read showed that it had not taken effect by the time that its writer was fenced.</summary>
    public bool IsLost { get; set; }

    /// <summary>Whether this version can explain that a read of the block returned the value.</summary>
    public bool Matches(int block, long value) => origin is null ? value == tag : origin.Permits(block, value);

    public override string ToString()
    {
        string content = origin is null ? $"{tag}" : $"@{origin.Id}";
        string periodText = Period == HandleModel.NoPeriod ? "none" : $"{Period}";
        string acknowledged = Acknowledged == Never ? "" : $", acknowledged {Acknowledged}";
        string observed = Observed == Never ? "" : $", seen {Observed}";
        string lost = IsLost ? ", lost" : "";
        return $"{content} (period {periodText}, sent {started}{acknowledged}{observed}{lost})";
    }
}
