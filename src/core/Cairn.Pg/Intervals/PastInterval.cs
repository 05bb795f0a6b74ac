using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Pg.Intervals;

/// <summary>An interval that is over.</summary>
/// <param name="MaybeWentRw">Whether it may have accepted writes: enough members, and its primary's up_thru reached into it.</param>
public sealed record PastInterval(
    Epoch First, Epoch Last, ImmutableArray<OsdId> Up, ImmutableArray<OsdId> Acting, OsdId Primary, bool MaybeWentRw)
{
    /// <summary>Whether the maps of these epochs are gone. Any OSD may then have served the PG, in any number of intervals.</summary>
    public bool IsUnknown => MaybeWentRw && Acting.IsEmpty;

    public static PastInterval Unknown(Epoch first, Epoch last) => new(first, last, [], [], OsdId.Nobody, MaybeWentRw: true);
}
