using System.Reflection;
using System.Runtime.CompilerServices;
using Cairn.Crush;
using Cairn.Crush.Text;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>No client can grow the replicated state without a bound.</summary>
public sealed class StateLimitTests
{
    private readonly World _world = World.WithOsds(3);

    [Theory]
    [InlineData(typeof(MonitorState))]
    [InlineData(typeof(OsdMap))]
    [InlineData(typeof(RevocationList))]
    public void The_design_states_the_bound_of_each_part_of_the_state(Type type)
    {
        string design = File.ReadAllText(Path.Combine(RemedyTests.Root, "docs/designs/keys.md"));

        IEnumerable<string> parts = type.GetProperties()
            .Where(static property => property.CanWrite && CanGrow(property.PropertyType))
            .Select(static property => property.Name);

        Assert.All(parts, name => Assert.Contains($"`{name}`", design, StringComparison.Ordinal));
    }

    /// <summary>A modification that is missed would be lost on the followers if its command is refused.</summary>
    [Fact]
    public void A_checkpoint_detects_the_modification_of_each_table_of_a_draft()
    {
        IEnumerable<PropertyInfo> tables = typeof(Draft)
            .GetProperties()
            .Where(static property => property.CanWrite && !property.PropertyType.IsValueType);

        foreach (PropertyInfo table in tables)
        {
            Draft draft = new(_world.State, _world.Map, _world.Limits, FeatureLevel.Latest);
            DraftCheckpoint checkpoint = new(draft);
            Assert.Equal(ChangeEffect.None, checkpoint.GetEffect());

            table.SetValue(draft, RuntimeHelpers.GetUninitializedObject(table.PropertyType));

            Assert.True(checkpoint.GetEffect() != ChangeEffect.None, table.Name);
        }
    }

    [Fact]
    public void A_CRUSH_map_that_is_too_large_can_only_shrink()
    {
        CrushMap large = AddBuckets(_world.Map.Crush, count: 1000);
        CrushSetMap set = new() { Text = CrushText.Write(large) };
        ResultAssert.Is(ErrorCode.CrushMapTooComplex, _world.Command(new Command { CrushSetMap = set }), "KiB");

        // Release 0.1 accepted such a map.
        World old = World.WithOsds(3, featureLevel: 18, logFeatureLevel: 18);
        set.Text = CrushText.Write(AddBuckets(old.Map.Crush, count: 1000));
        Assert.Equal(CommandStatus.Ok, old.Command(new Command { CrushSetMap = set }).Status);
        old.LogFeatureLevel = FeatureLevel.Latest;

        CrushAddBucket add = new() { Name = "rack1", Type = "rack" };
        ResultAssert.Is(ErrorCode.CrushMapTooComplex, old.Command(new Command { CrushAddBucket = add }), "KiB");

        old.Command(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(World.GetUuid(3)) } });
        old.Apply(new Change { OsdBooted = World.CreateBoot(3, host: "elsewhere") });
        Assert.True(old.Osd(3).Up);
        Assert.Null(old.Map.Crush.Tree.FindBucket("elsewhere"));

        CrushRemove remove = new() { Item = GetBucketName(0) };
        Assert.Equal(CommandStatus.Ok, old.Command(new Command { CrushRemove = remove }).Status);
    }

    [Fact]
    public void A_CRUSH_text_is_refused_before_it_takes_many_times_its_size()
    {
        ResultAssert.Is(ErrorCode.CrushMapTooComplex, SetCrushText(new string('{', 1 << 20)), "too many words");

        string shadows = CreateCrushText(hosts: 500, classes: 500);
        ResultAssert.Is(ErrorCode.CrushMapTooComplex, SetCrushText(shadows), "too many for 500 device classes");
    }

    [Fact]
    public void The_CRUSH_text_of_the_largest_cluster_is_accepted()
    {
        string text = CrushText.Write(CrushText.Read(CreateCrushText(hosts: 10_000, classes: 3)));

        Assert.InRange(text.Length, 1 << 20, 4 << 20);
        ChangeResult result = SetCrushText(text);
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
    }

    [Fact]
    public void A_full_configuration_accepts_only_values_that_take_no_more_space()
    {
        Assert.Equal(CommandStatus.Ok, SetLogLevel("osd.0", length: 3 << 20).Status);

        ResultAssert.Is(ErrorCode.LimitExceeded, SetLogLevel("osd.1", length: 2 << 20));
        Assert.Equal(CommandStatus.Ok, SetLogLevel("osd.0", length: 5).Status);
    }

    [Fact]
    public void A_full_blocklist_accepts_only_the_clients_that_it_has()
    {
        var entries = Enumerable
            .Range(0, 20_000)
            .Select(static i => KeyValuePair.Create($"client.c{i}", long.MaxValue));
        OsdMap full = _world.Map with { Blocklist = _world.Map.Blocklist.AddRange(entries) };
        _world.State = _world.State with { Map = full, History = History.MapHistory.Create(full) };

        ResultAssert.Is(ErrorCode.LimitExceeded, Block("client.new"));
        Assert.Equal(CommandStatus.Ok, Block("client.c1").Status);
    }

    private static bool CanGrow(Type type) => !type.IsValueType || type.IsGenericType;

    private static string GetBucketName(int index) => $"rack{index}".PadRight(250, 'x');

    private static CrushMap AddBuckets(CrushMap map, int count)
    {
        int rack = map.Types.Single(static type => type.Value == "rack").Key;
        IEnumerable<CrushBucket> buckets = Enumerable
            .Range(0, count)
            .Select(i => new CrushBucket
            {
                Id = -100 - i,
                Name = GetBucketName(i),
                Type = rack,
            });
        return map with { Buckets = map.Buckets.AddRange(buckets.Select(static b => KeyValuePair.Create(b.Id, b))) };
    }

    /// <summary>Creates the text of a map in which each host has one OSD.</summary>
    private static string CreateCrushText(int hosts, int classes)
    {
        IEnumerable<int> ids = Enumerable.Range(0, hosts);
        IEnumerable<string> lines =
        [
            .. ids.Select(id => $"device {id} osd.{id} class c{id % classes}"),
            "type 0 osd",
            "type 1 host",
            .. ids.Select(static id => $"host host{id} {{ id {-1 - id} alg straw2 item osd.{id} weight 1 }}"),
        ];
        return string.Join('\n', lines);
    }

    private ChangeResult SetCrushText(string text) =>
        _world.Command(
            new Command
            {
                CrushSetMap = new() { Text = text, Force = true },
            }
        );

    private ChangeResult SetLogLevel(string section, int length)
    {
        ConfigSet set = new()
        {
            Section = section,
            Name = "log_level",
            Value = "debug".PadRight(length),
        };
        return _world.Command(new Command { ConfigSet = set });
    }

    private ChangeResult Block(string client) =>
        _world.Command(new Command { BlocklistAdd = new() { Entity = client } });
}
