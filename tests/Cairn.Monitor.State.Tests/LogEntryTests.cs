using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using CsCheck;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests;

public sealed class LogEntryTests
{
    [Fact]
    public void All_changes_of_one_entry_create_one_epoch()
    {
        World world = World.WithOsds(4);
        Epoch before = world.Map.Epoch;
        world.Apply([
            .. Enumerable
                .Range(0, 3)
                .Select(i => new Change
                {
                    OsdMarkDown = new OsdMarkDown { Osd = i, UpFrom = world.Osd(i).UpFrom.Value },
                }),
        ]);
        Assert.Equal(before.Next, world.Map.Epoch);
        Assert.All(Enumerable.Range(0, 3), i => Assert.Equal(world.Map.Epoch, world.Osd(i).DownAt));
    }

    [Fact]
    public void A_command_before_the_cluster_is_created_is_refused_and_changes_nothing()
    {
        LogEntry entry = new()
        {
            StampUnixMs = 1,
            FeatureLevel = Maps.FeatureLevel.Latest,
            Changes =
            {
                new World().Change(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.Fsid) } }),
            },
        };
        AppliedEntry applied = MonitorState.Empty.Apply(entry);
        Assert.Null(applied.State.Map);
        Assert.NotEqual(CommandStatus.Ok, applied.Results[0].Status);
    }

    [Fact]
    public void An_entry_that_changes_nothing_creates_no_epoch()
    {
        World world = World.WithOsds(1);
        Epoch before = world.Map.Epoch;
        world.Command(new Command { OsdIn = new OsdIn { Osds = { 0 } } });
        Assert.Equal(before, world.Map.Epoch);
    }

    [Fact]
    public void A_resent_command_returns_its_first_result_and_is_not_applied_again()
    {
        World world = World.WithOsds(3);
        Change create = world.Change(
            new Command
            {
                PoolCreate = new PoolCreate
                {
                    Name = "p",
                    Size = 3,
                    PgNum = 8,
                },
            }
        );
        ChangeResult first = world.Apply(create)[0];
        world.Command(
            new Command
            {
                PoolRename = new PoolRename { Name = "p", NewName = "q" },
            }
        );
        Assert.Equal(first, world.Apply(create)[0]);
        Assert.Equal(["q"], world.Map.Pools.Values.Select(p => p.Name));
    }

    [Fact]
    public void A_command_that_appears_twice_in_one_entry_is_applied_once()
    {
        World world = World.WithOsds(3);
        Change create = world.Change(
            new Command
            {
                PoolCreate = new PoolCreate
                {
                    Name = "p",
                    Size = 3,
                    PgNum = 8,
                },
            }
        );
        IReadOnlyList<ChangeResult> results = world.Apply(create, create);
        Assert.Equal(results[0], results[1]);
        Assert.Single(world.Map.Pools);
    }

    [Fact]
    public void A_command_without_an_ID_is_refused()
    {
        World world = new();
        Assert.Equal(
            CommandStatus.Invalid,
            world.Apply(new Change { Command = new Command { OsdIn = new OsdIn() } })[0].Status
        );
    }

    [Fact]
    public void A_leader_with_a_lagging_clock_does_not_move_cluster_time_backward()
    {
        World world = World.WithOsds(1);
        world.NowMs -= 500_000;
        world.MarkDown(0);
        Assert.Equal(1_000_000, world.State.ClockMs);
        Assert.Equal(1_000_000, world.State.GetOsdRecord(new OsdId(0)).DownSinceUnixMs);
    }

    [Fact]
    public void Blocklist_entries_and_mutes_expire_by_cluster_time()
    {
        World world = new();
        world.Command(
            new Command
            {
                BlocklistAdd = new BlocklistAdd { Entity = "client.1", DurationMs = 1000 },
            }
        );
        world.Command(
            new Command
            {
                HealthMute = new Maps.Commands.HealthMute { Code = "OSD_DOWN", DurationMs = 1000 },
            }
        );
        Assert.Single(world.Map.Blocklist);
        world.NowMs += 1000;
        world.Apply(new Change { Expire = new Expire() });
        Assert.Empty(world.Map.Blocklist);
        Assert.Empty(world.State.Mutes);
    }

    /// <summary>
    /// Regression test: a ten-minute blocklist entry expired after five seconds, because the next leader's clock was
    /// ahead.
    /// </summary>
    [Theory]
    [InlineData(700_000)]
    [InlineData(-700_000)]
    public void Expiry_does_not_depend_on_the_wall_clock_of_the_next_leader(long aheadMs)
    {
        World world = World.WithOsds(1);
        world.Command(
            new Command
            {
                BlocklistAdd = new BlocklistAdd { Entity = "client.1", DurationMs = 600_000 },
            }
        );
        world.Command(
            new Command
            {
                HealthMute = new Maps.Commands.HealthMute { Code = "OSD_DOWN", DurationMs = 600_000 },
            }
        );
        world.MarkDown(0);
        world.WallAheadMs = aheadMs;
        world.NowMs += 599_999;
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        Assert.Equal((1, 1), (world.Map.Blocklist.Count, world.State.Mutes.Count));
        Assert.Equal(world.NowMs + aheadMs, world.Map.ModifiedUnixMs); // The displayed time is the leader's wall clock.
        world.NowMs++;
        world.Apply(new Change { Expire = new Expire() });
        Assert.Equal((0, 0), (world.Map.Blocklist.Count, world.State.Mutes.Count));
        Assert.Equal(600_000, world.State.ClockMs - world.State.GetOsdRecord(new OsdId(0)).DownSinceUnixMs);
    }

    [Fact]
    public void The_same_log_produces_the_same_state_with_or_without_intermediate_snapshots() =>
        AssertSnapshotsChangeNothing(iterations: 15);

    [Fact]
    [Soak]
    public void Many_logs_produce_the_same_state_with_or_without_intermediate_snapshots() =>
        AssertSnapshotsChangeNothing(iterations: 60);

    private static void AssertSnapshotsChangeNothing(int iterations) =>
        Gen.Int[0, 1_000_000]
            .Sample(
                seed =>
                {
                    World world = CreateRandomHistory(seed);
                    MonitorState replayed = MonitorState.Empty;
                    for (int i = 0; i < world.Log.Count; i++)
                    {
                        replayed = replayed.Apply(world.Log[i]).State;
                        if (i % 7 == seed % 7)
                        {
                            replayed = MonitorStateCodec.Decode(MonitorStateCodec.Encode(replayed));
                        }
                    }

                    return MonitorStateCodec
                        .Encode(world.State)
                        .AsSpan()
                        .SequenceEqual(MonitorStateCodec.Encode(replayed));
                },
                iter: iterations,
                threads: 1
            );

    [Fact]
    public void Applying_the_incrementals_reproduces_the_map_of_the_leader_at_every_epoch() =>
        Gen.Int[0, 1_000_000]
            .Sample(
                seed =>
                {
                    World world = CreateRandomHistory(seed);
                    OsdMap map = world.State.History.RebuildMap(world.State.History.Oldest)!;
                    while (map.Epoch < world.Map.Epoch)
                    {
                        bool kept = world.State.History.TryGetDelta(map.Epoch.Next, out ReadOnlyMemory<byte> delta);
                        map = map.Apply(OsdMapIncremental.Decode(delta.Span));
                        if (!kept || !world.State.History.RebuildMap(map.Epoch)!.Equals(map))
                        {
                            return false;
                        }
                    }

                    return map.Encode().AsSpan().SequenceEqual(world.Map.Encode());
                },
                iter: 40,
                threads: 1
            );

    [Fact]
    public void Trimming_retains_500_epochs_and_each_of_them_can_be_rebuilt()
    {
        World world = World.WithOsds(2);
        for (int i = 0; i < 700; i++)
        {
            world.Command(
                new Command
                {
                    ChangeFlags =
                        i % 2 == 0 ? new ChangeFlags { Set = { "noout" } } : new ChangeFlags { Unset = { "noout" } },
                }
            );
        }

        world.Apply(new Change { TrimMaps = new TrimMaps { OldestEpoch = world.Map.Epoch.Value } });

        Assert.Equal(world.Map.Epoch.Value - 500, world.State.History.Oldest.Value);
        Assert.Null(world.State.History.RebuildMap(new Epoch(world.State.History.Oldest.Value - 1)));
        OsdMap oldest = world.State.History.RebuildMap(world.State.History.Oldest)!;
        Assert.Equal(world.State.History.Oldest, oldest.Epoch);
        Assert.Equal(world.Map, world.State.History.RebuildMap(world.Map.Epoch));
    }

    /// <summary>
    /// Lagging OSDs ask for past maps. Encoding the map of every replayed epoch once cost the monitors their quorum.
    /// </summary>
    [Fact]
    public void The_cost_of_rebuilding_a_past_map_follows_the_changes_and_not_the_size_of_each_map()
    {
        World world = World.WithOsds(1);
        long MeasureAfterAdding(IEnumerable<int> clients)
        {
            foreach (int i in clients)
            {
                world.Command(
                    new Command
                    {
                        AuthAdd = new()
                        {
                            Entity = $"client.c{i}",
                            Caps = new() { Mon = "allow r" },
                        },
                    }
                );
            }

            long before = GC.GetAllocatedBytesForCurrentThread();
            Assert.Equal(world.Map.Digest, world.State.History.RebuildMap(world.Map.Epoch)!.Digest);
            return GC.GetAllocatedBytesForCurrentThread() - before;
        }

        long small = MeasureAfterAdding(Enumerable.Range(0, 200));
        Assert.InRange(MeasureAfterAdding(Enumerable.Range(200, 600)), small, 6 * small);
    }

    private static World CreateRandomHistory(int seed)
    {
        // A seeded System.Random makes the history reproducible.
        Random random = new(seed);
        World world = World.WithOsds(4);
        ulong incarnation = 10;
        for (int i = 0; i < 40; i++)
        {
            world.NowMs += random.Next(5000);
            List<Change> changes = [];
            for (int n = random.Next(1, 4); n > 0; n--)
            {
                int osd = random.Next(5);
                OsdState? state = world.Map.GetOsd(new OsdId(osd));
                changes.Add(
                    random.Next(9) switch
                    {
                        0 => world.Change(
                            new Command
                            {
                                PoolCreate = new PoolCreate
                                {
                                    Name = $"p{random.Next(4)}",
                                    Size = random.Next(1, 5),
                                    PgNum = 8,
                                },
                            }
                        ),
                        1 => new Change
                        {
                            OsdMarkDown = new OsdMarkDown { Osd = osd, UpFrom = state?.UpFrom.Value ?? 0 },
                        },
                        2 => new Change { OsdBooted = World.CreateBoot(osd, incarnation++) },
                        3 => new Change
                        {
                            OsdMarkOut = new OsdMarkOut { Osd = osd, DownAt = state?.DownAt.Value ?? 0 },
                        },
                        4 => world.Change(
                            new Command
                            {
                                OsdReweight = new OsdReweight { Osd = osd, Weight = random.NextDouble() },
                            }
                        ),
                        5 => world.Change(
                            new Command
                            {
                                CrushMove = new CrushMove
                                {
                                    Item = $"host{osd}",
                                    Location =
                                    {
                                        new CrushLocation { Type = "rack", Name = $"r{osd % 2}" },
                                    },
                                },
                            }
                        ),
                        6 => world.Change(
                            new Command
                            {
                                PoolRemove = new PoolRemove { Name = $"p{osd}", ConfirmName = $"p{osd}" },
                            }
                        ),
                        7 => new Change
                        {
                            OsdAlive = new OsdAlive
                            {
                                Osd = osd,
                                UpFrom = state?.UpFrom.Value ?? 0,
                                UpThru = world.Map.Epoch.Value,
                            },
                        },
                        _ => world.Change(
                            new Command
                            {
                                PgTempSet = new PgTempSet
                                {
                                    Pg = $"{random.Next(1, 4)}.{random.Next(8)}",
                                    Acting = { osd },
                                },
                            }
                        ),
                    }
                );
            }

            world.Apply([.. changes]);
        }

        return world;
    }
}
