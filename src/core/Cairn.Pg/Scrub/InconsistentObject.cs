using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Pg.Scrub;

/// <summary>An object whose copies differ.</summary>
/// <param name="Good">Describes the copy that the others are compared with. It is null if no copy is good, or none should exist.</param>
/// <param name="Version">Of the good copy.</param>
/// <param name="Bad">The copies that differ, and in what. Sorted by OSD.</param>
public sealed record InconsistentObject(ObjectId Object, OsdId? Good, Eversion Version, ImmutableSortedDictionary<OsdId, ScrubErrors> Bad)
{
    /// <summary>Whether the copies differ only in their data, which only a deep scrub reads.</summary>
    public bool IsInDataOnly => Bad.Values.All(static e => (e & ~(ScrubErrors.ReadError | ScrubErrors.DataMismatch)) == 0);

    public override string ToString() =>
        $"{Object}: {string.Join(", ", Bad.Select(static b => $"{b.Key} {b.Value}"))}; "
        + (Good is { } good ? $"{good} has {Version}" : "no copy to repair from");
}
