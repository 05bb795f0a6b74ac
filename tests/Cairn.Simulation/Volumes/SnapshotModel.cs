using Cairn.Simulation.Checkers;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// The model of a snapshot. Concurrent writes may or may not be in it, so the first read of a block decides that
/// block's value for good.
/// </summary>
internal sealed class SnapshotModel
{
    private const string OneInstant = "a snapshot is one instant";

    /// <summary>The value of each block, or null until it has been read.</summary>
    private readonly long?[] _values = new long?[Blocks.Max];

    private readonly List<SnapshotModel> _group;
    private readonly long _created;
    private readonly int _period;

    /// <summary>
    /// When the last write in the group was sent. Whatever was acknowledged before must be in the group too.
    /// </summary>
    private long _instant;

    private SnapshotModel(VolumeHistory volume, ulong id, long now, List<SnapshotModel> group)
    {
        Volume = volume;
        Id = id;
        Size = volume.Size;
        _period = volume.Period;
        _created = now;
        _instant = now;
        _group = group;
    }

    public VolumeHistory Volume { get; }

    public ulong Id { get; }

    /// <summary>The size in blocks.</summary>
    public int Size { get; }

    public string Name { get; set; } = "";

    /// <summary>Whether it must exist until an administrator removes it.</summary>
    public bool IsPermanent { get; set; }

    /// <summary>Whether a schedule created it, in which case it does not order the writes of shared writers.</summary>
    public bool IsScheduled { get; set; }

    public bool IsRemoved { get; set; }

    /// <summary>No write that was sent after this time is in it.</summary>
    public long Until { get; set; } = BlockVersion.Never;

    /// <summary>Creates a snapshot, and adds it to the volume and to its group.</summary>
    /// <param name="group">The snapshots that are the same instant as the new one.</param>
    public static SnapshotModel AddTo(VolumeHistory volume, ulong id, long now, List<SnapshotModel> group)
    {
        var snapshot = new SnapshotModel(volume, id, now, group);
        group.Add(snapshot);
        volume.Snapshots.Add(snapshot);
        return snapshot;
    }

    /// <summary>Whether the block may have the value. Unlike <see cref="Observe"/>, this decides nothing.</summary>
    public bool Permits(int block, long value)
    {
        long? known = _values[block];
        return known is null ? Explain(block, value).Count > 0 : known == value;
    }

    /// <summary>Checks a value that was read from the block, and requires it of all later reads.</summary>
    /// <returns>The violation, or null.</returns>
    public Violation? Observe(int block, long value)
    {
        long? known = _values[block];
        if (known == value)
        {
            return null;
        }

        if (known is not null)
        {
            return new Violation("snapshots never change", $"block {block} of {this} was {known}, and is now {value}");
        }

        List<BlockVersion> candidates = Explain(block, value);
        if (candidates.Count == 0)
        {
            return new Violation(OneInstant, Format(block, value));
        }

        _values[block] = value;

        // If the value can only have come from another snapshot, this is a read of that snapshot too.
        SnapshotModel? origin = candidates.Count == 1 ? candidates[0].Origin : null;
        Violation? violation = origin?.Observe(block, value);
        if (violation is not null)
        {
            return violation;
        }

        if (IsScheduled && candidates.Exists(static version => version.IsShared))
        {
            return null;
        }

        long earliestSent = candidates.Min(static version => version.Started);
        return AdvanceInstant(earliestSent);
    }

    public override string ToString() => $"snapshot {Id} of {Volume}";

    /// <summary>Records that the group contains a write that was sent at this time.</summary>
    /// <returns>A violation if a value that was read earlier does not fit the new instant, or null.</returns>
    private Violation? AdvanceInstant(long sent)
    {
        if (sent <= _instant)
        {
            return null;
        }

        foreach (SnapshotModel member in _group)
        {
            member._instant = sent;
        }

        foreach (SnapshotModel member in _group)
        {
            Violation? violation = member.RecheckKnownValues();
            if (violation is not null)
            {
                return violation;
            }
        }

        return null;
    }

    private Violation? RecheckKnownValues()
    {
        for (int block = 0; block < Size; block++)
        {
            long? known = _values[block];
            if (known is not null && Explain(block, known.Value).Count == 0)
            {
                return new Violation(OneInstant, Format(block, known.Value));
            }
        }

        return null;
    }

    private List<BlockVersion> Explain(int block, long value) =>
        Volume.Explain(block, value, from: _created, acknowledgedBefore: _instant, Until, _period);

    private string Format(int block, long value) =>
        $"block {block} of {this} (period {_period}, created {_created}, not before {_instant}) is {value}; "
        + Volume.FormatBlock(block);
}
