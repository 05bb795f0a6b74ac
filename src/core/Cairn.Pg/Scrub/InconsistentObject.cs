using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Pg.Scrub;

/// <summary>An object whose replicas differ.</summary>
/// <param name="AuthoritativeOsd">
/// The OSD with the authoritative copy, or null if no copy is intact or none should exist.
/// </param>
/// <param name="Version">The version of the authoritative copy.</param>
/// <param name="ErrorsByOsd">The inconsistent replicas and their errors, sorted by OSD.</param>
public sealed record InconsistentObject(
    ObjectId Object,
    PeerId? AuthoritativeOsd,
    Eversion Version,
    ImmutableSortedDictionary<PeerId, ScrubErrors> ErrorsByOsd
)
{
    /// <summary>Whether the replicas differ only in their data, which only a deep scrub reads.</summary>
    public bool IsDeepOnly =>
        ErrorsByOsd.Values.All(static e => (e & ~(ScrubErrors.ReadError | ScrubErrors.DataMismatch)) == 0);

    public override string ToString() =>
        $"{Object}: {string.Join(", ", ErrorsByOsd.Select(static b => $"{b.Key} {b.Value}"))}; "
        + (
            AuthoritativeOsd is { } good
                ? $"authoritative copy on {good} at version {Version}"
                : "no authoritative copy to repair from"
        );
}
