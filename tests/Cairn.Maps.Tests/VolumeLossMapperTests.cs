using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Maps.Tests;

public sealed class VolumeLossMapperTests
{
    private const long Pool = 1;
    private const long LostAtMs = 1000;

    [Fact]
    public void The_ranges_of_a_lost_PG_are_exactly_those_of_the_objects_that_map_to_it()
    {
        VolumeRecord volume = CreateVolume("a", size: 995);
        LossRecord loss = new(new PgId(Pool, 2), PgNum: 6, LossKind.AllObjects) { UnixMs = LostAtMs };

        List<LostRange> ranges = new VolumeLossMapper(new LossScope([loss]), Pool, volume, []).ListRanges(0);

        IEnumerable<long> expected = Enumerable.Range(0, 995).Select(static i => (long)i).Where(IsInLostPg);
        IEnumerable<long> listed = ranges.SelectMany(static r =>
            Enumerable.Range(0, (int)r.Length).Select(i => r.Offset + i)
        );
        Assert.NotEmpty(ranges);
        Assert.Equal(expected, listed);

        static bool IsInLostPg(long offset)
        {
            uint hash = ObjectHash.Compute("volume:a", VolumeNamespace.GetObjectName(offset / 10));
            return ObjectHash.StableMod(hash, 6, 7) == 2;
        }
    }

    [Fact]
    public void A_wall_clock_that_was_set_back_does_not_hide_a_loss()
    {
        VolumeRecord volume = CreateVolume("a", size: 1000);
        volume.CreatedUnixMs = LostAtMs + 1;
        LossRecord loss = new(new PgId(Pool, 0), PgNum: 1, LossKind.AllObjects) { UnixMs = LostAtMs };

        Assert.True(new VolumeLossMapper(new LossScope([loss]), Pool, volume, []).IsAffected(0));
    }

    [Fact]
    public void The_end_of_a_huge_volume_counts_as_affected_without_being_scanned()
    {
        const long Size = 1L << 50;
        LossRecord loss = new(new PgId(Pool, 0), PgNum: 4096, LossKind.AllObjects);

        List<LostRange> ranges = new VolumeLossMapper(
            new LossScope([loss]),
            Pool,
            CreateVolume("a", Size),
            []
        ).ListRanges(0);

        Assert.True(ranges[^1].Offset <= VolumeLossMapper.DefaultMaxScannedObjects * 10);
        Assert.Equal(Size, ranges[^1].End);
    }

    [Fact]
    public void A_clone_in_another_pool_is_affected_where_it_overlaps_its_parent()
    {
        VolumeRecord parent = CreateVolume("parent", size: 100);
        VolumeRecord clone = CreateVolume("clone", size: 100);
        clone.Parent = new VolumeParent
        {
            Pool = Pool,
            Id = "parent",
            Snapshot = 1,
            Size = 35,
        };

        VolumeLossMapper mapper = new(LoseObjects("parent", 0, 2, 3, 7), pool: 2, clone, [parent]);

        Assert.Equal([new LostRange(0, 10), new LostRange(20, 15)], mapper.ListRanges(0));
    }

    [Fact]
    public void A_snapshot_can_be_affected_beyond_the_end_of_a_volume_that_was_shrunk()
    {
        VolumeRecord volume = CreateVolume("a", size: 50);
        volume.SizeHistory.Add(new SizeHistoryEntry { UpTo = 4, Size = 100 });

        VolumeLossMapper mapper = new(LoseObjects("a", 7), Pool, volume, []);

        Assert.False(mapper.IsAffected(0));
        Assert.True(mapper.IsAffected(4));
    }

    private static VolumeRecord CreateVolume(string id, ulong size) =>
        new()
        {
            Id = id,
            Size = size,
            ObjectSize = 10,
        };

    private static LossScope LoseObjects(string volume, params long[] numbers)
    {
        string nspace = VolumeNamespace.GetName(volume);
        LossRecord loss = new(new PgId(Pool, 0), PgNum: 1, LossKind.DeletedObjects)
        {
            UnixMs = LostAtMs,
            Objects = [.. numbers.Select(number => new LostObject(nspace, VolumeNamespace.GetObjectName(number)))],
        };
        return new LossScope([loss]);
    }
}
