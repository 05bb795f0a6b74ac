using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Osd.Heartbeats;

namespace Cairn.Osd.Tests.Heartbeats;

public sealed class HeartbeatPeerSelectorTests
{
    /// <summary>
    /// A new OSD has no PGs yet, so only its neighbors by ID monitor it, regardless of how many peers they have.
    /// </summary>
    [Fact]
    public void Each_OSD_is_monitored_by_its_neighbors_regardless_of_their_other_peers()
    {
        OsdState up = new()
        {
            Uuid = Guid.Empty,
            Up = true,
            UpFrom = new Epoch(1),
            Weight = OsdState.FullWeight,
        };
        OsdMap map = new()
        {
            Fsid = Guid.Empty,
            Crush = CrushMap.CreateDefault(),
            Epoch = new Epoch(1),
            Osds = [.. Enumerable.Repeat<OsdState?>(up, 30)],
        };
        map = map with { Osds = map.Osds.SetItem(6, up with { Up = false }) };

        int[] peers =
        [
            .. HeartbeatPeerSelector
                .Select(map, new OsdId(5), Enumerable.Range(12, 12).Select(static i => new OsdId(i)))
                .Select(static p => p.Osd.Value),
        ];

        Assert.Contains(4, peers);
        Assert.Contains(7, peers);
    }

    /// <summary>
    /// With two hosts whose OSDs were created alternately, an OSD's PG peers and neighbors by ID are all on the other
    /// host, and count as one reporter.
    /// </summary>
    [Fact]
    public void Each_OSD_is_monitored_by_an_OSD_on_its_own_host()
    {
        CrushEditor crush = new(CrushMap.CreateDefault());
        for (int osd = 0; osd < 24; osd++)
        {
            crush.CreateOrMoveDevice(
                osd,
                0x10000,
                [new CrushLocation("root", "default"), new CrushLocation("host", osd % 2 == 0 ? "a" : "b")]
            );
        }

        OsdState up = new()
        {
            Uuid = Guid.Empty,
            Up = true,
            UpFrom = new Epoch(1),
            Weight = OsdState.FullWeight,
        };
        OsdMap map = new()
        {
            Fsid = Guid.Empty,
            Crush = crush.ToMap(),
            Epoch = new Epoch(1),
            Osds = [.. Enumerable.Repeat<OsdState?>(up, 24)],
        };
        int[] peers =
        [
            .. HeartbeatPeerSelector
                .Select(map, new OsdId(4), Enumerable.Range(0, 12).Select(static i => new OsdId((2 * i) + 1)))
                .Select(static p => p.Osd.Value),
        ];
        Assert.Equal([6], peers.Where(static p => p % 2 == 0));
    }

    [Fact]
    public void A_down_OSD_monitors_no_peers()
    {
        bool[] isUp = [false, true, true];
        OsdMap map = new()
        {
            Fsid = Guid.Empty,
            Crush = CrushMap.CreateDefault(),
            Epoch = new Epoch(1),
            Osds =
            [
                .. isUp.Select(static up => new OsdState
                {
                    Uuid = Guid.Empty,
                    Up = up,
                    New = false,
                    UpFrom = new Epoch(1),
                }),
            ],
        };

        Assert.Empty(HeartbeatPeerSelector.Select(map, new OsdId(0), [new OsdId(1)]));
    }
}
