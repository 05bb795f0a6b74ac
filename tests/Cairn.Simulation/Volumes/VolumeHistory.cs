namespace Cairn.Simulation.Volumes;

/// <summary>
/// What the model knows about one volume: its state in the catalog, and every value that each block may have had.
/// </summary>
internal sealed class VolumeHistory(long pool, string id, string name)
{
    private readonly List<BlockVersion>[] _versions =
    [
        .. Enumerable.Range(0, Blocks.Max).Select(static _ => new List<BlockVersion>()),
    ];
    private readonly List<(long At, int Period)> _takeovers = [];

    public long Pool => pool;

    public string Id => id;

    public string Name { get; set; } = name;

    /// <summary>The size in blocks.</summary>
    public int Size { get; set; }

    /// <summary>Increases whenever the lock is acquired, or a command replaces content.</summary>
    public int Period { get; set; }

    public bool HasStrictLock { get; set; }

    /// <summary>Whether it has ever had a strict lock.</summary>
    public bool HadStrictLock { get; set; }

    /// <summary>The number of break-lock commands. Each of them may allow stale guests to resume.</summary>
    public int LockBreaks { get; set; }

    public bool IsRemoved { get; set; }

    /// <summary>Whether an import or a restore has begun and not finished.</summary>
    public bool IsHalfDone { get; set; }

    /// <summary>The snapshot that it was cloned from, if any.</summary>
    public SnapshotModel? Parent { get; init; }

    public bool IsFlattened { get; set; }

    /// <summary>The last consistent content, while it is half done.</summary>
    public SnapshotModel? Undo { get; set; }

    /// <summary>
    /// The import that is in progress, with the snapshot that it is applied to and the one that it creates.
    /// </summary>
    public (ImageFile Image, SnapshotModel? Base, string NewSnapshot)? Import { get; set; }

    /// <summary>All snapshots that it has ever had.</summary>
    public List<SnapshotModel> Snapshots { get; } = [];

    /// <summary>All handles that it has ever had.</summary>
    public List<HandleModel> Handles { get; } = [];

    public void Add(int block, BlockVersion version) => _versions[block].Add(version);

    /// <summary>Records that a command has replaced the blocks from <paramref name="first"/> on.</summary>
    /// <param name="origin">
    /// The content of the blocks that <paramref name="image"/> does not have, or null for zeros.
    /// </param>
    public void Replace(long now, int size, SnapshotModel? origin = null, ImageFile? image = null, int first = 0)
    {
        (Size, Period) = (size, Period + 1);
        for (int block = first; block < Blocks.Max; block++)
        {
            long? tag = block < size ? image?.Tags[block] : 0;
            Add(
                block,
                new BlockVersion(now, tag ?? 0, tag is null && block < origin?.Size ? origin : null, period: Period)
            );
        }
    }

    /// <summary>
    /// Records that a takeover has completed, so that no write of an earlier period can take effect any more.
    /// </summary>
    public void CompleteTakeover(long now, int period) => _takeovers.Add((now, period));

    /// <summary>
    /// Returns the versions that explain a value, in order. There are none if the value is not permitted.
    /// </summary>
    /// <param name="from">Whatever was acknowledged or observed before this time is included.</param>
    /// <param name="acknowledgedBefore">Whatever was acknowledged before this time is included too.</param>
    /// <param name="until">Nothing that was sent after this time is included.</param>
    /// <param name="period">Nothing of a later period is included.</param>
    public List<BlockVersion> Explain(int block, long value, long from, long acknowledgedBefore, long until, int period)
    {
        (int, long) floor = _versions[block]
            .Where(v => v.Period <= period && (v.Observed < from || v.Acknowledged < acknowledgedBefore))
            .Max(static v => v.Order);
        return
        [
            .. _versions[block]
                .Where(v => v.Period <= period && v.Order.CompareTo(floor) >= 0 && v.Started < until && !v.IsLost)
                .Where(v => v.Matches(block, value))
                .OrderBy(static v => v.Order),
        ];
    }

    /// <summary>Draws the conclusions from a read that one of these versions has answered.</summary>
    public void Observe(int block, List<BlockVersion> candidates, long from, long now)
    {
        candidates[0].Observed = Math.Min(candidates[0].Observed, now);
        int settled = _takeovers.FindLast(t => t.At < from).Period;
        foreach (
            BlockVersion later in _versions[block]
                .Where(v => v.Period < settled && v.Order.CompareTo(candidates[^1].Order) > 0)
        )
        {
            later.IsLost = true;
        }
    }

    public string FormatBlock(int block) => $"its last versions are {string.Join(", ", _versions[block].TakeLast(6))}";

    public override string ToString() => $"volume {pool}/{Name} ({id[..6]})";
}
