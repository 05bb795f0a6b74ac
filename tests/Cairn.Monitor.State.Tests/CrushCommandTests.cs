using Cairn.Crush;
using Cairn.Crush.Editing;
using Cairn.Crush.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using CrushLocation = Cairn.Maps.Commands.CrushLocation;

namespace Cairn.Monitor.State.Tests;

public sealed class CrushCommandTests
{
    private readonly World _world = World.WithOsds(4);

    [Fact]
    public void An_edit_that_leaves_a_pool_with_too_few_replicas_is_refused_and_changes_nothing()
    {
        _world.CreatePool("data", size: 4);
        Epoch before = _world.Map.Epoch;
        ChangeResult result = Run(new Command { CrushRemove = new CrushRemove { Item = "osd.3" } });
        Assert.Equal(CommandStatus.Refused, result.Status);
        ResultAssert.Is(ErrorCode.PlacementImpossible, result, "'data'", "4", "3");
        Assert.Equal(before, _world.Map.Epoch);
    }

    [Theory]
    [InlineData(255, "", true)]
    [InlineData(256, "", false)]
    [InlineData(5, "\n", false)]
    public void New_names_are_bounded_and_on_one_line(int length, string suffix, bool isValid)
    {
        string GetName(char letter) => new string(letter, length) + suffix;
        Command[] commands =
        [
            new()
            {
                CrushAddBucket = new() { Name = GetName('b'), Type = "rack" },
            },
            new()
            {
                CrushRuleRename = new() { Name = _world.Map.Crush.Rules[0].Name, NewName = GetName('r') },
            },
            new() { CrushRemoveDeviceClass = new() { Osds = { 0 } } },
            new()
            {
                CrushSetDeviceClass = new() { Osds = { 0 }, DeviceClass = GetName('c') },
            },
        ];
        Assert.Equal([isValid, isValid, true, isValid], commands.Select(c => Run(c).Status == CommandStatus.Ok));

        AssertOk(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.GetUuid(4)) } });
        _world.Apply(new Change { OsdBooted = World.CreateBoot(4, host: GetName('h')) });
        Assert.True(_world.Map.IsUp(new OsdId(4)));
        Assert.Equal(isValid, _world.Map.Crush.Tree.FindItem(GetName('h')) is not null);
    }

    [Fact]
    public void A_forced_edit_is_applied_and_later_edits_are_refused_only_if_they_make_placement_worse()
    {
        _world.CreatePool("data", size: 4);
        AssertOk(
            new Command
            {
                CrushRemove = new CrushRemove { Item = "osd.3", Force = true },
            }
        );
        Assert.False(_world.Map.Crush.Devices.ContainsKey(3));
        AssertOk(
            new Command
            {
                CrushReweight = new CrushReweight { Item = "osd.2", Weight = 2 },
            }
        );
        Assert.Equal(
            CommandStatus.Refused,
            Run(
                new Command
                {
                    CrushReweight = new CrushReweight { Item = "osd.2", Weight = 0 },
                }
            ).Status
        );
    }

    /// <summary>
    /// The balancer uses the OSDs' weights, so it would refill a host that was drained by lowering only the bucket's
    /// weight.
    /// </summary>
    [Fact]
    public void A_bucket_cannot_be_reweighted_directly()
    {
        ResultAssert.Is(
            ErrorCode.InvalidArgument,
            Run(
                new Command
                {
                    CrushReweight = new CrushReweight { Item = "host0", Weight = 0 },
                }
            ),
            "reweight-subtree host0"
        );
        AssertOk(
            new Command
            {
                CrushReweightSubtree = new CrushReweightSubtree { Bucket = "host0", Weight = 0 },
            }
        );
    }

    [Fact]
    public void A_move_that_leaves_too_few_racks_for_a_rule_requires_force()
    {
        for (int i = 0; i < 3; i++)
        {
            AssertOk(
                new Command
                {
                    CrushMove = new CrushMove
                    {
                        Item = $"host{i}",
                        Location = { CreateLocation("root", "default"), CreateLocation("rack", $"rack{i}") },
                    },
                }
            );
        }

        AssertOk(
            new Command
            {
                CrushRuleCreate = new CrushRuleCreate
                {
                    Name = "racks",
                    Root = "default",
                    FailureDomain = "rack",
                },
            }
        );
        AssertOk(
            new Command
            {
                PoolCreate = new PoolCreate
                {
                    Name = "data",
                    Size = 3,
                    PgNum = 8,
                    CrushRule = "racks",
                },
            }
        );
        CrushMove move = new()
        {
            Item = "host2",
            Location = { CreateLocation("root", "default"), CreateLocation("rack", "rack1") },
        };
        ResultAssert.Is(ErrorCode.PlacementImpossible, Run(new Command { CrushMove = move }), "2");
        move.Force = true;
        AssertOk(new Command { CrushMove = move });
    }

    [Fact]
    public void A_move_that_would_end_at_a_different_location_than_requested_is_refused()
    {
        AssertOk(
            new Command
            {
                CrushAddBucket = new CrushAddBucket { Name = "r1", Type = "rack" },
            }
        );
        CrushMove move = new()
        {
            Item = "host0",
            Location = { CreateLocation("root", "default"), CreateLocation("rack", "r1") },
        };
        ResultAssert.Is(ErrorCode.CrushLocationInvalid, Run(new Command { CrushMove = move }), "root=default");
        CrushMove nowhere = new()
        {
            Item = "host0",
            Location = { CreateLocation("root", "new"), CreateLocation("rack", "r1") },
        };
        ResultAssert.Is(ErrorCode.CrushLocationInvalid, Run(new Command { CrushMove = nowhere }), "root=new");
        AssertOk(
            new Command
            {
                CrushMove = new CrushMove { Item = "r1", Location = { CreateLocation("root", "default") } },
            }
        );
        AssertOk(new Command { CrushMove = move });
    }

    [Fact]
    public void A_rule_in_use_and_a_nonempty_bucket_cannot_be_removed()
    {
        _world.CreatePool("data");
        ResultAssert.Is(
            ErrorCode.InUse,
            Run(new Command { CrushRuleRemove = new CrushRuleRemove { Name = "replicated_rule" } }),
            "'data'"
        );
        ResultAssert.Is(
            ErrorCode.NotEmpty,
            Run(
                new Command
                {
                    CrushRemove = new CrushRemove { Item = "host1", Force = true },
                }
            ),
            "'host1'"
        );
    }

    [Theory]
    [InlineData("lab", "lab")] // A host that would contain itself.
    [InlineData("osd.4", "rack1")] // The host has the same name as the OSD.
    public void A_location_that_uses_one_name_for_two_items_is_refused(string host, string rack)
    {
        AssertOk(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.GetUuid(4)) } });
        CrushLocation[] location =
        [
            CreateLocation("host", host),
            CreateLocation("rack", rack),
            CreateLocation("root", "default"),
        ];
        ChangeResult result = Run(
            new Command
            {
                CrushAdd = new CrushAdd
                {
                    Osd = 4,
                    Weight = 1,
                    Location = { location },
                },
            }
        );
        Assert.Equal(CommandStatus.Refused, result.Status);
        Assert.Contains($"'{host}'", result.Message, StringComparison.Ordinal);

        OsdBooted boot = World.CreateBoot(4);
        boot.Location.Clear();
        boot.Location.AddRange(location);
        Assert.Equal(CommandStatus.Ok, _world.Apply(new Change { OsdBooted = boot })[0].Status);
        Assert.True(_world.Osd(4).Up);
        Assert.Contains(_world.Events, e =>
            e.Message.StartsWith("cannot place osd.4 at its crush_location", StringComparison.Ordinal)
        );
    }

    [Fact]
    public void An_OSD_stays_where_an_administrator_has_moved_it()
    {
        AssertOk(
            new Command
            {
                CrushAddBucket = new CrushAddBucket
                {
                    Name = "new",
                    Type = "host",
                    Location = { CreateLocation("root", "default") },
                },
            }
        );
        AssertOk(
            new Command
            {
                CrushMove = new CrushMove { Item = "osd.2", Location = { CreateLocation("host", "new") } },
            }
        );
        _world.MarkDown(2);
        _world.Reboot(2);
        Assert.Equal("new", _world.Map.Crush.Tree.GetLocation(2)[0].Name);
        Assert.Single(_world.State.Log.GetRecords(), static r =>
            r.Osd is { Osd: 2, Change: Maps.Records.OsdChange.Restricted }
        );
    }

    [Fact]
    public void The_CRUSH_map_of_a_cluster_with_large_disks_can_be_set_again()
    {
        AssertOk(
            new Command
            {
                CrushReweightSubtree = new CrushReweightSubtree { Bucket = "default", Weight = 109.14 },
            }
        );
        Command set = new() { CrushSetMap = new CrushSetMap { Text = CrushText.Write(_world.Map.Crush) } };
        AssertOk(set);
    }

    [Fact]
    public void Every_kind_of_edit_is_applied_to_the_map()
    {
        AssertOk(
            new Command
            {
                CrushAddBucket = new CrushAddBucket
                {
                    Name = "r1",
                    Type = "rack",
                    Location = { CreateLocation("root", "default") },
                },
            }
        );
        AssertOk(
            new Command
            {
                CrushMove = new CrushMove { Item = "host0", Location = { CreateLocation("rack", "r1") } },
            }
        );
        AssertOk(
            new Command
            {
                CrushReweightSubtree = new CrushReweightSubtree { Bucket = "r1", Weight = 2.5 },
            }
        );
        Assert.Equal(0x28000u, Tree.FindBucket("r1")!.Weight);
        AssertOk(
            new Command
            {
                CrushRenameBucket = new CrushRenameBucket { Bucket = "r1", NewName = "r2" },
            }
        );
        // As if a script were run twice.
        AssertOk(
            new Command
            {
                CrushRenameBucket = new CrushRenameBucket { Bucket = "r1", NewName = "r2" },
            }
        );
        AssertOk(
            new Command
            {
                CrushSetDeviceClass = new CrushSetDeviceClass { Osds = { 0, 1 }, DeviceClass = "ssd" },
            }
        );
        AssertOk(
            new Command
            {
                CrushRuleCreate = new CrushRuleCreate
                {
                    Name = "fast",
                    Root = "default",
                    FailureDomain = "host",
                    DeviceClass = "ssd",
                },
            }
        );
        AssertOk(
            new Command
            {
                CrushRenameClass = new CrushRenameClass { DeviceClass = "ssd", NewName = "nvme" },
            }
        );
        Assert.Equal("nvme", _world.Map.Crush.Devices[1].Class);
        AssertOk(
            new Command
            {
                CrushRuleRename = new CrushRuleRename { Name = "fast", NewName = "faster" },
            }
        );
        AssertOk(new Command { CrushRuleRemove = new CrushRuleRemove { Name = "faster" } });
        AssertOk(new Command { CrushRemoveDeviceClass = new CrushRemoveDeviceClass { Osds = { 0, 1 } } });
        Assert.Null(_world.Map.Crush.Devices[1].Class);
        AssertOk(
            new Command
            {
                CrushAddBucket = new CrushAddBucket { Name = "spare", Type = "host" },
            }
        );
        AssertOk(
            new Command
            {
                CrushSwapBuckets = new CrushSwapBuckets { Source = "spare", Target = "host3" },
            }
        );
        AssertOk(
            new Command
            {
                CrushAddBucket = new CrushAddBucket { Name = "other", Type = "root" },
            }
        );
        AssertOk(
            new Command
            {
                CrushLink = new CrushLink { Item = "host1", Location = { CreateLocation("root", "other") } },
            }
        );
        AssertOk(
            new Command
            {
                CrushRemove = new CrushRemove { Item = "host1", Ancestor = "other" },
            }
        );
        AssertOk(new Command { CrushReweightAll = new CrushReweightAll() });
        AssertOk(
            new Command
            {
                CrushSetTunables = new CrushSetTunables
                {
                    Tunables =
                    {
                        new CrushSetTunables.Types.Tunable { Name = "choose_total_tries", Value = 70 },
                    },
                },
            }
        );
        Assert.Equal(70, _world.Map.Crush.Tunables.ChooseTotalTries);
        AssertOk(new Command { CrushSetTunables = new CrushSetTunables { Profile = "firefly" } });
        Assert.Equal(CrushTunables.Firefly, _world.Map.Crush.Tunables);
        AssertOk(
            new Command
            {
                CrushCreateOrMove = new CrushCreateOrMove
                {
                    Osd = 0,
                    Weight = 9,
                    Location = { CreateLocation("root", "default"), CreateLocation("host", "host2") },
                },
            }
        );
        Assert.Equal(0x28000u, Tree.GetWeight(0)); // The existing weight is kept.
        _world.Map.Crush.Validate();
    }

    /// <summary>An undecodable map would stop clients and OSDs, and also the monitors on their next restart.</summary>
    [Fact]
    public void A_shadow_bucket_cannot_be_linked_moved_swapped_or_renamed()
    {
        AssertOk(
            new Command
            {
                CrushSetDeviceClass = new CrushSetDeviceClass { Osds = { 0, 1 }, DeviceClass = "ssd" },
            }
        );
        Command[] edits =
        [
            new()
            {
                CrushLink = new CrushLink { Item = "default~ssd", Location = { CreateLocation("root", "fast") } },
            },
            new()
            {
                CrushMove = new CrushMove { Item = "host0~ssd", Location = { CreateLocation("root", "fast") } },
            },
            new()
            {
                CrushSwapBuckets = new CrushSwapBuckets { Source = "host0~ssd", Target = "host3" },
            },
            new()
            {
                CrushRenameBucket = new CrushRenameBucket { Bucket = "default~ssd", NewName = "x" },
            },
        ];
        Assert.All(edits, edit => Assert.NotEqual(CommandStatus.Ok, Run(edit).Status));
        OsdMap.Decode(_world.Map.Encode());
    }

    [Fact]
    public void Commands_on_nonexistent_items_return_a_descriptive_error()
    {
        ResultAssert.Is(
            ErrorCode.CrushItemNotFound,
            Run(
                new Command
                {
                    CrushRenameBucket = new CrushRenameBucket { Bucket = "x", NewName = "y" },
                }
            ),
            "'x'"
        );
        ResultAssert.Is(
            ErrorCode.OsdNotFound,
            Run(
                new Command
                {
                    CrushSetDeviceClass = new CrushSetDeviceClass { Osds = { 9 }, DeviceClass = "ssd" },
                }
            ),
            "osd.9"
        );
        ResultAssert.Is(
            ErrorCode.NotFound,
            Run(new Command { CrushSetTunables = new CrushSetTunables { Profile = "kraken" } }),
            "'kraken'"
        );
        ResultAssert.Is(
            ErrorCode.CrushItemNotFound,
            Run(new Command { CrushLink = new CrushLink { Item = "osd.9" } }),
            "osd.9"
        );
    }

    [Fact]
    public void A_CRUSH_map_can_be_exported_as_text_and_imported_again()
    {
        _world.CreatePool("data");
        string text = CrushText.Write(_world.Map.Crush);
        AssertOk(
            new Command
            {
                CrushSetMap = new CrushSetMap
                {
                    Text = text.Replace("item osd.0 weight 1.000", "item osd.0 weight 3.000", StringComparison.Ordinal),
                },
            }
        );
        Assert.Equal(0x30000u, Tree.GetWeight(0));
    }

    [Fact]
    public void A_CRUSH_map_that_lacks_the_rule_of_a_pool_is_refused_even_when_forced()
    {
        _world.CreatePool("data");
        CrushEditor editor = new(_world.Map.Crush);
        editor.Rules.Remove("replicated_rule");
        ChangeResult result = Run(
            new Command
            {
                CrushSetMap = new CrushSetMap { Text = CrushText.Write(editor.ToMap()), Force = true },
            }
        );
        ResultAssert.Is(ErrorCode.InUse, result, "0", "'data'");
    }

    /// <summary>Every monitor would evaluate it again on each restart.</summary>
    [Theory]
    [InlineData(101, "100")]
    [InlineData(98, "'slow'")]
    public void A_CRUSH_map_with_an_excessively_slow_rule_is_refused_promptly(int steps, string mention)
    {
        CrushEditor editor = new(_world.Map.Crush);
        CrushMap crush = editor.ToMap();
        int root = crush.Buckets.Values.First(static b => b.Name == "default").Id;
        CrushStep[] round = [new(CrushOp.Take, root), new(CrushOp.ChooseLeafFirstN, 0, 1), new(CrushOp.Emit)];
        CrushRule slow = crush.Rules[0] with
        {
            Id = 1,
            Name = "slow",
            Steps =
            [
                new CrushStep(CrushOp.SetChooseTries, 1000),
                new CrushStep(CrushOp.SetChooseLeafTries, 1000),
                .. Enumerable.Range(0, steps - 2).Select(i => round[i % 3]),
            ],
        };
        crush = crush with { Rules = crush.Rules.Add(1, slow) };
        ChangeResult result = Run(
            new Command
            {
                CrushSetMap = new CrushSetMap { Text = CrushText.Write(crush), Force = true },
            }
        );
        ResultAssert.Is(ErrorCode.CrushMapTooComplex, result, mention);
    }

    [Fact]
    public void A_refused_CRUSH_map_leaves_only_its_result_in_the_log()
    {
        Change change = _world.Change(
            new Command { CrushSetMap = new CrushSetMap { Text = "no map" + new string(' ', 100_000) } }
        );
        LogEntry entry = new() { FeatureLevel = FeatureLevel.Latest, Changes = { change } };
        AppliedEntry tried = _world.State.Apply(entry);
        Assert.True(RefusedCommandFilter.ReplaceRefusedCommands(entry, tried));
        Assert.Null(entry.Changes[0].Command);
        Assert.Equal(tried.Results[0], _world.Apply([.. entry.Changes])[0]);

        change.Command.CrushSetMap.Text = CrushText.Write(_world.Map.Crush);
        Assert.Equal(tried.Results[0], _world.Apply(change)[0]); // The same ID makes it a retry.
    }

    [Fact]
    public void A_CRUSH_map_that_omits_an_OSD_or_cannot_place_a_pool_requires_force()
    {
        _world.CreatePool("data", size: 4);
        CrushEditor editor = new(_world.Map.Crush);
        editor.Remove("osd.3");
        CrushSetMap set = new() { Text = CrushText.Write(editor.ToMap()) };
        ResultAssert.Is(ErrorCode.InUse, Run(new Command { CrushSetMap = set }), "osd.3");
        set.Force = true;
        AssertOk(new Command { CrushSetMap = set });
    }

    [Fact]
    public void A_balancer_plan_is_applied_atomically_and_only_to_the_map_it_was_computed_for()
    {
        long pool = _world.CreatePool("data", size: 2, pgNum: 8).Pool;
        PgMapping first = _world.Map.MapPg(new PgId(pool, 0));
        int to = Enumerable.Range(0, 4).First(o => !first.Up.Contains(new OsdId(o)));
        UpmapPlan plan = new() { Epoch = _world.Map.Epoch.Value };
        plan.Changes.Add(
            new UpmapItemsSet
            {
                Pg = $"{pool}.0",
                Items =
                {
                    new UpmapItem { From = first.Up[0].Value, To = to },
                },
            }
        );
        UpmapPlan broken = plan.Clone();
        broken.Changes.Add(
            new UpmapItemsSet
            {
                Pg = $"{pool}.99",
                Items =
                {
                    new UpmapItem { From = 0, To = 1 },
                },
            }
        );

        Assert.Equal(CommandStatus.NotFound, Run(new Command { UpmapPlan = broken }).Status);
        Assert.Empty(_world.Map.PgUpmapItems);
        AssertOk(new Command { UpmapPlan = plan });
        Assert.Contains(new OsdId(to), _world.Map.MapPg(new PgId(pool, 0)).Up);
        ResultAssert.Is(ErrorCode.ConcurrentChange, Run(new Command { UpmapPlan = plan }));
        UpmapPlan undo = new() { Epoch = _world.Map.Epoch.Value, Changes = { new UpmapItemsSet { Pg = $"{pool}.0" } } };
        AssertOk(new Command { UpmapPlan = undo });
        Assert.Empty(_world.Map.PgUpmapItems);
    }

    private CrushTree Tree => _world.Map.Crush.Tree;

    private ChangeResult Run(Command command) => _world.Command(command);

    private void AssertOk(Command command)
    {
        ChangeResult result = Run(command);
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
    }

    private static CrushLocation CreateLocation(string type, string name) => new() { Type = type, Name = name };
}
