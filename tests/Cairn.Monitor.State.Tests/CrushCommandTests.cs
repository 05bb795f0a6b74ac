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
    public void An_edit_that_leaves_a_pool_without_enough_places_is_refused_and_changes_nothing()
    {
        _world.CreatePool("data", size: 4);
        Epoch before = _world.Map.Epoch;
        ChangeResult result = Run(new Command { CrushRemove = new CrushRemove { Item = "osd.3" } });
        Assert.Equal(CommandStatus.Refused, result.Status);
        ResultAssert.Is(ErrorCode.PlacementImpossible, result, "'data'", "4", "3");
        Assert.Equal(before, _world.Map.Epoch);
    }

    [Fact]
    public void It_is_done_when_forced_and_from_then_on_the_pool_is_no_reason_to_refuse_other_edits()
    {
        _world.CreatePool("data", size: 4);
        Ok(new Command { CrushRemove = new CrushRemove { Item = "osd.3", Force = true } });
        Assert.False(_world.Map.Crush.Devices.ContainsKey(3));
        Ok(new Command { CrushReweight = new CrushReweight { Item = "osd.2", Weight = 2 } });
        Assert.Equal(CommandStatus.Refused, Run(new Command { CrushReweight = new CrushReweight { Item = "osd.2", Weight = 0 } }).Status);
    }

    /// <summary>The balancer, which goes by the OSDs' weights, would fill a host again that was drained by its own.</summary>
    [Fact]
    public void A_bucket_weighs_what_it_holds()
    {
        ResultAssert.Is(
            ErrorCode.InvalidArgument,
            Run(new Command { CrushReweight = new CrushReweight { Item = "host0", Weight = 0 } }),
            "reweight-subtree host0");
        Ok(new Command { CrushReweightSubtree = new CrushReweightSubtree { Bucket = "host0", Weight = 0 } });
    }

    [Fact]
    public void Hosts_under_one_rack_are_too_few_for_a_rule_over_racks()
    {
        for (int i = 0; i < 3; i++)
        {
            Ok(
                new Command
                {
                    CrushMove = new CrushMove { Item = $"host{i}", Location = { At("root", "default"), At("rack", $"rack{i}") } },
                });
        }

        Ok(new Command { CrushRuleCreate = new CrushRuleCreate { Name = "racks", Root = "default", FailureDomain = "rack" } });
        Ok(new Command { PoolCreate = new PoolCreate { Name = "data", Size = 3, PgNum = 8, CrushRule = "racks" } });
        CrushMove move = new() { Item = "host2", Location = { At("root", "default"), At("rack", "rack1") } };
        ResultAssert.Is(ErrorCode.PlacementImpossible, Run(new Command { CrushMove = move }), "2");
        move.Force = true;
        Ok(new Command { CrushMove = move });
    }

    [Fact]
    public void A_move_that_would_end_elsewhere_than_asked_is_refused()
    {
        Ok(new Command { CrushAddBucket = new CrushAddBucket { Name = "r1", Type = "rack" } });
        CrushMove move = new() { Item = "host0", Location = { At("root", "default"), At("rack", "r1") } };
        ResultAssert.Is(ErrorCode.CrushLocationInvalid, Run(new Command { CrushMove = move }), "root=default");
        CrushMove nowhere = new() { Item = "host0", Location = { At("root", "new"), At("rack", "r1") } };
        ResultAssert.Is(ErrorCode.CrushLocationInvalid, Run(new Command { CrushMove = nowhere }), "root=new");
        Ok(new Command { CrushMove = new CrushMove { Item = "r1", Location = { At("root", "default") } } });
        Ok(new Command { CrushMove = move });
    }

    [Fact]
    public void A_rule_in_use_and_a_bucket_that_is_not_empty_stay()
    {
        _world.CreatePool("data");
        ResultAssert.Is(ErrorCode.InUse, Run(new Command { CrushRuleRemove = new CrushRuleRemove { Name = "replicated_rule" } }), "'data'");
        ResultAssert.Is(ErrorCode.NotEmpty, Run(new Command { CrushRemove = new CrushRemove { Item = "host1", Force = true } }), "'host1'");
    }

    [Theory]
    [InlineData("lab", "lab")] // A host that would be in itself.
    [InlineData("osd.4", "rack1")] // The host's name is the OSD's own.
    public void A_location_with_one_name_for_two_things_is_refused(string host, string rack)
    {
        Ok(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.UuidOf(4)) } });
        CrushLocation[] location = [At("host", host), At("rack", rack), At("root", "default")];
        ChangeResult result = Run(new Command { CrushAdd = new CrushAdd { Osd = 4, Weight = 1, Location = { location } } });
        Assert.Equal(CommandStatus.Refused, result.Status);
        Assert.Contains($"'{host}'", result.Message, StringComparison.Ordinal);

        OsdBooted boot = World.Boot(4);
        boot.Location.Clear();
        boot.Location.AddRange(location);
        Assert.Equal(CommandStatus.Ok, _world.Apply(new Change { OsdBooted = boot })[0].Status);
        Assert.True(_world.Osd(4).Up);
        Assert.Contains(_world.Events, e => e.Message.StartsWith("osd.4 can't be placed at its crush_location", StringComparison.Ordinal));
    }

    [Fact]
    public void An_osd_that_goes_back_from_where_it_was_put_says_why()
    {
        Ok(new Command { CrushAddBucket = new CrushAddBucket { Name = "new", Type = "host", Location = { At("root", "default") } } });
        Ok(new Command { CrushMove = new CrushMove { Item = "osd.2", Location = { At("host", "new") } } });
        _world.MarkDown(2);
        _world.BootAgain(2);
        Assert.Single(_world.Events, static e => e.Message == "osd.2 moved from host=new to host=host2, as its crush_location says");
        _world.MarkDown(2);
        _world.BootAgain(2, incarnation: 3);
        Assert.Single(_world.Events, static e => e.Message.StartsWith("osd.2 moved", StringComparison.Ordinal));
    }

    /// <summary>Older programs refused it, and an entry must do on all monitors what it did on them.</summary>
    [Fact]
    public void The_map_of_a_cluster_with_large_disks_can_be_set_again()
    {
        Ok(new Command { CrushReweightSubtree = new CrushReweightSubtree { Bucket = "default", Weight = 109.14 } });
        Command set = new() { CrushSetMap = new CrushSetMap { Text = CrushText.Write(_world.Map.Crush) } };
        LogEntry older = new() { StampUnixMs = _world.NowMs, Limits = World.Limits, Rules = Rules.KeptWeights };
        older.Changes.Add(_world.Change(set));
        MonitorState then = _world.State with { Rules = Rules.KeptWeights };
        ResultAssert.Is(ErrorCode.CrushMapInvalid, then.Apply(older).Results[0], "100");
        Ok(set);
    }

    [Fact]
    public void Every_kind_of_edit_reaches_the_map()
    {
        Ok(new Command { CrushAddBucket = new CrushAddBucket { Name = "r1", Type = "rack", Location = { At("root", "default") } } });
        Ok(new Command { CrushMove = new CrushMove { Item = "host0", Location = { At("rack", "r1") } } });
        Ok(new Command { CrushReweightSubtree = new CrushReweightSubtree { Bucket = "r1", Weight = 2.5 } });
        Assert.Equal(0x28000u, Tree.FindBucket("r1")!.Weight);
        Ok(new Command { CrushRenameBucket = new CrushRenameBucket { Bucket = "r1", NewName = "r2" } });
        Ok(new Command { CrushRenameBucket = new CrushRenameBucket { Bucket = "r1", NewName = "r2" } }); // A script run twice.
        Ok(new Command { CrushSetDeviceClass = new CrushSetDeviceClass { Osds = { 0, 1 }, DeviceClass = "ssd" } });
        Ok(
            new Command
            {
                CrushRuleCreate = new CrushRuleCreate { Name = "fast", Root = "default", FailureDomain = "host", DeviceClass = "ssd" },
            });
        Ok(new Command { CrushRenameClass = new CrushRenameClass { DeviceClass = "ssd", NewName = "nvme" } });
        Assert.Equal("nvme", _world.Map.Crush.Devices[1].Class);
        Ok(new Command { CrushRuleRename = new CrushRuleRename { Name = "fast", NewName = "faster" } });
        Ok(new Command { CrushRuleRemove = new CrushRuleRemove { Name = "faster" } });
        Ok(new Command { CrushRemoveDeviceClass = new CrushRemoveDeviceClass { Osds = { 0, 1 } } });
        Assert.Null(_world.Map.Crush.Devices[1].Class);
        Ok(new Command { CrushAddBucket = new CrushAddBucket { Name = "spare", Type = "host" } });
        Ok(new Command { CrushSwapBuckets = new CrushSwapBuckets { Source = "spare", Target = "host3" } });
        Ok(new Command { CrushAddBucket = new CrushAddBucket { Name = "other", Type = "root" } });
        Ok(new Command { CrushLink = new CrushLink { Item = "host1", Location = { At("root", "other") } } });
        Ok(new Command { CrushRemove = new CrushRemove { Item = "host1", Ancestor = "other" } });
        Ok(new Command { CrushReweightAll = new CrushReweightAll() });
        Ok(
            new Command
            {
                CrushSetTunables =
                    new CrushSetTunables { Tunables = { new CrushSetTunables.Types.Tunable { Name = "choose_total_tries", Value = 70 } } },
            });
        Assert.Equal(70, _world.Map.Crush.Tunables.ChooseTotalTries);
        Ok(new Command { CrushSetTunables = new CrushSetTunables { Profile = "firefly" } });
        Assert.Equal(CrushTunables.Firefly, _world.Map.Crush.Tunables);
        Ok(
            new Command
            {
                CrushCreateOrMove =
                    new CrushCreateOrMove { Osd = 0, Weight = 9, Location = { At("root", "default"), At("host", "host2") } },
            });
        Assert.Equal(0x28000u, Tree.WeightOf(0)); // It had a weight, and keeps it.
        _world.Map.Crush.Validate();
    }

    /// <summary>A map that nobody can read would stop clients, OSDs and, at their next start, the monitors.</summary>
    [Fact]
    public void The_tree_of_a_device_class_can_not_be_put_anywhere_nor_renamed()
    {
        Ok(new Command { CrushSetDeviceClass = new CrushSetDeviceClass { Osds = { 0, 1 }, DeviceClass = "ssd" } });
        Command[] edits =
        [
            new() { CrushLink = new CrushLink { Item = "default~ssd", Location = { At("root", "fast") } } },
            new() { CrushMove = new CrushMove { Item = "host0~ssd", Location = { At("root", "fast") } } },
            new() { CrushSwapBuckets = new CrushSwapBuckets { Source = "host0~ssd", Target = "host3" } },
            new() { CrushRenameBucket = new CrushRenameBucket { Bucket = "default~ssd", NewName = "x" } },
        ];
        Assert.All(edits, edit => Assert.NotEqual(CommandStatus.Ok, Run(edit).Status));
        OsdMap.Decode(_world.Map.Encode());
    }

    [Fact]
    public void What_does_not_exist_is_answered_with_a_sentence()
    {
        ResultAssert.Is(
            ErrorCode.CrushItemNotFound,
            Run(new Command { CrushRenameBucket = new CrushRenameBucket { Bucket = "x", NewName = "y" } }),
            "'x'");
        ResultAssert.Is(
            ErrorCode.OsdNotFound,
            Run(new Command { CrushSetDeviceClass = new CrushSetDeviceClass { Osds = { 9 }, DeviceClass = "ssd" } }),
            "osd.9");
        ResultAssert.Is(
            ErrorCode.NotFound, Run(new Command { CrushSetTunables = new CrushSetTunables { Profile = "kraken" } }), "'kraken'");
        ResultAssert.Is(ErrorCode.CrushItemNotFound, Run(new Command { CrushLink = new CrushLink { Item = "osd.9" } }), "osd.9");
    }

    [Fact]
    public void A_whole_map_goes_out_as_text_and_comes_in_again()
    {
        _world.CreatePool("data");
        string text = CrushText.Write(_world.Map.Crush);
        Ok(
            new Command
            {
                CrushSetMap =
                    new CrushSetMap { Text = text.Replace("item osd.0 weight 1.000", "item osd.0 weight 3.000", StringComparison.Ordinal) },
            });
        Assert.Equal(0x30000u, Tree.WeightOf(0));
    }

    [Fact]
    public void A_whole_map_without_a_pools_rule_is_refused_even_when_forced()
    {
        _world.CreatePool("data");
        CrushEditor editor = new(_world.Map.Crush);
        editor.Rules.Remove("replicated_rule");
        ChangeResult result = Run(new Command { CrushSetMap = new CrushSetMap { Text = CrushText.Write(editor.ToMap()), Force = true } });
        ResultAssert.Is(ErrorCode.InUse, result, "0", "'data'");
    }

    /// <summary>It would be worked out again by every monitor that starts.</summary>
    [Theory]
    [InlineData(101, "100")]
    [InlineData(98, "'slow'")]
    public void A_whole_map_with_a_rule_that_takes_for_ever_is_refused_at_once(int steps, string mention)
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
        ChangeResult result = Run(new Command { CrushSetMap = new CrushSetMap { Text = CrushText.Write(crush), Force = true } });
        ResultAssert.Is(ErrorCode.CrushMapTooComplex, result, mention);
    }

    [Fact]
    public void A_map_that_is_refused_leaves_only_its_answer_in_the_log()
    {
        Change change = _world.Change(new Command { CrushSetMap = new CrushSetMap { Text = "no map" + new string(' ', 100_000) } });
        LogEntry entry = new() { Rules = Rules.Newest, Changes = { change } };
        AppliedEntry tried = _world.State.Apply(entry);
        Assert.False(CostlyRefusals.TakeOut(new LogEntry(entry) { Rules = Rules.Operations - 1 }, tried.Results));
        Assert.True(CostlyRefusals.TakeOut(entry, tried.Results));
        Assert.Null(entry.Changes[0].Command);
        Assert.Equal(tried.Results[0], _world.Apply([.. entry.Changes])[0]);

        change.Command.CrushSetMap.Text = CrushText.Write(_world.Map.Crush);
        Assert.Equal(tried.Results[0], _world.Apply(change)[0]); // By its id it is a retry.
    }

    [Fact]
    public void A_whole_map_without_an_OSD_or_without_places_for_a_pool_takes_force()
    {
        _world.CreatePool("data", size: 4);
        CrushEditor editor = new(_world.Map.Crush);
        editor.Remove("osd.3");
        CrushSetMap set = new() { Text = CrushText.Write(editor.ToMap()) };
        ResultAssert.Is(ErrorCode.InUse, Run(new Command { CrushSetMap = set }), "osd.3");
        set.Force = true;
        Ok(new Command { CrushSetMap = set });
    }

    [Fact]
    public void A_balancers_plan_is_applied_whole_and_only_on_the_map_it_was_made_for()
    {
        long pool = _world.CreatePool("data", size: 2, pgNum: 8).Pool;
        PgMapping first = _world.Map.MapPg(new PgId(pool, 0));
        int to = Enumerable.Range(0, 4).First(o => !first.Up.Contains(new OsdId(o)));
        UpmapPlan plan = new() { Epoch = _world.Map.Epoch.Value };
        plan.Changes.Add(new UpmapItemsSet { Pg = $"{pool}.0", Items = { new UpmapItem { From = first.Up[0].Value, To = to } } });
        UpmapPlan broken = plan.Clone();
        broken.Changes.Add(new UpmapItemsSet { Pg = $"{pool}.99", Items = { new UpmapItem { From = 0, To = 1 } } });

        Assert.Equal(CommandStatus.NotFound, Run(new Command { UpmapPlan = broken }).Status);
        Assert.Empty(_world.Map.PgUpmapItems);
        Ok(new Command { UpmapPlan = plan });
        Assert.Contains(new OsdId(to), _world.Map.MapPg(new PgId(pool, 0)).Up);
        ResultAssert.Is(ErrorCode.ConcurrentChange, Run(new Command { UpmapPlan = plan }));
        UpmapPlan undo = new() { Epoch = _world.Map.Epoch.Value, Changes = { new UpmapItemsSet { Pg = $"{pool}.0" } } };
        Ok(new Command { UpmapPlan = undo });
        Assert.Empty(_world.Map.PgUpmapItems);
    }

    private CrushTree Tree => _world.Map.Crush.Tree;

    private ChangeResult Run(Command command) => _world.Command(command);

    private void Ok(Command command)
    {
        ChangeResult result = Run(command);
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
    }

    private static CrushLocation At(string type, string name) => new() { Type = type, Name = name };
}
