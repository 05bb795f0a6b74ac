using Cairn.Common;
using Cairn.Maps.History;
using Cairn.Maps.Namespaces;
using CsCheck;

namespace Cairn.Maps.Tests;

/// <summary>
/// Tests that maps record their ancestry, so that a map from a divergent history is never mistaken for a newer one.
/// </summary>
public sealed class MapLineageTests
{
    private static readonly OsdMap Origin = TestMapBuilder.Build(1, 3, 1).WithPool(1, 8);

    [Fact]
    public void An_incremental_from_a_divergent_history_is_rejected_even_if_its_epoch_matches()
    {
        OsdMap local = CreateSuccessor(CreateSuccessor(Origin, 1), 2);
        OsdMap other = CreateSuccessor(CreateSuccessor(Origin, 1), 3);
        OsdMapIncremental foreign = OsdMapIncremental.FromDiff(other, CreateSuccessor(other, 4));
        DivergentMapException refused = Assert.Throws<DivergentMapException>(() => local.Apply(foreign));
        Assert.Contains(local.Version.ToString(), refused.Message, StringComparison.Ordinal);
        Assert.Equal(CreateSuccessor(other, 4), other.Apply(foreign));
    }

    [Fact]
    public void A_divergent_full_map_is_detected_from_the_ancestor_that_its_sender_provides() =>
        Gen.Select(Gen.Int[1, 6], Gen.Int[1, 6], Gen.Int[1, 6])
            .Sample(
                (common, local, theirs) =>
                {
                    OsdMap ancestor = Advance(Origin, common, 1);
                    OsdMap here = Advance(ancestor, local, 2);
                    List<OsdMap> there = [ancestor];
                    for (int i = 0; i < local + theirs; i++)
                    {
                        there.Add(CreateSuccessor(there[^1], 3));
                    }

                    OsdMap offered = there[^1];
                    Assert.False(
                        MapLineage.IsDescendant(here, offered, there.First(m => m.Epoch == here.Epoch).Version)
                    );
                    Assert.Throws<DivergentMapException>(() =>
                        MapLineage.RequireDescendant(here, offered, there.First(m => m.Epoch == here.Epoch).Version)
                    );
                    Assert.True(MapLineage.IsDescendant(there[1], offered, there[1].Version));
                    Assert.True(MapLineage.IsDescendant(there[1], offered, ancestor: null));
                },
                iter: 100
            );

    [Fact]
    public void A_milestone_distinguishes_histories_that_diverged_long_ago()
    {
        OsdMap local = Advance(Origin, 1100, 1);
        OsdMap other = Advance(CreateSuccessor(Origin, 2), 1099, 1);
        Assert.Equal(new Epoch(OsdMap.MilestoneInterval), local.MilestoneEpoch);
        Assert.NotEqual(0UL, local.Milestone);
        Assert.NotEqual(local.Milestone, other.Milestone);
        OsdMap offered = Advance(other, 5, 1);
        Assert.False(MapLineage.IsDescendant(local, offered, new MapVersion(other.MilestoneEpoch, other.Milestone)));
        Assert.True(MapLineage.IsDescendant(other, offered, new MapVersion(other.MilestoneEpoch, other.Milestone)));
    }

    [Fact]
    public void A_map_without_a_parent_cannot_follow_a_map_that_has_one()
    {
        OsdMap local = CreateSuccessor(Origin, 1);
        OsdMap old = Origin with { Epoch = new Epoch(9) };
        Assert.False(MapLineage.IsDescendant(local, old, ancestor: null));
        Assert.Throws<DivergentMapException>(() =>
            local.Apply(
                OsdMapIncremental.FromDiff(
                    Origin with
                    {
                        Epoch = local.Epoch,
                    },
                    Origin with
                    {
                        Epoch = local.Epoch.Next,
                    }
                )
            )
        );
    }

    /// <summary>
    /// Releases that know neither the parent nor the digest encode the map as before, and compare the CRC of that
    /// encoding.
    /// </summary>
    [Fact]
    public void The_CRC_covers_only_the_fields_that_older_releases_know()
    {
        OsdMap map = CreateSuccessor(Origin, 1);
        var id = new NamespaceId(1, "n");
        OsdMap next = CreateSuccessor(
            map with
            {
                Namespaces = map.Namespaces.Add(id, new NamespaceState(id) { Generation = map.Epoch.Next }),
            },
            2
        );
        OsdMap asSeenByOldReleases = next with
        {
            Parent = 0,
            Milestone = 0,
            RemovedPools = IdRangeSet.None,
            Namespaces = map.Namespaces,
        };
        Assert.Equal(Crc32C.Compute(asSeenByOldReleases.Encode()), OsdMapIncremental.FromDiff(map, next).FullCrc);
        Assert.True(next.Encode().AsSpan().StartsWith(asSeenByOldReleases.Encode()));
    }

    [Fact]
    public void A_pool_counts_as_removed_only_if_the_map_lists_it_as_removed()
    {
        OsdMap old = TestMapBuilder.Build(1, 3, 1).WithPool(1, 8).WithPool(3, 8);
        Assert.True(old.IsPoolRemoved(2));
        Assert.False(old.IsPoolRemoved(4));

        OsdMap first = CreateSuccessor(old, 1);
        Assert.True(first.IsPoolRemoved(2));
        OsdMap lost = first with { Pools = first.Pools.Remove(3) };
        Assert.False(CreateSuccessor(lost, 1).IsPoolRemoved(3));
        Assert.True(CreateSuccessor(lost with { RemovedPools = lost.RemovedPools.Add(3) }, 1).IsPoolRemoved(3));
    }

    [Fact]
    public void ID_ranges_behave_like_a_set() =>
        Gen.Long[1, 30]
            .Array[0, 40]
            .Sample(ids =>
            {
                IdRangeSet ranges = ids.Aggregate(IdRangeSet.None, static (all, id) => all.Add(id));
                Assert.Equal(
                    ids.ToHashSet(),
                    Enumerable.Range(0, 33).Select(static i => (long)i).Where(ranges.Contains).ToHashSet()
                );
                Assert.All(ranges.All.Skip(1).Zip(ranges.All), static pair =>
                    Assert.True(pair.First.First > pair.Second.Last + 1)
                );
                Assert.Equal(ranges.All, IdRangeSet.FromWire([.. ranges.ToWire()]).All);
            });

    private static OsdMap CreateSuccessor(OsdMap map, long variant) =>
        (map with { ModifiedUnixMs = map.ModifiedUnixMs + variant }).AsSuccessorOf(map);

    private static OsdMap Advance(OsdMap map, int epochs, long variant) =>
        Enumerable.Range(0, epochs).Aggregate(map, (last, _) => CreateSuccessor(last, variant));
}
