using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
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
    public void A_client_cannot_publish_a_volume_that_its_OSD_capabilities_do_not_cover()
    {
        Caller thief = _world.AddClient("thief", "allow rw, profile volume-host", osdCaps: "profile volume-host");
        ChangeResult PublishForReading(Caller host, Caller by)
        {
            VolumePublish publish = new()
            {
                Entity = host.Entity,
                Version = Version,
                ReadOnly = true,
                Shared = true,
            };
            return _world.Run("v", new() { Publish = publish }, by);
        }

        Assert.Equal(ErrorCode.PermissionDenied, PublishForReading(thief, by: thief).Code);
        Assert.Equal(ErrorCode.PermissionDenied, PublishForReading(_node, by: thief).Code);

        Ok(PublishForReading(thief, by: Caller.Admin));
        Assert.Equal(ErrorCode.PermissionDenied, PublishForReading(_node, by: thief).Code);
    }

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
        Ok(_world.OpenAndLock("v", _node));
        Attachment writer = Assert.Single(_world["v"].Attended);
        Ok(Unpublish(Version));
        Assert.Equal(ErrorCode.ConcurrentChange, _world.Acquire(_world["v"].Key, writer).Code);
        Assert.Empty(_world.World.Map.Namespaces);
    }

    [Fact]
    public void A_handle_from_an_earlier_publication_stays_invalid()
    {
        Ok(Publish(Version));
        ulong opened = Ok(_world.Open("v", _node)).OpenedVersion;
        Ok(Unpublish(Version));
        Ok(Publish(Version));
        Assert.Equal(
            ErrorCode.VolumeInvalidated,
            _world.Run("v", new() { Open = new() { OpenedVersion = opened } }, _node).Code
        );
    }

    [Fact]
    public void A_new_client_does_not_inherit_the_volumes_of_a_removed_one_with_the_same_name()
    {
        Ok(_world.Snapshot("v", "s"));
        Ok(_world.Clone("v", "s", "clone"));
        Ok(
            _world.Run(
                "clone",
                new()
                {
                    Publish = new() { Entity = _node.Entity, Version = _world["clone"].Record.Version },
                }
            )
        );
        Ok(Publish(Version));
        Ok(_world.OpenAndLock("v", _node));

        ChangeResult removed = _world.World.Command(
            new()
            {
                AuthRemove = new() { Entity = _node.Entity, Confirm = true },
            }
        );

        Assert.Empty(_world.World.Map.Namespaces.Values.SelectMany(static n => n.Publications));
        Assert.Equal("removed client.node, and unpublished 2 volume(s) from it", removed.Message);
        Assert.Equal(ErrorCode.VolumeNotFound, _world.Open("v", _world.AddClient("node", "profile volume-host")).Code);
        Caller other = _world.AddClient("other", "profile volume-host");
        Ok(
            _world.Run(
                "v",
                new()
                {
                    Publish = new() { Entity = other.Entity, Version = Version },
                }
            )
        );
        Ok(_world.OpenAndLock("v", other));
    }

    [Fact]
    public void Removing_a_client_also_unpublishes_its_volumes_in_pools_whose_catalog_is_not_loaded()
    {
        Ok(Publish(Version));
        _world.World.State = _world.World.State with { Volumes = VolumeCatalog.Empty };

        Ok(_world.World.Command(new() { AuthRemove = new() { Entity = _node.Entity } }));

        Assert.Empty(_world.World.Map.Namespaces.Values.SelectMany(static n => n.Publications));
    }

    [Fact]
    public void A_reader_keeps_a_shared_volume_however_many_other_hosts_come_and_go()
    {
        void Share(Caller host) =>
            Ok(
                _world.Run(
                    "v",
                    new()
                    {
                        Publish = new()
                        {
                            Entity = host.Entity,
                            Shared = true,
                            Version = Version,
                        },
                    }
                )
            );
        Share(_node);
        Ok(_world.Open("v", _node));
        Attachment reader = Assert.Single(_world["v"].Attended);
        foreach (
            Caller other in Enumerable.Range(0, 70).Select(i => _world.AddClient($"other{i}", "profile volume-host"))
        )
        {
            Share(other);
            Ok(
                _world.Run(
                    "v",
                    new()
                    {
                        Unpublish = new() { Entity = other.Entity, Version = Version },
                    }
                )
            );
        }

        Ok(_world.RegisterAgain("v", _node, reader.OpenedVersion, reader.Number));
        Assert.All(_world["v"].Attachments, a => Assert.Equal(_node.Entity, a.Entity));
    }

    [Theory]
    [InlineData("file system", "file system", null)]
    [InlineData("file system", "reader", null)]
    [InlineData("reader", "writer", null)]
    [InlineData("file system", "writer", ErrorCode.VolumeInUse)]
    [InlineData("writer", "file system", ErrorCode.VolumeInUse)]
    public void A_read_only_file_system_is_shared_only_with_readers(string first, string second, ErrorCode? expected)
    {
        ChangeResult Share(Caller host, string use)
        {
            VolumePublish publish = new()
            {
                Entity = host.Entity,
                Shared = true,
                ReadOnly = use != "writer",
                ExcludesWriters = use == "file system",
                Version = Version,
            };
            return _world.Run("v", new() { Publish = publish });
        }

        Ok(Share(_node, first));
        Caller other = _world.AddClient("other", "profile volume-host");
        Assert.Equal(expected, Share(other, second).Code);

        // A repeated publication that starts to exclude writers follows the same rule.
        if (second == "writer")
        {
            Ok(Share(_node, "reader"));
            Ok(Share(other, "writer"));
            ResultAssert.Is(ErrorCode.VolumeInUse, Share(_node, "file system"));
        }
    }

    [Fact]
    public void Publishing_fences_a_silent_writer_on_another_host()
    {
        Ok(_world.OpenAndLock("v", Caller.Admin));
        _world.Expire(Caller.Admin);
        Ok(Publish(Version));
        Assert.Empty(_world.World.Map.Namespaces[_world["v"].Key.Namespace].Writers);
        ResultAssert.Is(ErrorCode.VolumeInUse, _world.OpenAndLock("v", Caller.Admin), _node.Entity);
    }

    [Fact]
    public void A_volume_is_not_published_while_another_client_writes_to_it()
    {
        Caller admin = new(7, "laptop");
        Ok(_world.OpenAndLock("v", admin));
        Assert.Equal(ErrorCode.VolumeInUse, Publish(Version).Code);
    }

    [Fact]
    public void A_half_formatted_volume_is_no_longer_assumed_empty_once_another_client_may_write_to_it()
    {
        Ok(Publish(Version));
        Ok(_world.Run("v", new() { MarkFormatting = new() { Formatting = true } }, _node));
        Ok(_world.Open("v", _node));
        Ok(Unpublish(Version));
        Assert.True(_world["v"].Record.Formatting);
        Ok(_world.Open("v", new Caller(7, "laptop")));
        Assert.False(_world["v"].Record.Formatting);
    }

    [Theory]
    [InlineData("")]
    [InlineData("named")]
    public void A_removed_volume_is_kept_for_a_snapshot_and_cannot_be_purged(string name)
    {
        VolumeKey key = _world["v"].Key;
        ulong snapshot = Ok(_world.Snapshot("v", name)).Snapshot;
        if (name.Length == 0)
        {
            Ok(_world.Clone("v", $"{snapshot}", "clone"));
        }

        Ok(_world.Run("v", new() { RemoveDeferred = new() { RetentionMs = 0 } }));
        Assert.Equal(
            name.Length == 0 ? ErrorCode.VolumeHasClones : ErrorCode.Refused,
            _world.Run("v", new() { Purge = new() }).Code
        );
        Assert.True(_world.Catalog.Find(key)!.Record.IsKeptForSnapshots);
    }

    private ChangeResult Publish(ulong version) =>
        _world.Run(
            "v",
            new()
            {
                Publish = new() { Entity = _node.Entity, Version = version },
            }
        );

    private ChangeResult Unpublish(ulong version) => _world.Run("v", new() { Unpublish = new() { Version = version } });
}
