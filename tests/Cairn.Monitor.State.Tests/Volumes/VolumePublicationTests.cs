using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;

namespace Cairn.Monitor.State.Tests.Volumes;

/// <summary>The orders of commands that tests with real processes cannot force.</summary>
public sealed class VolumePublicationTests
{
    private readonly CatalogWorld _world = new();
    private readonly Caller _node;

    public VolumePublicationTests()
    {
        _node = _world.AddClient("node", "profile volume-host");
        Ok(_world.Create("v"));
    }

    private ulong Version => _world["v"].Record.Version;

    [Fact]
    public void A_delayed_command_cannot_undo_a_later_one()
    {
        ulong beforeUnpublish = Version;
        Ok(Unpublish(Version));
        Assert.Equal(ErrorCode.ConcurrentChange, Publish(beforeUnpublish).Code);
        Ok(Publish(Version));
        ulong beforePublish = Version;
        Ok(Publish(Version));
        Assert.Equal(ErrorCode.ConcurrentChange, Unpublish(beforePublish).Code);
    }

    [Fact]
    public void A_lock_request_that_was_authorized_before_the_volume_was_unpublished_is_refused()
    {
        Ok(Publish(Version));
        ulong opened = Ok(_world.Open("v", _node)).OpenedVersion;
        Ok(_world.Acquire(_world["v"].Key, _node, opened));
        Ok(Unpublish(Version));
        Assert.Equal(ErrorCode.PermissionDenied, _world.Acquire(_world["v"].Key, _node, opened).Code);
    }

    [Fact]
    public void Monitors_of_an_older_feature_level_refuse_a_deferred_removal()
    {
        CatalogWorld old = new(CreateCluster(FeatureGates.Administration));
        Ok(old.Create("v"));
        Assert.Equal(ErrorCode.UpgradeRequired, old.Run("v", new() { RemoveDeferred = new VolumeRemove() }).Code);
    }

    private ChangeResult Publish(ulong version) => _world.Run("v", new() { Publish = new() { Entity = _node.Entity, Version = version } });

    private ChangeResult Unpublish(ulong version) => _world.Run("v", new() { Unpublish = new() { Version = version } });
}
