using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Pg.Intervals;

/// <summary>A range of epochs in which the same OSDs served the PG in the same roles.</summary>
public sealed record Interval(Epoch Since, ImmutableArray<OsdId> Up, OsdId UpPrimary, ImmutableArray<OsdId> Acting, OsdId Primary)
{
    /// <summary>The number of acting OSDs, not counting empty positions in <see cref="Acting"/>.</summary>
    public int ActingCount
    {
        get
        {
            int count = 0;
            foreach (OsdId osd in Acting)
            {
                count += osd.IsValid ? 1 : 0;
            }

            return count;
        }
    }

    public bool HasSameMembers(PgMapping mapping) =>
        Primary == mapping.ActingPrimary && UpPrimary == mapping.UpPrimary
        && Up.AsSpan().SequenceEqual(mapping.Up.AsSpan()) && Acting.AsSpan().SequenceEqual(mapping.Acting.AsSpan());

    public bool IsMember(OsdId osd) => Acting.Contains(osd) || Up.Contains(osd);

    public override string ToString() =>
        $"{Since} up [{string.Join(',', Up.Select(o => o.Value))}] acting [{string.Join(',', Acting.Select(o => o.Value))}] "
        + $"primary {Primary}";
}
