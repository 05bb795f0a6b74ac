using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.History;
using Cairn.Monitor.State.Rescue;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// Tests whom a monitor recovery believes. The simulator's ForgedMapChecker tries the ways to offer a forgery.
/// </summary>
public sealed class RecoveredMapCheckerTests
{
    private readonly MapWitnessList _witnesses = new(SHA256.HashData);

    /// <summary>A state with four OSDs, whose map is the parent of <see cref="_second"/>.</summary>
    private readonly MonitorState _saved = World.WithOsds(4).State;

    private readonly OsdMap _first;
    private readonly OsdMap _second;
    private readonly OsdMap _third;

    public RecoveredMapCheckerTests()
    {
        _first = _saved.Map!;
        _second = _first.AsSuccessorOf(_first);
        _third = _second.AsSuccessorOf(_second);
    }

    [Fact]
    public void One_source_without_the_newest_map_stops_the_recovery()
    {
        Add("osd.0", _second, _third);
        Add("osd.1", _second, _third);
        Add("osd.2", _second);

        UnconfirmedMapException refusal = Assert.Throws<UnconfirmedMapException>(() => Plan(MonitorState.Empty));

        Assert.EndsWith("is known to osd.0, osd.1, but not to osd.2", refusal.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Only_the_earlier_maps_that_all_sources_have_are_adopted()
    {
        Add("osd.0", _second, _third);
        Add("osd.1", _first, _second, _third);

        Assert.Equal(_second.Epoch, Plan(MonitorState.Empty).OsdMaps!.Oldest.Epoch);
        Assert.Equal(_first.Epoch, Plan(MonitorState.Empty, "osd.1").OsdMaps!.Oldest.Epoch);
    }

    [Fact]
    public void Trust_helps_only_if_that_source_has_the_newest_map()
    {
        Add("osd.0", _second, _third);
        Add("osd.1", _second);

        Assert.Throws<UnconfirmedMapException>(() => Plan(MonitorState.Empty, "osd.1", "osd.9"));
        Assert.Same(_third, Plan(MonitorState.Empty, "osd.0", "osd.1").Map);
    }

    [Fact]
    public void Trust_in_an_OSD_does_not_extend_to_a_thief_who_uses_its_name()
    {
        Add("osd.0", _second, _third);
        Add("osd.0", _second);

        Assert.Throws<UnconfirmedMapException>(() => Plan(MonitorState.Empty, "osd.0"));
    }

    [Theory]
    [InlineData("osd.0", true)]
    [InlineData("osd.0 osd.1", true)]
    [InlineData("osd.0 osd.1 osd.1 osd.77 file", true)]
    [InlineData("osd.0 osd.1 osd.2", false)]
    public void The_saved_state_objects_unless_most_of_its_OSDs_have_responded(string sources, bool objects)
    {
        foreach (string name in sources.Split(' '))
        {
            Add(name, _first, _second);
        }

        Exception? refusal = Record.Exception(() => Plan(_saved));

        Assert.Equal(objects ? typeof(UnconfirmedMapException) : null, refusal?.GetType());
    }

    [Fact]
    public void The_saved_state_objects_to_another_history_although_most_OSDs_have_it()
    {
        OsdMap divergent = _first with { Flags = OsdMapFlags.NoOut };
        Add("osd.0", divergent);
        Add("osd.1", divergent);
        Add("osd.2", divergent);

        Assert.Throws<UnconfirmedMapException>(() => Plan(_saved));
        Assert.True(Plan(_saved, "osd.1").IsDivergent);
    }

    [Fact]
    public void A_short_history_does_not_hide_that_the_saved_state_has_diverged()
    {
        MonitorState divergent = _saved with { Map = _first with { Flags = OsdMapFlags.NoOut } };
        Add("osd.0", _third);
        Add("osd.1", _third);
        Add("osd.2", _first, _second, _third);

        Assert.Throws<UnconfirmedMapException>(() => Plan(divergent));
        Assert.Throws<UnconfirmedMapException>(() => Plan(divergent, "osd.0"));
        Assert.True(Plan(divergent, "osd.2").IsDivergent);
    }

    [Fact]
    public void A_saved_state_with_the_newest_map_needs_no_other_source()
    {
        Add("osd.0", _second);
        Add("osd.1", _first);

        Assert.Same(_second, Plan(_saved with { Map = _second }).Map);
    }

    [Theory]
    [InlineData(4u, "osd.0 has answered with a key that is revoked according to the saved state, osd.1")]
    [InlineData(5u, null)]
    public void A_key_counts_as_revoked_if_any_source_says_so(uint generation, string? expected)
    {
        RevocationList revocations = _first.Revocations with
        {
            Generations = _first.Revocations.Generations.Add("osd.0", 5),
        };
        OsdMap revoking = _first with { Revocations = revocations };
        _witnesses.Add(new RecoveredMaps("osd.0", [_first]), key: (generation, KeyId: 1));
        Add("osd.1", revoking);

        RecoveredMapChecker checker = new(_saved with { Map = revoking }, _witnesses);

        Assert.Equal(expected, checker.FindRevokedKeys().SingleOrDefault());
    }

    /// <summary>Adds a running OSD, whose maps are fetched only if some are unknown.</summary>
    private void Add(string name, params OsdMap[] maps)
    {
        if (_witnesses.TryAdd(name, maps[^1].Version, MapHashes.Compute(maps.Reverse(), SHA256.HashData)) is null)
        {
            _witnesses.Add(new RecoveredMaps(name, [.. maps]));
        }
    }

    private MonitorRecoveryPlan Plan(MonitorState saved, params string[] trusted) =>
        new RecoveredMapChecker(saved, _witnesses).CreatePlan(trusted.ToHashSet())!;
}
