namespace Cairn.Simulation.Volumes;

/// <summary>
/// The model of a snapshot. Concurrent writes may or may not be in it, so the first read of a block decides that
/// block's value for good.
/// </summary>
internal sealed class SnapshotModel
{
    private readonly long?[] _values = new long?[Blocks.Max];
    private readonly List<SnapshotModel> _group;
    private readonly long _created;
    private readonly int _period;

    /// <summary>
    /// When the last write in the group was sent. Whatever was acknowledged before must be in the group too.
    /// </summary>
    private long _instant;

    /// <param name="group">The snapshots that are the same instant as this one. It adds itself.</param>
    public SnapshotModel(VolumeHistory volume, ulong id, long now, List<SnapshotModel> group)
    {
        (Volume, Id, Size, _period, _created, _instant, _group) = (
            volume,
            id,
            volume.Size,
            volume.Period,
            now,
            now,
            group
        );
        group.Add(this);
        volume.Snapshots.Add(this);
    }

    public VolumeHistory Volume { get; }

    public ulong Id { get; }

    /// <summary>The size in blocks.</summary>
    public int Size { get; }

    public string Name { get; set; } = "";

    /// <summary>Whether it must exist until an administrator removes it.</summary>
    public bool IsPermanent { get; set; }

    /// <summary>Whether a schedule created it, in which case it does not order the writes of shared writers.</summary>
    public bool IsScheduled { get; init; }

    public bool IsRemoved { get; set; }

    /// <summary>No write that was sent after this time is in it.</summary>
    public long Until { get; set; } = BlockVersion.Never;

    public bool Permits(int block, long value) =>
        _values[block] is { } known ? known == value : Explain(block, value).Count > 0;

    /// <returns>The violation, or null.</returns>
    public (string Property, string Text)? Observe(int block, long value)
    {
        if (_values[block] is { } known)
        {
            return known == value
                ? null
                : ("snapshots never change", $"block {block} of {this} was {known}, and is now {value}");
        }

        List<BlockVersion> candidates = Explain(block, value);
        if (candidates.Count == 0)
        {
            return ("a snapshot is one instant", Format(block, value));
        }

        _values[block] = value;
        return (candidates is [{ Origin: { } origin }] ? origin.Observe(block, value) : null)
            ?? (
                IsScheduled && candidates.Exists(static v => v.IsShared)
                    ? null
                    : AdvanceInstant(candidates.Min(static v => v.Started))
            );
    }

    public override string ToString() => $"snapshot {Id} of {Volume}";

    private (string, string)? AdvanceInstant(long sent)
    {
        if (sent <= _instant)
        {
            return null;
        }

        _group.ForEach(s => s._instant = sent);
        return _group
            .SelectMany(static s =>
                Enumerable
                    .Range(0, s.Size)
                    .Where(b => s._values[b] is { } v && s.Explain(b, v).Count == 0)
                    .Select(b => ((string, string)?)("a snapshot is one instant", s.Format(b, s._values[b]!.Value)))
            )
            .FirstOrDefault();
    }

    private List<BlockVersion> Explain(int block, long value) =>
        Volume.Explain(block, value, _created, _instant, Until, _period);

    private string Format(int block, long value) =>
        $"block {block} of {this} (period {_period}, created {_created}, not before {_instant}) is {value}; {Volume.FormatBlock(block)}";
}
