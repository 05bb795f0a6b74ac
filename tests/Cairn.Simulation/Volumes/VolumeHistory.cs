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
    private readonly List<Takeover> _takeovers = [];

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

    public bool IsRemoved { get; set; }

    /// <summary>Whether an import or a restore has begun and not finished.</summary>
    public bool IsHalfDone { get; set; }

    /// <summary>The snapshot that it was cloned from, if any.</summary>
    public SnapshotModel? Parent { get; init; }

    public bool IsFlattened { get; set; }

    /// <summary>The last consistent content, while it is half done.</summary>
    public SnapshotModel? Undo { get; set; }

    /// <summary>The import that is in progress, if any.</summary>
    public ImportJob? Import { get; set; }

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
        Size = size;
        Period++;
        for (int block = first; block < Blocks.Max; block++)
        {
            long? tag = block < size ? image?.Tags[block] : 0;
            bool isFromOrigin = tag is null && origin is not null && block < origin.Size;
            Add(block, new BlockVersion(now, tag ?? 0, isFromOrigin ? origin : null, period: Period));
        }
    }

    /// <summary>
    /// Records that a takeover has completed, so that no write of an earlier period can take effect any more.
    /// </summary>
    public void CompleteTakeover(long now, int period) => _takeovers.Add(new Takeover(now, period));

    /// <summary>
    /// Returns the versions that explain a value, in order. There are none if the value is not permitted.
    /// </summary>
    /// <param name="from">Whatever was acknowledged or observed before this time is included.</param>
    /// <param name="acknowledgedBefore">Whatever was acknowledged before this time is included too.</param>
    /// <param name="until">Nothing that was sent after this time is included.</param>
    /// <param name="period">Nothing of a later period is included.</param>
    public List<BlockVersion> Explain(int block, long value, long from, long acknowledgedBefore, long until, int period)
    {
        IEnumerable<BlockVersion> visible = _versions[block].Where(version => version.Period <= period);

        // The newest version that is certain to have taken effect has overwritten all versions before it.
        (int Period, long Started) floor = visible.Where(HasTakenEffect).Max(static version => version.Order);
        IEnumerable<BlockVersion> candidates = visible.Where(version =>
            IsPossible(version) && version.Matches(block, value)
        );
        return [.. candidates.OrderBy(static version => version.Order)];

        bool HasTakenEffect(BlockVersion version) =>
            version.Observed < from || version.Acknowledged < acknowledgedBefore;

        bool IsPossible(BlockVersion version) =>
            version.Order.CompareTo(floor) >= 0 && version.Started < until && !version.IsLost;
    }

    /// <summary>Draws the conclusions from a read that one of these versions has answered.</summary>
    public void Observe(int block, List<BlockVersion> candidates, long from, long now)
    {
        BlockVersion oldest = candidates[0];
        oldest.Observed = Math.Min(oldest.Observed, now);

        // The writers of the periods before a completed takeover are fenced. Any of their writes that is newer than
        // what the read has returned can therefore never take effect.
        BlockVersion newest = candidates[^1];
        int firstUnfencedPeriod = _takeovers.FindLast(takeover => takeover.At < from).Period;
        foreach (BlockVersion version in _versions[block])
        {
            if (version.Period < firstUnfencedPeriod && version.Order.CompareTo(newest.Order) > 0)
            {
                version.IsLost = true;
            }
        }
    }

    public string FormatBlock(int block) => $"its last versions are {string.Join(", ", _versions[block].TakeLast(6))}";

    public override string ToString() => $"volume {pool}/{Name} ({id[..6]})";

    /// <param name="Image">The file that is being imported.</param>
    /// <param name="Base">The snapshot that the file is applied to, if any.</param>
    /// <param name="NewSnapshot">The name of the snapshot that the import creates, or an empty string.</param>
    internal sealed record ImportJob(ImageFile Image, SnapshotModel? Base, string NewSnapshot);

    private readonly record struct Takeover(long At, int Period);
}
