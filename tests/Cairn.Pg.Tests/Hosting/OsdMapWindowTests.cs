using Cairn.Crush;
using Cairn.Maps;
using Cairn.Pg.Hosting;

namespace Cairn.Pg.Tests.Hosting;

public sealed class OsdMapWindowTests
{
    private readonly OsdMapWindow _maps = new(max: 3);

    [Fact]
    public void Old_maps_are_evicted_only_after_every_PG_has_received_them()
    {
        _maps.Initialize([CreateMap(1), CreateMap(2), CreateMap(3), CreateMap(4), CreateMap(5)]);
        _maps.Add(CreateMap(6), areDelivered: false);
        Assert.Equal(6, _maps.GetRange(new Epoch(1), new Epoch(6))!.Count);
        _maps.Add(CreateMap(7), areDelivered: true);
        Assert.Null(_maps.Find(new Epoch(2)));
        Assert.Null(_maps.GetRange(new Epoch(2), new Epoch(7)));
        Assert.NotNull(_maps.Find(new Epoch(3)));
    }

    private static OsdMap CreateMap(uint epoch) =>
        new()
        {
            Fsid = Guid.Empty,
            Crush = CrushMap.CreateDefault(),
            Epoch = new Epoch(epoch),
        };
}
