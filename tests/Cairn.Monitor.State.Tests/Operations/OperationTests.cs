using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;
using static Cairn.Maps.Commands.OperationKind;
using static Cairn.Monitor.State.Tests.Operations.OperationWorld;

namespace Cairn.Monitor.State.Tests.Operations;

public sealed class OperationTests
{
    [Fact]
    public void Only_one_of_three_immediate_replacements_is_approved()
    {
        ChangeResult[] results = new OperationWorld(3).Submit([
            .. Enumerable.Range(0, 3).Select(static osd => Start(Replace, osd, now: true)),
        ]);
        Assert.Equal([null, ErrorCode.UnsafeToStop, ErrorCode.UnsafeToStop], results.Select(static r => r.Code));
        ErrorAssert.Mentions(results[1].Message, "already being replaced or removed: osd.0");
    }

    [Fact]
    public void An_OSD_is_not_stopped_if_a_host_in_maintenance_depends_on_it() =>
        ResultAssert.Is(
            ErrorCode.UnsafeToStop,
            new OperationWorld(3).Submit(
                new()
                {
                    OsdMaintenance = new() { Osds = { 2 }, Maintenance = true },
                },
                Start(Replace, 1, now: true)
            )[1],
            "host2"
        );

    [Fact]
    public void A_host_is_removed_only_after_its_data_has_moved_and_the_command_can_be_repeated()
    {
        OperationWorld cluster = new(8, perHost: 2);
        Command remove = new()
        {
            OperationStart = new() { Kind = RemoveHost, Host = "host0" },
        };
        Assert.Equal([1ul, 1ul], cluster.Submit(remove, remove.Clone()).Select(static r => r.Operation));
        cluster.Tick();
        cluster.Tick();
        Assert.True(cluster.World.Osd(0).Up);
        ResultAssert.Is(ErrorCode.InUse, cluster.Submit(Start(Replace, 1))[0], "operation 1", "client.admin");

        cluster.Settle();
        Assert.Equal(OperationPhase.Completed, cluster.World.State.Operations.Records[1].Phase);
        Assert.Null(cluster.World.Map.GetOsd(new OsdId(1)));
        Assert.Null(cluster.World.Map.Crush.Tree.FindBucket("host0"));
    }

    [Fact]
    public void PGs_are_not_moved_back_to_OSDs_that_are_all_down()
    {
        OperationWorld cluster = new(6);
        cluster.Submit(
            new Command
            {
                OperationStart = new() { Kind = Drain, Osds = { 3, 4, 5 } },
            }
        );
        cluster.Settle();
        foreach (int osd in (int[])[3, 4, 5])
        {
            cluster.World.MarkDown(osd);
        }

        ResultAssert.Is(
            ErrorCode.PlacementImpossible,
            cluster.Submit(new Command { OperationCancel = new() { Id = 1 } })[0],
            "down"
        );

        cluster.Submit(new Command { OsdOut = new() { Osds = { 3, 4, 5 } } });
        Assert.Null(cluster.Submit(new Command { OperationCancel = new() { Id = 1 } })[0].Code);
        ResultAssert.Is(
            ErrorCode.PlacementImpossible,
            cluster.Submit(new Command { OsdIn = new() { Osds = { 3, 4, 5 } } })[0],
            "down"
        );
    }

    [Fact]
    public void A_drain_does_not_move_PGs_to_OSDs_that_are_all_down()
    {
        OperationWorld cluster = new(6);
        foreach (int osd in (int[])[3, 4, 5])
        {
            cluster.World.MarkDown(osd);
        }

        Command drain = new()
        {
            OperationStart = new() { Kind = Drain, Osds = { 0, 1, 2 } },
        };
        ResultAssert.Is(ErrorCode.InsufficientCapacity, cluster.Submit(drain)[0], "down");
    }

    [Fact]
    public void PGs_are_not_moved_to_hosts_in_maintenance_below_min_size()
    {
        OperationWorld cluster = new(5);
        cluster.Submit(new Command { OsdOut = new() { Osds = { 3, 4 } } });
        cluster.Settle();
        Assert.Null(
            cluster
                .Submit(
                    new Command
                    {
                        OsdMaintenance = new() { Osds = { 3, 4 }, Maintenance = true },
                    }
                )[0]
                .Code
        );
        ResultAssert.Is(
            ErrorCode.PlacementImpossible,
            cluster.Submit(new Command { OsdIn = new() { Osds = { 3, 4 } } })[0],
            "host3"
        );
    }

    [Fact]
    public void A_PG_is_not_remapped_to_hosts_in_maintenance_below_min_size()
    {
        OperationWorld cluster = new(5);
        cluster.Submit(
            new Command { CrushReweight = new() { Item = "osd.3" } },
            new Command { CrushReweight = new() { Item = "osd.4" } }
        );
        cluster.Settle();
        Assert.Null(
            cluster
                .Submit(
                    new Command
                    {
                        OsdMaintenance = new() { Osds = { 3, 4 }, Maintenance = true },
                    }
                )[0]
                .Code
        );
        UpmapItemsSet move = new()
        {
            Pg = "1.0",
            Items =
            {
                new UpmapItem { From = 1, To = 3 },
                new UpmapItem { From = 2, To = 4 },
            },
        };
        Command[] commands =
        [
            new()
            {
                UpmapSet = new() { Pg = "1.0", Osds = { 0, 3, 4 } },
            },
            new() { UpmapItemsSet = move },
            new()
            {
                UpmapPlan = new() { Epoch = cluster.World.Map.Epoch.Value, Changes = { move } },
            },
        ];
        Assert.All(commands, c => ResultAssert.Is(ErrorCode.PlacementImpossible, cluster.Submit(c)[0], "host3"));
    }

    [Fact]
    public void An_OSD_is_not_marked_down_while_a_PG_has_not_been_reported()
    {
        OperationWorld cluster = new(3);
        ClusterObservation seen = cluster.Observe();
        Change down = cluster.World.Change(new Command { OsdDown = new() { Osds = { 0 } } });
        Assert.Null(SafetyPolicy.Check(cluster.World.State, down, seen));
        seen = seen with
        {
            Pgs = [.. seen.Pgs.Select(static v => v with { Stat = null, State = "unknown", States = default })],
        };
        ResultAssert.Is(ErrorCode.UnsafeToStop, SafetyPolicy.Check(cluster.World.State, down, seen)!);
    }

    [Fact]
    public void A_host_whose_OSD_is_down_does_not_enter_maintenance_if_it_could_not_stop_after_coming_back()
    {
        OperationWorld cluster = new(3);
        Assert.Null(
            cluster
                .Submit(
                    new Command
                    {
                        OsdMaintenance = new() { Osds = { 0 }, Maintenance = true },
                    }
                )[0]
                .Code
        );
        cluster.World.MarkDown(1);
        Command enter = new()
        {
            OsdMaintenance = new() { Osds = { 1 }, Maintenance = true },
        };
        ResultAssert.Is(ErrorCode.UnsafeToStop, cluster.Submit(enter)[0], "host0");
    }

    /// <summary>It is marked in again when it boots, and its PGs move back.</summary>
    [Theory]
    [InlineData(0, 1)]
    [InlineData(1, 0)]
    public void An_OSD_that_was_marked_out_automatically_counts_for_maintenance(int first, int second)
    {
        OperationWorld cluster = new(4);
        cluster.World.MarkDown(1);
        cluster.World.Apply(
            new Change
            {
                OsdMarkOut = Liveness.AutoOutPolicy.Evaluate(
                    cluster.World.State,
                    new(),
                    cluster.World.NowMs + 3_600_000,
                    long.MaxValue
                )[0],
            }
        );
        cluster.Settle();
        Assert.True(cluster.World.Osd(1).AutoOut);
        Assert.Null(
            cluster
                .Submit(
                    new Command
                    {
                        OsdMaintenance = new() { Osds = { first }, Maintenance = true },
                    }
                )[0]
                .Code
        );
        Command enter = new()
        {
            OsdMaintenance = new() { Osds = { second }, Maintenance = true },
        };
        ResultAssert.Is(ErrorCode.UnsafeToStop, cluster.Submit(enter)[0], $"host{first}");
    }

    [Fact]
    public void An_OSD_that_joins_a_host_in_maintenance_is_in_maintenance()
    {
        OperationWorld cluster = new(4);
        Assert.Null(
            cluster
                .Submit(
                    new Command
                    {
                        OsdMaintenance = new() { Osds = { 2 }, Maintenance = true },
                    }
                )[0]
                .Code
        );
        ResultAssert.Is(ErrorCode.UnsafeToStop, cluster.Submit(Move(3, "host2", force: false))[0], "host2");
        Assert.Null(cluster.Submit(Move(3, "host2"), Start(Drain, 2))[1].Code);
        cluster.Settle();
        Command enter = new()
        {
            OsdMaintenance = new() { Osds = { 1 }, Maintenance = true },
        };
        ResultAssert.Is(ErrorCode.UnsafeToStop, cluster.Submit(enter)[0], "host2");
    }

    [Theory]
    [InlineData(7, "host0")]
    [InlineData(1, "host3")]
    public void A_host_is_not_removed_after_its_OSDs_have_changed(int osd, string host)
    {
        OperationWorld cluster = new(10, perHost: 2);
        cluster.Submit(
            new Command
            {
                OperationStart = new() { Kind = RemoveHost, Host = "host0" },
            }
        );
        cluster.Submit(Move(osd, host));
        cluster.Settle();
        OperationRecord operation = Assert.Single(cluster.World.State.Operations.Active);
        Assert.True(cluster.World.Osd(1).Up);
        ErrorAssert.Mentions(
            OsdOperationPolicy.Plan(cluster.World.State, operation, cluster.Observe(), static _ => false).Blocker,
            $"osd.{osd}",
            "cairn operation cancel 1"
        );
    }

    [Fact]
    public void A_replacement_waits_for_a_host_in_maintenance()
    {
        OperationWorld cluster = new(4);
        cluster.Submit(Start(Replace, 3));
        cluster.Submit(
            new Command
            {
                OsdMaintenance = new()
                {
                    Osds = { 3 },
                    Maintenance = true,
                    Force = true,
                },
            }
        );
        cluster.World.MarkDown(3);
        cluster.Tick();
        Assert.Equal(OperationPhase.Running, cluster.World.State.Operations.Records[1].Phase);
    }

    [Fact]
    public void An_OSD_that_was_stopped_for_maintenance_is_not_replaced_as_a_failed_one()
    {
        OperationWorld cluster = new(4);
        cluster.Submit(
            new Command
            {
                OsdMaintenance = new() { Osds = { 3 }, Maintenance = true },
            }
        );
        cluster.World.MarkDown(3);
        ResultAssert.Is(ErrorCode.OsdDown, cluster.Submit(Start(Replace, 3))[0], "maintenance", "--now");
        Assert.Null(cluster.Submit(Start(Replace, 3, now: true))[0].Code);
    }

    [Fact]
    public void An_OSD_behind_a_broken_link_is_replaced_without_a_drain_only_on_request()
    {
        OperationWorld cluster = new(4);
        var markDown = new Wire.OsdMarkDown
        {
            Osd = 3,
            UpFrom = cluster.World.Osd(3).UpFrom.Value,
            Witnesses = { 1 },
        };
        cluster.World.Apply(new Wire.Change { OsdMarkDown = markDown });
        cluster.World.Reboot(3, incarnation: 1);

        ResultAssert.Is(ErrorCode.OsdDown, cluster.Submit(Start(Replace, 3))[0], "network", "--now");
        Assert.Null(cluster.Submit(Start(Replace, 3, now: true))[0].Code);
    }

    [Fact]
    public void Marking_a_healthy_OSD_down_does_not_make_a_replacement_skip_the_drain()
    {
        Command down = new() { OsdDown = new() { Osds = { 3 } } };
        ResultAssert.Is(ErrorCode.OsdDown, new OperationWorld(4).Submit(down, Start(Replace, 3))[1], "--now");
        Assert.Null(new OperationWorld(4).Submit(down.Clone(), Start(Replace, 3, now: true))[1].Code);

        OperationWorld cluster = new(4);
        cluster.Submit(Start(Replace, 3));
        Assert.Null(
            cluster
                .Submit(
                    new Command
                    {
                        OsdDown = new() { Osds = { 3 }, Force = true },
                    }
                )[0]
                .Code
        );
        cluster.World.State = MonitorStateCodec.Decode(MonitorStateCodec.Encode(cluster.World.State));
        cluster.Tick();
        Assert.Equal(OperationPhase.Running, cluster.World.State.Operations.Records[1].Phase);
    }

    [Fact]
    public void With_two_dead_disks_a_replacement_waits_only_until_its_OSD_is_marked_lost()
    {
        OperationWorld cluster = new(3);
        cluster.World.MarkDown(1);
        cluster.World.MarkDown(2);
        cluster.Submit(Start(Replace, 1), Start(Replace, 2));
        cluster.Settle();
        ErrorAssert.Mentions(GetBlocker(cluster, 1), "start osd.1", "cairn osd lost 1 --yes-i-really-mean-it");

        cluster.Submit(MarkLost(1));
        cluster.Settle();

        Assert.True(cluster.World.Osd(1).Destroyed);
        Assert.False(cluster.World.Osd(2).Destroyed);
    }

    [Fact]
    public void A_lost_mark_does_not_release_an_OSD_that_has_run_again_since()
    {
        OperationWorld cluster = new(3);
        cluster.World.MarkDown(1);
        cluster.Submit(MarkLost(1));
        cluster.World.Reboot(1);
        cluster.World.MarkDown(1);
        cluster.World.MarkDown(2);

        cluster.Submit(Start(Replace, 1));
        cluster.Settle();

        ErrorAssert.Mentions(GetBlocker(cluster, 1), "may still depend on osd.1");
        Assert.False(cluster.World.Osd(1).Destroyed);
    }

    private static Command MarkLost(int osd) =>
        new()
        {
            OsdLost = new() { Osd = osd, Confirm = true },
        };

    private static string GetBlocker(OperationWorld cluster, ulong operation)
    {
        MonitorState state = cluster.World.State;
        OperationRecord record = state.Operations.Records[operation];
        return OsdOperationPolicy.Plan(state, record, cluster.Observe(), static _ => false).Blocker;
    }

    [Fact]
    public void A_backup_does_not_revive_a_canceled_operation()
    {
        OperationWorld cluster = new(4);
        cluster.Submit(Start(Replace, 3));
        MonitorState backup = cluster.World.State;
        cluster.Submit(new Command { OperationCancel = new() { Id = 1 } });
        Rescue.MonitorRecoveryPlan plan = Rescue.MonitorRecoveryPlan.Create(
            backup,
            new("osd.0", [cluster.World.Map]),
            []
        )!;
        Assert.Empty(plan.BuildState(new("a", "10.0.0.1:3300", "10.0.0.1:3301")).Operations.Active);
    }

    [Fact]
    public void Statistics_alone_do_not_show_that_a_pool_is_empty()
    {
        OperationWorld cluster = new(3);
        PoolRemove remove = new() { Name = "p", ConfirmName = "p" };
        ResultAssert.Is(ErrorCode.ConfirmationRequired, cluster.Submit(new Command { PoolRemove = remove })[0]);
        Assert.Null(cluster.Submit(new Command { PoolRemove = new(remove) { ListedEmpty = true } })[0].Code);
    }

    [Theory]
    [InlineData(Drain)]
    [InlineData(Retire)]
    [InlineData(Replace)]
    public void Canceling_restores_the_weights(OperationKind kind)
    {
        OperationWorld cluster = new(4);
        OsdMap before = cluster.World.Map;
        cluster.Submit(Start(kind, 0));
        Assert.DoesNotContain(before.EnumeratePgs(), pg => cluster.World.Map.MapPg(pg).Up.Contains(new OsdId(0)));
        Assert.Null(cluster.Submit(new Command { OperationCancel = new() { Id = 1 } })[0].Code);
        cluster.Settle();
        Assert.All(before.EnumeratePgs(), pg =>
            Assert.Equal(before.MapPg(pg).Up.ToArray(), cluster.World.Map.MapPg(pg).Up.ToArray())
        );
    }

    [Theory]
    [InlineData(Retire)]
    [InlineData(Replace)]
    public void An_OSD_with_most_of_the_weight_can_leave(OperationKind kind)
    {
        OperationWorld cluster = new(4, prepare: static w => w.Command(
                new Command
                {
                    CrushReweight = new() { Item = "osd.3", Weight = 20 },
                }
            ));
        Assert.Null(cluster.Submit(Start(kind, 3))[0].Code);
        cluster.Settle();
        Assert.Equal(OperationPhase.Completed, cluster.World.State.Operations.Records[1].Phase);
        Assert.Null(cluster.World.Map.Crush.Tree.GetWeight(3));
    }

    [Fact]
    public void A_drain_is_refused_if_PGs_would_have_fewer_replicas()
    {
        ChangeResult[] results = new OperationWorld(4).Submit(Start(Drain, 0), Start(Drain, 1));
        Assert.Null(results[0].Code);
        ResultAssert.Is(ErrorCode.InsufficientCapacity, results[1], "undersized");
    }

    [Theory]
    [InlineData(100)]
    [InlineData(10_000)]
    public void A_drain_is_refused_if_it_would_fill_an_OSD_however_large_another_one_is(ulong lastCapacity)
    {
        OperationWorld cluster = new(4)
        {
            Report = osd =>
                new()
                {
                    Osd = osd,
                    UsedBytes = 89,
                    CapacityBytes = osd == 3 ? lastCapacity : 100,
                },
        };
        Assert.Matches(@"^osd\.\d would be \d+% full", cluster.Submit(Start(Drain, 0))[0].Message);
    }

    [Fact]
    public void An_OSD_that_fills_up_regardless_does_not_excuse_a_command_that_fills_another()
    {
        // osd.3 is far too small for the PGs that it has yet to receive. Without it, the others overflow.
        OperationWorld cluster = new(4)
        {
            Report = static osd => new OsdStat
            {
                Osd = osd,
                UsedBytes = 8000,
                CapacityBytes = osd == 3 ? 10UL : 10_000UL,
            },
            EditStat = static stat => stat.CompleteReplicas.Remove(3),
        };

        ChangeResult result = cluster.Submit(new Command { OsdOut = new() { Osds = { 3 } } })[0];

        ResultAssert.Is(ErrorCode.InsufficientCapacity, result, "% full");
    }

    [Fact]
    public void Any_command_that_would_fill_an_OSD_is_refused()
    {
        OperationWorld cluster = new(4)
        {
            Report = static osd =>
                new()
                {
                    Osd = osd,
                    UsedBytes = 8000,
                    CapacityBytes = 10_000,
                },
            EditStat = static stat => stat.Bytes = 1000,
        };
        string pool = cluster.World.Map.Pools.Values.Single().Name;
        Command[] commands =
        [
            new() { OsdOut = new() { Osds = { 0 } } },
            new()
            {
                CrushReweight = new() { Item = "osd.0", Weight = 0 },
            },
            new()
            {
                PoolSet = new()
                {
                    Pool = pool,
                    Variable = "size",
                    Value = "4",
                },
            },
        ];
        Assert.All(commands, c => ResultAssert.Is(ErrorCode.InsufficientCapacity, cluster.Submit(c)[0], "% full"));

        // Data that is already moving does not block commands that leave it alone.
        Assert.Null(
            cluster
                .Submit(
                    new Command
                    {
                        OsdOut = new() { Osds = { 0 }, Force = true },
                    }
                )[0]
                .Code
        );
        Assert.Null(
            cluster
                .Submit(
                    new Command
                    {
                        PoolSet = new()
                        {
                            Pool = pool,
                            Variable = "min_size",
                            Value = "1",
                        },
                    }
                )[0]
                .Code
        );

        // The OSD still holds its data, so marking it in again needs no space.
        cluster.Recover();
        cluster.Report = static osd =>
            new()
            {
                Osd = osd,
                UsedBytes = 8900,
                CapacityBytes = 10_000,
            };
        Assert.Null(cluster.Submit(new Command { OsdIn = new() { Osds = { 0 } } })[0].Code);
    }

    [Fact]
    public void The_capacity_check_depends_only_on_where_the_data_will_end_up()
    {
        static OperationWorld Create(int osds, ulong used) =>
            new(osds)
            {
                Report = osd =>
                    new()
                    {
                        Osd = osd,
                        UsedBytes = used,
                        CapacityBytes = 10_000,
                    },
            };
        static Command Out(int osd) => new() { OsdOut = new() { Osds = { osd } } };

        OperationWorld cluster = Create(4, 8000);
        Command raise = new()
        {
            CrushReweight = new() { Item = "osd.1", Weight = 3 },
        };
        ResultAssert.Is(ErrorCode.InsufficientCapacity, cluster.Submit(raise)[0], "osd.1 would be");
        cluster.World.MarkDown(0);
        ResultAssert.Is(ErrorCode.InsufficientCapacity, cluster.Submit(Out(0))[0], "% full");

        // No data has moved yet when the last command is checked.
        cluster = Create(5, 6000);
        Assert.Null(cluster.Submit(Out(0))[0].Code);
        ResultAssert.Is(ErrorCode.InsufficientCapacity, cluster.Submit(Out(1))[0], "% full");

        cluster = Create(6, 5000);
        cluster.World.MarkDown(1);
        Assert.Null(cluster.Submit(Out(4))[0].Code);
    }

    [Fact]
    public void Canceling_a_repeated_drain_restores_the_original_weight()
    {
        OperationWorld cluster = new(4);
        uint? weight = cluster.World.Map.Crush.Tree.GetWeight(0);
        cluster.Submit(Start(Drain, 0));
        cluster.Settle();
        cluster.Submit(new Command { OperationCancel = new() { Id = cluster.Submit(Start(Drain, 0))[0].Operation } });
        Assert.Equal(weight, cluster.World.Map.Crush.Tree.GetWeight(0));
    }

    /// <param name="badOsd">The OSD that has the bad replicas, or -1 if that is not known yet.</param>
    [Theory]
    [InlineData(0, false, true)]
    [InlineData(1, false, false)]
    [InlineData(1, true, false)]
    [InlineData(-1, false, false)]
    [InlineData(-1, true, false)]
    public void An_OSD_that_may_have_the_only_good_replica_is_not_destroyed_even_while_it_is_down(
        int badOsd,
        bool isDown,
        bool isDestroyed
    )
    {
        OperationWorld cluster = new(3)
        {
            EditStat = stat =>
                stat.MergeFrom(
                    new PgStat
                    {
                        ScrubErrors = 1,
                        ScrubErrorsByOsd =
                        {
                            new ScrubErrorCount { Osd = badOsd, Errors = 1 },
                        },
                    }
                ),
        };
        if (isDown)
        {
            cluster.World.MarkDown(0);
        }

        cluster.Submit(Start(Replace, 0, now: true));
        cluster.Settle();
        Assert.Equal(isDestroyed, cluster.World.Osd(0).Destroyed);
    }

    [Theory]
    [InlineData(OperationKind.Replace)]
    [InlineData(OperationKind.Retire)]
    public void An_OSD_that_is_started_because_a_PG_needs_it_is_not_stopped_again(OperationKind kind)
    {
        OperationWorld cluster = new(5);
        cluster.Submit(Start(kind, 0));
        cluster.Recover();
        cluster.Tick();
        cluster.Tick();
        Assert.False(cluster.World.Osd(0).Up);

        // The replacement waits for an inconsistent PG, and the removal for one that is not clean.
        cluster.EditStat = static stat => stat.ScrubErrors = 1;
        cluster.World.MarkDown(1);
        cluster.World.Reboot(0);
        cluster.Tick();
        Assert.True(cluster.World.Osd(0).Up);

        cluster.EditStat = static _ => { };
        cluster.World.Reboot(1);
        cluster.Settle();
        Assert.Empty(cluster.World.State.Operations.Active);
    }

    private static Command Move(int osd, string host, bool force = true) =>
        new()
        {
            CrushMove = new()
            {
                Item = $"osd.{osd}",
                Location =
                {
                    new CrushLocation { Type = "host", Name = host },
                },
                Force = force,
            },
        };
}
