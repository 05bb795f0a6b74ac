using System.Collections.Immutable;
using Cairn.Admin.Pgs;
using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Cli.Tests.Waiting;

public sealed class CleanStateCheckerTests
{
    private static readonly Guid Fsid = Guid.NewGuid();

    [Fact]
    public void The_cluster_is_clean_if_all_PGs_are_active_and_clean_on_their_mapped_OSDs()
    {
        OsdMap map = Map(down: null);
        Assert.Null(CleanStateChecker.GetUncleanReason(map, CreateReports(map, "active+clean")));
        Assert.Null(CleanStateChecker.GetUncleanReason(map, CreateReports(map, "active+clean+scrubbing+deep")));
    }

    [Fact]
    public void A_PG_in_another_state_is_listed() =>
        Assert.Contains(
            "1.0 active+recovering+degraded",
            CleanStateChecker.GetUncleanReason(Map(null), CreateReports(Map(null), "active+recovering+degraded"))!,
            StringComparison.Ordinal
        );

    [Fact]
    public void A_PG_that_has_not_reported_is_not_clean() =>
        Assert.Contains(
            "8 of 8 PGs are not clean",
            CleanStateChecker.GetUncleanReason(Map(null), [])!,
            StringComparison.Ordinal
        );

    [Fact]
    public void A_report_from_before_the_last_map_change_is_not_accepted() =>
        Assert.NotNull(
            CleanStateChecker.GetUncleanReason(Map(down: 2), CreateReports(Map(down: null), "active+clean"))
        );

    [Fact]
    public void A_PG_with_fewer_OSDs_than_replicas_is_not_clean()
    {
        OsdMap map = Map(down: 2);
        Assert.Contains(
            "only 2 of 3 OSDs",
            CleanStateChecker.GetUncleanReason(map, CreateReports(map, "active+clean"))!,
            StringComparison.Ordinal
        );
    }

    [Fact]
    public void A_PG_that_will_migrate_after_a_split_is_not_clean()
    {
        OsdMap map = Map(down: null);
        map = map with { Pools = map.Pools.SetItem(1, map.Pools[1] with { PgpNum = 6 }) };
        Assert.StartsWith(
            "2 of 8 PGs",
            CleanStateChecker.GetUncleanReason(map, CreateReports(map, "active+clean")),
            StringComparison.Ordinal
        );
    }

    private static OsdMap Map(int? down)
    {
        CrushMap crush = CrushMap.CreateDefault();
        CrushEditor editor = new(crush);
        ImmutableArray<OsdState?>.Builder osds = ImmutableArray.CreateBuilder<OsdState?>();
        for (int id = 0; id < 3; id++)
        {
            editor.CreateOrMoveDevice(
                id,
                0x10000,
                [new CrushLocation("root", "default"), new CrushLocation("host", $"host{id}")]
            );
            osds.Add(
                new OsdState
                {
                    Uuid = Guid.NewGuid(),
                    Up = id != down,
                    New = false,
                    Weight = OsdState.FullWeight,
                }
            );
        }

        Pool pool = new()
        {
            Id = 1,
            Name = "p",
            Size = 3,
            MinSize = 2,
            PgNum = 8,
            PgpNum = 8,
            CrushRule = 0,
        };
        return new OsdMap
        {
            Fsid = Fsid,
            Epoch = new Epoch(5),
            Osds = osds.ToImmutable(),
            Pools = ImmutableSortedDictionary<long, Pool>.Empty.Add(1, pool),
            Crush = editor.ToMap(),
        };
    }

    private static List<PgStat> CreateReports(OsdMap map, string state) =>
        [
            .. Enumerable
                .Range(0, 8)
                .Select(seed => new PgStat
                {
                    Pool = 1,
                    Seed = (uint)seed,
                    State = state,
                    Acting = { map.MapPg(new PgId(1, (uint)seed)).Acting.Select(o => o.Value) },
                }),
        ];
}
