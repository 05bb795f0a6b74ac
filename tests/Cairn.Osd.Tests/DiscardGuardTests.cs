using Cairn.Common;
using Cairn.Maps.Stats;
using Cairn.Osd.Commands;

namespace Cairn.Osd.Tests;

public sealed class DiscardGuardTests
{
    [Theory]
    [InlineData("active+undersized+degraded", 0, 2, false)]
    [InlineData("active+undersized+degraded", 0, -1, false)]
    [InlineData("active+clean", 0, 0, true)]
    [InlineData("stale+active+clean", 0, 2, true)]
    [InlineData("undersized+degraded+peered", 0, 2, true)]
    [InlineData("active+undersized+inconsistent", 0, 2, true)]
    [InlineData("active+recovery_wait+degraded", 1, 2, true)]
    public void A_PG_needs_an_OSD_unless_it_is_active_and_complete_without_it(string state, uint unfound, int peer, bool needs)
    {
        PgStat pg = new() { State = state, ObjectsUnfound = unfound, Acting = { 1, peer } };
        Assert.Equal(needs, DiscardGuard.MayNeed(pg, EntityName.Osd(0)));
    }
}
