using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Storage;

/// <summary>A PG as it is stored in its collection.</summary>
/// <param name="Epoch">The epoch of the newest map that the PG had acted on.</param>
/// <param name="PgNum">The pool's pg_num in that map.</param>
internal sealed record StoredPg(
    PgInfo Info,
    Maps.Epoch Epoch,
    uint PgNum,
    PastIntervals Past,
    PgLog Log,
    MissingSet Missing,
    Scrub.ScrubFindings Findings = default
);
