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
        if (changes.OmapKeys is not null)
        {
            _omapKeys?.AddRange(changes.OmapKeys);
        }
        else if (changes.HasOmap)
        {
            _omapKeys = null;
        }
    }

    /// <param name="maxRanges">
    /// If there are more ranges than this, they are merged into one that covers them all.
    /// </param>
    public ObjectChanges Build(int maxRanges = int.MaxValue)
    {
        List<DataRange> joined = JoinRanges();
        IReadOnlyList<DataRange> ranges = joined;
        if (joined.Count > maxRanges)
        {
            ranges = [new DataRange(joined[0].From, joined[^1].To)];
        }

        var changes = new ObjectChanges(ranges, HasXattrs, HasOmap);
        return changes.WithOmapKeys(GetSortedOmapKeys());
    }

    /// <summary>Sorts the ranges, and joins those that overlap or are adjacent.</summary>
    private List<DataRange> JoinRanges()
    {
        _data.Sort(static (a, b) => a.From.CompareTo(b.From));
        var joined = new List<DataRange>();
        foreach (DataRange next in _data)
        {
            if (joined.Count > 0 && next.From <= joined[^1].To)
            {
                DataRange last = joined[^1];
                joined[^1] = new DataRange(last.From, Math.Max(last.To, next.To));
            }
            else
            {
                joined.Add(next);
            }
        }

        return joined;
    }

    /// <returns>Null if the changed keys are unknown, or if there are none.</returns>
    private IReadOnlyList<string>? GetSortedOmapKeys()
    {
        if (_omapKeys is null || _omapKeys.Count == 0)
        {
            return null;
        }

        return [.. _omapKeys.Distinct().Order(Utf8Order.Instance)];
    }
}
