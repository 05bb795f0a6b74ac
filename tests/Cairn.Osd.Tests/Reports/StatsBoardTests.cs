using Cairn.Maps;
using Cairn.Osd.Reports;
using Cairn.Pg;
using Cairn.Pg.Info;

namespace Cairn.Osd.Tests.Reports;

public sealed class StatsBoardTests
{
    private static readonly PgId s_pg = new(1, 0);

    /// <summary>Each PG counts from the moment at which this OSD became its primary.</summary>
    [Fact]
    public void What_was_recovered_only_grows()
    {
        StatsBoard board = new();
        board.Publish(Stats(s_pg, objects: 5));
        board.Publish(Stats(s_pg, objects: 8));
        board.Publish(Stats(new PgId(1, 1), objects: 1));
        Assert.Equal((9L, 900L), board.Recovered);

        board.Publish(Stats(s_pg, objects: 2));
        Assert.Equal((11L, 1100L), board.Recovered);
        board.Forget(s_pg);
        Assert.Equal((11L, 1100L), board.Recovered);
    }

    private static PgStats Stats(PgId pg, long objects) =>
        new() { Pg = pg, ReportedBy = new OsdId(0), State = "active", RecoveredObjects = objects, RecoveredBytes = 100 * objects };
}
