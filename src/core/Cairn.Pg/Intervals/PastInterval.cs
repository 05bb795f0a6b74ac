using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Pg.Intervals;

/// <summary>An interval that has ended.</summary>
/// <param name="MaybeWentRw">
/// Whether the interval may have accepted writes: it had enough members, and its primary's up_thru falls within it.
/// </param>
public sealed record PastInterval(
    Epoch First,
    Epoch Last,
    ImmutableArray<OsdId> Up,
    ImmutableArray<OsdId> Acting,
    OsdId Primary,
    bool MaybeWentRw
)
{
    /// <summary>
    /// Whether the maps of these epochs have been trimmed. Any OSD may then have served the PG, in any number of
    /// intervals.
    /// </summary>
    public bool IsUnknown => MaybeWentRw && Acting.IsEmpty;

    public static PastInterval CreateUnknown(Epoch first, Epoch last) =>
        new(first, last, [], [], OsdId.NoPrimary, MaybeWentRw: true);
}
