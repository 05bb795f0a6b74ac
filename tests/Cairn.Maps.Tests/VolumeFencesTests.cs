using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using CsCheck;

namespace Cairn.Maps.Tests;

public sealed class VolumeFencesTests
{
    [Fact]
    public void A_fence_rejects_only_earlier_reads_of_its_volume()
    {
        VolumeFences fences = VolumeFences.Empty.Add(new Epoch(10), new NamespaceId(1, "volume:a"));
        Assert.True(fences.IsFenced(1, "volume:a", new Epoch(9)));
        Assert.False(fences.IsFenced(1, "volume:a", new Epoch(10)));
        Assert.False(fences.IsFenced(1, "volume:b", new Epoch(9)));
        Assert.False(fences.IsFenced(2, "volume:a", new Epoch(9)));
    }

    /// <summary>One epoch may add more fences than the ring holds.</summary>
    [Fact]
    public void The_ring_stays_bounded_never_forgets_a_fence_and_survives_both_map_encodings() =>
        Gen.Frequency((8, Gen.Int[0, 3]), (2, Gen.Int[50, 300]))
            .Array[1, 20]
            .Sample(
                counts =>
                {
                    OsdMap map = TestMapBuilder.Build(1, 3, 1).WithPool(1, 8);
                    OsdMap follower = OsdMap.Decode(map.Encode());
                    Assert.Null(follower.VolumeFences);
                    List<(Epoch Epoch, string Name)> added = [];
                    foreach (int count in counts)
                    {
                        VolumeFences fences = map.VolumeFences ?? VolumeFences.Empty;
                        for (int i = 0; i < count; i++)
                        {
                            added.Add((map.Epoch.Next, $"volume:{added.Count}"));
                            fences = fences.Add(map.Epoch.Next, new NamespaceId(1, added[^1].Name));
                        }

                        OsdMap next = (map with { VolumeFences = fences }).AsSuccessorOf(map);
                        follower = follower.Apply(
                            OsdMapIncremental.Decode(OsdMapIncremental.FromDiff(map, next).Encode().Span)
                        );
                        map = next;
                        foreach (
                            VolumeFences copy in new[]
                            {
                                follower.VolumeFences!,
                                OsdMap.Decode(map.Encode()).VolumeFences!,
                            }
                        )
                        {
                            Assert.Equal(fences.Floor, copy.Floor);
                            Assert.True(fences.Entries.SequenceEqual(copy.Entries));
                        }
                    }

                    VolumeFences last = follower.VolumeFences!;
                    Assert.InRange(last.Entries.Length, 0, 256);
                    Assert.All(added, f =>
                        Assert.True(last.Newest >= f.Epoch && last.IsFenced(1, f.Name, new Epoch(f.Epoch.Value - 1)))
                    );
                    Assert.DoesNotContain(added, f => last.IsFenced(1, f.Name, map.Epoch));
                    Assert.False(last.IsFenced(1, "objects", Epoch.None));
                },
                iter: 30
            );
}
