using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps.Auth;
using Cairn.Maps.Codecs;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using CsCheck;

namespace Cairn.Maps.Tests;

/// <summary>
/// Tests random cluster histories. For any sequence of changes, the chain of incrementals must produce the full map.
/// </summary>
public sealed class OsdMapHistoryTests
{
    private const int Osds = 12;

    private static readonly Gen<Func<OsdMap, OsdMap>> AnyChange = Gen.Select(
            Gen.Int[0, 19],
            Gen.Int[0, Osds - 1],
            Gen.UInt[0, 0x10000],
            Gen.Int[1, 3]
        )
        .Select((kind, osd, weight, pool) => CreateChange(kind, osd, weight, pool));

    [Fact]
    public void A_chain_of_incrementals_produces_the_full_map() => AssertChainsProduceFullMap(iterations: 50);

    [Fact]
    [Soak]
    public void Many_chains_of_incrementals_produce_the_full_map() => AssertChainsProduceFullMap(iterations: 200);

    private static void AssertChainsProduceFullMap(int iterations) =>
        AnyChange
            .Array[0, 40]
            .Sample(
                changes =>
                {
                    OsdMap start = TestMapBuilder.Build(2, 3, 2).WithPool(1, 32);
                    OsdMap truth = start;
                    OsdMap follower = OsdMap.Decode(start.Encode());
                    foreach (Func<OsdMap, OsdMap> change in changes)
                    {
                        OsdMap next = (change(truth) with { ModifiedUnixMs = truth.ModifiedUnixMs + 5 }).AsSuccessorOf(
                            truth
                        );
                        OsdMapIncremental incremental = OsdMapIncremental.Decode(
                            OsdMapIncremental.FromDiff(truth, next).Encode().Span
                        );
                        follower = follower.Apply(incremental);
                        truth = next;
                    }

                    Assert.Equal(truth.Encode(), follower.Encode());
                    Assert.Equal(truth.Encode(), OsdMap.Decode(truth.Encode()).Encode());
                    Assert.Equal(truth.Digest, follower.Digest);
                    Assert.Equal(truth.Digest, OsdMap.Decode(truth.Encode()).Digest);
                    Assert.Equal(truth.Crush, follower.Crush);
                },
                iter: iterations
            );

    [Fact]
    public void An_incrementally_updated_mapping_equals_a_freshly_computed_one() =>
        AssertUpdatedMappingsMatch(iterations: 50);

    [Fact]
    [Soak]
    public void Many_incrementally_updated_mappings_equal_freshly_computed_ones() =>
        AssertUpdatedMappingsMatch(iterations: 200);

    private static void AssertUpdatedMappingsMatch(int iterations) =>
        AnyChange
            .Array[0, 20]
            .Sample(
                changes =>
                {
                    OsdMap map = TestMapBuilder.Build(2, 3, 2).WithPool(1, 64);
                    var mapping = ClusterMapping.Compute(map, previous: null);
                    foreach (Func<OsdMap, OsdMap> change in changes)
                    {
                        map = change(map) with { Epoch = map.Epoch.Next };
                        mapping = ClusterMapping.Compute(map, mapping);
                        foreach (
                            PgId pg in map.Pools.Values.SelectMany(p =>
                                Enumerable.Range(0, (int)p.PgNum).Select(seed => new PgId(p.Id, (uint)seed))
                            )
                        )
                        {
                            PgMapping expected = map.MapPg(pg);
                            PgMapping found = mapping[pg.Pool][pg.Seed];
                            Assert.Equal(expected.Up, found.Up);
                            Assert.Equal(expected.ActingPrimary, found.ActingPrimary);
                        }
                    }
                },
                iter: iterations
            );

    [Fact]
    public void An_incremental_is_rejected_when_applied_to_the_wrong_map()
    {
        OsdMap map = TestMapBuilder.Build(1, 3, 1).WithPool(1, 8);
        OsdMap next = map.WithOsd(0, o => o with { Up = false }) with { Epoch = map.Epoch.Next };
        OsdMapIncremental incremental = OsdMapIncremental.FromDiff(map, next);
        OsdMap diverged = map.WithOsd(1, o => o with { Weight = 1 });
        Assert.Contains(
            "CRC",
            Assert.Throws<OsdMapMismatchException>(() => diverged.Apply(incremental)).Message,
            StringComparison.Ordinal
        );
        Assert.Throws<OsdMapMismatchException>(() => next.Apply(incremental));
    }

    [Fact]
    public void Corrupt_bytes_throw_only_MapFormatException()
    {
        byte[] bytes = TestMapBuilder.Build(1, 3, 1).Encode();
        Gen.Select(Gen.Int[0, bytes.Length - 1], Gen.Byte)
            .Sample(
                (at, value) =>
                {
                    byte[] damaged = [.. bytes];
                    damaged[at] = value;
                    try
                    {
                        OsdMap.Decode(damaged).Encode();
                    }
                    catch (MapFormatException)
                    {
                        // This is the only exception allowed.
                    }
                },
                iter: 2000
            );
    }

    private static Func<OsdMap, OsdMap> CreateChange(int kind, int osd, uint weight, int pool) =>
        map => ApplyChange(map, kind, osd, weight, pool);

    private static OsdMap ApplyChange(OsdMap map, int kind, int osd, uint weight, int pool) =>
        kind switch
        {
            0 when map.Osds[osd] is not null => map.WithOsd(osd, o => o with { Up = !o.Up, DownAt = map.Epoch }),
            1 when map.Osds[osd] is not null => map.WithOsd(osd, o =>
                o with
                {
                    Weight = weight,
                    AutoOut = weight == 0,
                }
            ),
            2 when map.Osds[osd] is not null => map.WithOsd(osd, o =>
                o with
                {
                    PrimaryAffinity = weight,
                    LastCleanEnd = map.Epoch,
                    Hold = weight % 3 == 0 ? null : new OsdHold([new OsdId((osd + 1) % Osds)], weight % 3 == 1),
                }
            ),
            3 => map with
            {
                Osds = map.Osds.SetItem(osd, map.Osds[osd] is null ? TestMapBuilder.CreateOsd(osd) : null),
            },
            4 => map.WithPool(pool, weight / 1024 + 1),
            5 => map with { Pools = map.Pools.Remove(pool) },
            6 => map with
            {
                PgTemp = map.PgTemp.SetItem(new PgId(pool, weight % 8), [new OsdId(osd), new OsdId((osd + 1) % Osds)]),
            },
            7 => map with
            {
                PgTemp = map.PgTemp.Clear(),
                PrimaryTemp = map.PrimaryTemp.SetItem(new PgId(pool, weight % 8), new OsdId(osd)),
            },
            8 => map with
            {
                PgUpmap = map.PgUpmap.SetItem(
                    new PgId(pool, weight % 8),
                    [new OsdId(osd), new OsdId((osd + 5) % Osds)]
                ),
            },
            9 => map with
            {
                PgUpmapItems = map.PgUpmapItems.SetItem(
                    new PgId(pool, weight % 8),
                    [(new OsdId(osd), new OsdId((osd + 3) % Osds))]
                ),
            },
            10 => map with
            {
                PgUpmap = map.PgUpmap.Clear(),
                PgUpmapItems = map.PgUpmapItems.Remove(new PgId(pool, weight % 8)),
            },
            11 => map with
            {
                Blocklist = map.Blocklist.ContainsKey($"client.{osd}")
                    ? map.Blocklist.Remove($"client.{osd}")
                    : map.Blocklist.Add($"client.{osd}", weight),
            },
            12 => map with { Flags = map.Flags ^ OsdMapFlags.NoOut, FullRatio = weight / 65536.0 },
            13 => map with
            {
                ErasureProfiles = map.ErasureProfiles.SetItem(
                    $"p{pool}",
                    ImmutableSortedDictionary
                        .Create<string, string>(StringComparer.Ordinal)
                        .Add("k", $"{osd}")
                        .Add("m", "2")
                ),
            },
            14 => map with
            {
                Crush = Edit(map.Crush, e =>
                    e.SetDevice(osd, weight, [new("host", $"h{weight % 7}"), new("root", "default")])
                ),
            },
            15 => map with { Crush = Edit(map.Crush, e => SetClass(e, osd, weight % 2 == 0 ? "ssd" : "hdd")) },
            16 => map with
            {
                Auth =
                    map.Auth.ContainsKey($"client.{pool}") && weight % 2 == 0
                        ? map.Auth.Remove($"client.{pool}")
                        : map.Auth.SetItem($"client.{pool}", new ClientCaps("allow r", $"allow rw pool={osd}")),
            },
            17 => ChangeNamespace(map, new NamespaceId(pool, $"n{osd}"), weight),
            18 => ChangeSnapshots(map, new NamespaceId(pool, $"n{osd}"), weight),
            19 => ChangeSchedule(map, new NamespaceId(pool, $"n{osd}"), weight),
            _ => map,
        };

    private static OsdMap ChangeSchedule(OsdMap map, NamespaceId id, uint weight) =>
        map with
        {
            SnapshotSchedules =
                weight % 3 == 0
                    ? map.SnapshotSchedules.Remove(id)
                    : map.SnapshotSchedules.SetItem(
                        id,
                        new SnapshotSchedule(id, [new RetentionRule(weight + 10, 0, 7), new RetentionRule(0, 1, 2)])
                        {
                            SnapshotIds = [3, weight + 4],
                            LastUnixMs = weight,
                        }
                    ),
        };

    private static OsdMap ChangeNamespace(OsdMap map, NamespaceId id, uint weight)
    {
        NamespaceState state = map.Namespaces.GetValueOrDefault(id) ?? new NamespaceState(id);
        state = (weight % 4) switch
        {
            0 => new NamespaceState(id),
            1 => state with
            {
                Removal = new NamespaceTrashInfo(weight, 5, "db") { PurgeStartedIn = new Epoch(weight % 3) },
            },
            _ => state with
            {
                Writers = state.Writers.Add(
                    new NamespaceWriter("client.a", weight, "h1", 7, map.Epoch.Next)
                    {
                        Endpoint = weight % 3 == 0 ? "h1" : "",
                        IsShared = weight % 5 == 0,
                    }
                ),
                PreviousServers =
                    weight % 7 == 0
                        ? [new PreviousServer("h2", weight % 2 == 0, weight % 3 == 0)]
                        : state.PreviousServers,
                Removal = null,
            },
        };
        return map with
        {
            NamespacesPrunedIn = new Epoch(weight),
            Namespaces = state.IsEmpty
                ? map.Namespaces.Remove(id)
                : map.Namespaces.SetItem(id, state with { Generation = map.Epoch.Next }),
        };
    }

    private static OsdMap ChangeSnapshots(OsdMap map, NamespaceId id, uint weight)
    {
        SnapshotSet set = map.Snapshots.GetValueOrDefault(id, SnapshotSet.Empty);
        if (weight % 3 == 0)
        {
            set = set.Without(set.All.Where(s => (s.Id + weight) % 2 == 0).Select(static s => s.Id).ToHashSet());
            return map with
            {
                Snapshots = set.IsEmpty ? map.Snapshots.Remove(id) : map.Snapshots.SetItem(id, set),
                SnapshotTrims = map.SnapshotTrims.SetItem(id.Pool, map.Epoch.Next),
            };
        }

        var snapshot = new Snapshot(map.NewestSnapshot + 1 + (weight % 300), weight * 1000L * ((weight % 2 * 2L) - 1));
        return map with
        {
            Snapshots = map.Snapshots.SetItem(id, set.With(snapshot)),
            NewestSnapshot = snapshot.Id,
            LastSnapshotEpoch = map.Epoch.Next,
            SnapshotTrims = map.SnapshotTrims.Remove(id.Pool),
        };
    }

    private static CrushMap Edit(CrushMap crush, Action<CrushEditor> edit)
    {
        var editor = new CrushEditor(crush);
        edit(editor);
        return editor.ToMap();
    }

    private static void SetClass(CrushEditor editor, int osd, string deviceClass)
    {
        editor.Classes.Remove(osd);
        editor.Classes.Set(osd, deviceClass);
    }
}
