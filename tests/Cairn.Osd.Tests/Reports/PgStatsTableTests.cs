using Cairn.Maps;
using Cairn.Osd.Reports;
using Cairn.Pg;
using Cairn.Pg.Info;

namespace Cairn.Osd.Tests.Reports;

public sealed class PgStatsTableTests
{
    private static readonly PgId Pg = new(1, 0);

    /// <summary>Each PG counts from the moment this OSD became its primary.</summary>
    [Fact]
    public void Recovery_totals_never_decrease()
    {
        PgStatsTable table = new();
        table.Publish(CreateStats(Pg, objects: 5));
        table.Publish(CreateStats(Pg, objects: 8));
        table.Publish(CreateStats(new PgId(1, 1), objects: 1));
        Assert.Equal((9L, 900L), table.Recovered);

        table.Publish(CreateStats(Pg, objects: 2));
        Assert.Equal((11L, 1100L), table.Recovered);
        table.Remove(Pg);
        Assert.Equal((11L, 1100L), table.Recovered);
    }

    private static PgStats CreateStats(PgId pg, long objects) =>
        new()
        {
            Pg = pg,
            ReportedBy = new OsdId(0),
            State = "active",
            RecoveredObjects = objects,
            RecoveredBytes = 100 * objects,
        };
}
