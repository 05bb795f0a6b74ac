using Cairn.Objects;

namespace Cairn.Pg.Log;

/// <summary>Computes the union of the parts of one object that several changes touched.</summary>
internal sealed class ObjectChangesBuilder
{
    private readonly List<DataRange> _data = [];

    /// <summary>Null once a change with unknown keys has been added.</summary>
    private List<string>? _omapKeys = [];

    public bool HasXattrs { get; set; }

    public bool HasOmap { get; set; }

    public void Add(DataRange range)
    {
        if (range.Length > 0)
        {
            _data.Add(range);
        }
    }

    public void Add(ObjectChanges changes)
    {
        _data.AddRange(changes.Data);
        HasXattrs |= changes.HasXattrs;
        HasOmap |= changes.HasOmap;
        _omapKeys = changes is { HasOmap: true, OmapKeys: null } ? null : _omapKeys;
        _omapKeys?.AddRange(changes.OmapKeys ?? []);
    }

    /// <param name="maxRanges">
    /// If there are more ranges than this, they are merged into one that covers them all.
    /// </param>
    public ObjectChanges Build(int maxRanges = int.MaxValue)
    {
        _data.Sort(static (a, b) => a.From.CompareTo(b.From));
        var joined = new List<DataRange>();
        foreach (DataRange next in _data)
        {
            if (joined.Count > 0 && next.From <= joined[^1].To)
            {
                joined[^1] = new DataRange(joined[^1].From, Math.Max(joined[^1].To, next.To));
            }
            else
            {
                joined.Add(next);
            }
        }

        return new ObjectChanges(
            joined.Count > maxRanges ? [new DataRange(joined[0].From, joined[^1].To)] : joined,
            HasXattrs,
            HasOmap
        ).WithOmapKeys(_omapKeys is [_, ..] ? [.. _omapKeys.Distinct().Order(Utf8Order.Instance)] : null);
    }
}
