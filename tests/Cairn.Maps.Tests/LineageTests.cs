using Cairn.Common;
using Cairn.Maps.History;
using Cairn.Maps.Namespaces;
using CsCheck;

namespace Cairn.Maps.Tests;

/// <summary>Maps name what they descend from, and nobody takes one of another history for a newer one of his own.</summary>
public sealed class LineageTests
{
    private static readonly OsdMap Origin = Clusters.Build(1, 3, 1).WithPool(1, 8);

    [Fact]
    public void An_incremental_of_another_history_is_refused_whatever_its_number()
    {
        OsdMap mine = Next(Next(Origin, 1), 2);
        OsdMap other = Next(Next(Origin, 1), 3);
        OsdMapIncremental foreign = OsdMapIncremental.Between(other, Next(other, 4));
        ForeignMapException refused = Assert.Throws<ForeignMapException>(() => mine.Apply(foreign));
        Assert.Contains(mine.Point.ToString(), refused.Message, StringComparison.Ordinal);
        Assert.Equal(Next(other, 4), other.Apply(foreign));
    }

    [Fact]
    public void A_whole_map_is_known_as_foreign_by_what_its_sender_has_in_the_past() =>
        Gen.Select(Gen.Int[1, 6], Gen.Int[1, 6], Gen.Int[1, 6]).Sample((common, mine, theirs) =>
        {
            OsdMap ancestor = Line(Origin, common, 1);
            OsdMap here = Line(ancestor, mine, 2);
            List<OsdMap> there = [ancestor];
            for (int i = 0; i < mine + theirs; i++)
            {
                there.Add(Next(there[^1], 3));
            }

            OsdMap offered = there[^1];
            Assert.False(Lineage.Descends(here, offered, there.First(m => m.Epoch == here.Epoch).Point));
            Assert.Throws<ForeignMapException>(() => Lineage.Require(here, offered, there.First(m => m.Epoch == here.Epoch).Point));
            Assert.True(Lineage.Descends(there[1], offered, there[1].Point));
            Assert.True(Lineage.Descends(there[1], offered, past: null));
        }, iter: 100);

    [Fact]
    public void A_milestone_tells_histories_apart_that_parted_long_ago()
    {
        OsdMap mine = Line(Origin, 1100, 1);
        OsdMap other = Line(Next(Origin, 2), 1099, 1);
        Assert.Equal(new Epoch(OsdMap.MilestoneEvery), mine.MilestoneEpoch);
        Assert.NotEqual(0UL, mine.Milestone);
        Assert.NotEqual(mine.Milestone, other.Milestone);
        OsdMap offered = Line(other, 5, 1);
        Assert.False(Lineage.Descends(mine, offered, new MapPoint(other.MilestoneEpoch, other.Milestone)));
        Assert.True(Lineage.Descends(other, offered, new MapPoint(other.MilestoneEpoch, other.Milestone)));
    }

    [Fact]
    public void After_a_map_that_names_its_parent_comes_none_that_does_not()
    {
        OsdMap mine = Next(Origin, 1);
        OsdMap old = Origin with { Epoch = new Epoch(9) };
        Assert.False(Lineage.Descends(mine, old, past: null));
        Assert.Throws<ForeignMapException>(
            () => mine.Apply(OsdMapIncremental.Between(Origin with { Epoch = mine.Epoch }, Origin with { Epoch = mine.Epoch.Next })));
    }

    /// <summary>Programs that know neither parent nor digest encode the map as they always did, and compare the CRC of that.</summary>
    [Fact]
    public void The_crc_is_of_what_older_programs_know()
    {
        OsdMap map = Next(Origin, 1);
        var id = new NamespaceId(1, "n");
        OsdMap next = Next(map with { Namespaces = map.Namespaces.Add(id, new NamespaceState(id) { Generation = map.Epoch.Next }) }, 2);
        OsdMap asOldProgramsHaveIt = next with
        {
            Parent = 0, Milestone = 0, RemovedPools = IdRanges.None, Namespaces = map.Namespaces,
        };
        Assert.Equal(Crc32C.Compute(asOldProgramsHaveIt.Encode()), OsdMapIncremental.Between(map, next).FullCrc);
        Assert.True(next.Encode().AsSpan().StartsWith(asOldProgramsHaveIt.Encode()));
    }

    [Fact]
    public void A_pool_is_removed_only_if_the_map_states_it()
    {
        OsdMap old = Clusters.Build(1, 3, 1).WithPool(1, 8).WithPool(3, 8);
        Assert.True(old.HasRemoved(2));
        Assert.False(old.HasRemoved(4));

        OsdMap first = Next(old, 1);
        Assert.True(first.HasRemoved(2));
        OsdMap lost = first with { Pools = first.Pools.Remove(3) };
        Assert.False(Next(lost, 1).HasRemoved(3));
        Assert.True(Next(lost with { RemovedPools = lost.RemovedPools.Add(3) }, 1).HasRemoved(3));
    }

    [Fact]
    public void Ranges_of_ids_are_a_set() => Gen.Long[1, 30].Array[0, 40].Sample(ids =>
    {
        IdRanges ranges = ids.Aggregate(IdRanges.None, static (all, id) => all.Add(id));
        Assert.Equal(ids.ToHashSet(), Enumerable.Range(0, 33).Select(static i => (long)i).Where(ranges.Contains).ToHashSet());
        Assert.All(ranges.All.Skip(1).Zip(ranges.All), static pair => Assert.True(pair.First.First > pair.Second.Last + 1));
        Assert.Equal(ranges.All, IdRanges.FromWire([.. ranges.ToWire()]).All);
    });

    private static OsdMap Next(OsdMap map, long what) => (map with { ModifiedUnixMs = map.ModifiedUnixMs + what }).Succeeding(map);

    private static OsdMap Line(OsdMap map, int epochs, long what) =>
        Enumerable.Range(0, epochs).Aggregate(map, (last, _) => Next(last, what));
}
