using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Storage;

/// <summary>A PG as its collection has it.</summary>
/// <param name="Epoch">The newest map it had acted on.</param>
/// <param name="PgNum">Of its pool in that map; 0 if an older program stored it.</param>
internal sealed record StoredPg(
    PgInfo Info, Maps.Epoch Epoch, uint PgNum, PastIntervals Past, PgLog Log, MissingSet Missing, Scrub.ScrubFindings Findings = default);
