using Cairn.Common;
using Cairn.Maps;
using Cairn.Monitor.State.Invariants;
using Cairn.Monitor.State.Tests.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Tests;

/// <summary>Each test corrupts a state in which the volume "clone" depends on a snapshot of "base".</summary>
public sealed class StateInvariantsTests
{
    private readonly CatalogWorld _world = new();

    public StateInvariantsTests()
    {
        CatalogWorld.Ok(_world.Create("base"));
        CatalogWorld.Ok(_world.Snapshot("base", "first"));
        CatalogWorld.Ok(_world.Clone("base", "first", "clone"));
    }

    private MonitorState State => _world.World.State;

    private OsdMap NextMap => State.Map! with { Epoch = State.Epoch.Next };

    [Fact]
    public void A_clone_cannot_lose_its_parent_snapshot()
    {
        OsdMap map = NextMap with { Snapshots = NextMap.Snapshots.Clear() };
        AssertViolates("!remainingClones.Contains", State with { Map = map });
    }

    [Fact]
    public void A_volume_leaves_the_catalog_only_to_be_purged()
    {
        VolumeCatalog catalog = State.Volumes.Without(_world["clone"].Key);
        AssertViolates("IsBeingDeleted", State with { Volumes = catalog });
    }

    [Fact]
    public void A_record_cannot_change_without_its_indexes()
    {
        _world["clone"].Record.Parent = null;
        AssertViolates("rebuilt.Children", State with { Volumes = State.Volumes with { } });
    }

    [Fact]
    public void A_snapshot_cannot_have_an_ID_that_is_still_unassigned()
    {
        OsdMap map = NextMap with { NewestSnapshot = 0 };
        AssertViolates("after.NewestSnapshot", State with { Map = map });
    }

    /// <param name="condition">A part of the condition that must fail.</param>
    private void AssertViolates(string condition, MonitorState corrupted)
    {
        InvariantException violation = Assert.Throws<InvariantException>(() => StateInvariants.Check(State, corrupted));
        Assert.Contains(condition, violation.Message, StringComparison.Ordinal);
    }
}
