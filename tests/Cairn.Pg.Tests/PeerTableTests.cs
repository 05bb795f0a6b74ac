using Cairn.Maps;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Peering;

namespace Cairn.Pg.Tests;

public sealed class PeerTableTests
{
    /// <summary>Recording a loss creates an epoch, so the objects were no longer unfound when they were to be deleted.</summary>
    [Theory]
    [InlineData(7, true)]
    [InlineData(8, false)]
    public void A_stray_that_repeats_its_info_still_lacks_the_objects_that_it_did_not_have(ulong update, bool isAbsent)
    {
        PeerId stray = new OsdId(2);
        ObjectId id = new(1, "", "a");
        Eversion version = new(new Epoch(3), 7);
        PgInfo info = new() { Pg = new PgId(1, 0), LastUpdate = version };
        PeerTable peers = new();
        peers.SetInfo(stray, info, new Epoch(5));
        peers[stray].RecordAbsent(id, version);

        peers.SetInfo(stray, info with { LastUpdate = new Eversion(new Epoch(3), update) }, new Epoch(6));

        Assert.Equal(isAbsent, peers[stray].IsKnownAbsent(id, version));
    }
}
