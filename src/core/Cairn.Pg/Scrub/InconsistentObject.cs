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
    private const ScrubErrors DeepOnlyErrors = ScrubErrors.ReadError | ScrubErrors.DataMismatch;

    /// <summary>Whether the replicas differ only in their data, which only a deep scrub reads.</summary>
    public bool IsDeepOnly => ErrorsByOsd.Values.All(static errors => (errors & ~DeepOnlyErrors) == ScrubErrors.None);

    /// <summary>
    /// The bad shards whose readable blocks are right. A repair keeps them in use instead of marking them missing.
    /// </summary>
    public ImmutableSortedSet<PeerId> UsableShards { get; init; } = [];

    /// <summary>Whether the copies are those of a removed object, which a repair removes.</summary>
    public bool ShouldNotExist => ErrorsByOsd.Values.All(static errors => errors == ScrubErrors.Unexpected);

    /// <summary>Whether a repair can resolve the inconsistency. If not, the object must be rewritten or removed.</summary>
    public bool IsRepairable => AuthoritativeOsd is not null || ShouldNotExist;

    public override string ToString()
    {
        string errors = string.Join(", ", ErrorsByOsd.Select(static copy => $"{copy.Key} {copy.Value}"));
        string source = AuthoritativeOsd is PeerId osd
            ? $"authoritative copy on {osd} at version {Version}"
            : "no authoritative copy to repair from";
        return $"{Object}: {errors}; {source}";
    }
}
