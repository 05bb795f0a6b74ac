using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Osd.Heartbeats;

namespace Cairn.Osd.Tests.Heartbeats;

public sealed class HeartbeatPeersTests
{
    /// <summary>A new OSD has no PGs yet: its neighbours by number are all that watch it, however many peers they have.</summary>
    [Fact]
    public void Each_osd_is_watched_by_its_neighbours_whomever_else_they_watch()
    {
        OsdState up = new() { Uuid = Guid.Empty, Up = true, UpFrom = new Epoch(1), Weight = OsdState.FullWeight };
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
            .. HeartbeatPeers.Choose(map, new OsdId(5), Enumerable.Range(12, 12).Select(static i => new OsdId(i)))
                .Select(static p => p.Osd.Value),
        ];

        Assert.Contains(4, peers);
        Assert.Contains(7, peers);
    }

    /// <summary>
    /// Two hosts whose OSDs were made by turns: all that share PGs with one, and its neighbours by number, are on the other, and count as
    /// one witness.
    /// </summary>
    [Fact]
    public void Each_osd_is_watched_by_one_of_its_own_host()
    {
        CrushEditor crush = new(CrushMap.CreateDefault());
        for (int osd = 0; osd < 24; osd++)
        {
            crush.CreateOrMoveDevice(
                osd, 0x10000, [new CrushLocation("root", "default"), new CrushLocation("host", osd % 2 == 0 ? "a" : "b")]);
        }

        OsdState up = new() { Uuid = Guid.Empty, Up = true, UpFrom = new Epoch(1), Weight = OsdState.FullWeight };
        OsdMap map =
            new() { Fsid = Guid.Empty, Crush = crush.ToMap(), Epoch = new Epoch(1), Osds = [.. Enumerable.Repeat<OsdState?>(up, 24)] };
        int[] peers =
        [
            .. HeartbeatPeers.Choose(map, new OsdId(4), Enumerable.Range(0, 12).Select(static i => new OsdId((2 * i) + 1)))
                .Select(static p => p.Osd.Value),
        ];
        Assert.Equal([6], peers.Where(static p => p % 2 == 0));
    }
}
