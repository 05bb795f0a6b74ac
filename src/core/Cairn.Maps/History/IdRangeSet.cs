using System.Collections.Immutable;
using Cairn.Maps.Codecs;

namespace Cairn.Maps.History;

/// <summary>
/// A set of IDs stored as ranges. Pool IDs are assigned in ascending order, so the removed pools form at most one more
/// range than there are remaining pools.
/// </summary>
public sealed class IdRangeSet
{
    private IdRangeSet(ImmutableArray<(long First, long Last)> all) => All = all;

    public static IdRangeSet None { get; } = new([]);

    /// <summary>The ranges, in ascending order and with gaps between them.</summary>
    public ImmutableArray<(long First, long Last)> All { get; }

    public bool Contains(long id)
    {
        foreach ((long first, long last) in All)
        {
            if (id <= last)
            {
                return id >= first;
            }
        }

        return false;
    }

    public IdRangeSet Add(long id)
    {
        if (Contains(id))
        {
            return this;
        }

        int at = 0;
        while (at < All.Length && All[at].Last < id)
        {
            at++;
        }

        (long First, long Last) range = (id, id);
        ImmutableArray<(long First, long Last)> all = All;
        if (at < all.Length && all[at].First == id + 1)
        {
            range.Last = all[at].Last;
            all = all.RemoveAt(at);
        }

        if (at > 0 && all[at - 1].Last == id - 1)
        {
            range.First = all[--at].First;
            all = all.RemoveAt(at);
        }

        return new IdRangeSet(all.Insert(at, range));
    }

    internal IEnumerable<long> ToWire() => All.SelectMany(static r => new[] { r.First, r.Last });

    /// <exception cref="MapFormatException">The bounds do not form ascending ranges.</exception>
    internal static IdRangeSet FromWire(IReadOnlyList<long> bounds)
    {
        if (bounds.Count == 0)
        {
            return None;
        }

        var all = ImmutableArray.CreateBuilder<(long First, long Last)>(bounds.Count / 2);
        for (int i = 0; i < bounds.Count; i += 2)
        {
            if (i + 1 == bounds.Count || bounds[i] > bounds[i + 1] || (i > 0 && bounds[i - 1] >= bounds[i] - 1))
            {
                throw new MapFormatException($"invalid pool ID ranges: {string.Join(", ", bounds)}");
            }

            all.Add((bounds[i], bounds[i + 1]));
        }

        return new IdRangeSet(all.MoveToImmutable());
    }
}
