using System.Collections.Immutable;

namespace Cairn.Maps;

/// <summary>
/// The OSDs that store a PG. The up set is the result of CRUSH and upmaps, without down OSDs. The acting set currently
/// serves the PG, and differs under <c>pg_temp</c>.
/// </summary>
public sealed record PgMapping(
    ImmutableArray<OsdId> Up,
    OsdId UpPrimary,
    ImmutableArray<OsdId> Acting,
    OsdId ActingPrimary
);
