using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Volumes;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;
using GuestId = Cairn.Maps.Wire.GuestId;
using GuestKind = Cairn.Maps.Wire.GuestKind;

namespace Cairn.Monitor.State.Tests.Volumes;

/// <summary>Tests the guests of the clone "v". By default, a new process serves each open.</summary>
public sealed class AttachmentTests
{
    private const string BothPools = "profile volumes pool=vms, profile volumes pool=gold";

    private readonly CatalogWorld _world = new();
    private readonly VolumeKey _key;
    private ulong _servers = 1000;

    public AttachmentTests()
    {
        Ok(_world.Create("gold/base"));
        Ok(_world.Snapshot("gold/base", "s"));
        Ok(_world.Clone("gold/base", "s", "v"));
        _key = _world["v"].Key;
    }

    /// <summary>The writers as the OSDs see them.</summary>
    private string Writers
    {
        get
        {
            NamespaceState? state = _world.World.Map.Namespaces.GetValueOrDefault(_key.Namespace);
            return string.Join(", ", (state?.Writers ?? []).Select(Describe));
        }
    }

    [Fact]
    public void The_first_write_of_a_successor_fences_the_source()
    {
        BeginMigration();
        Ok(Acquire("target", LockIntent.Claim));
        Assert.Equal("target", Writers);
        ResultAssert.Is(ErrorCode.VolumeFenced, Acquire("source", LockIntent.Claim));
    }

    [Fact]
    public void A_strict_lock_is_handed_over_in_the_command_that_closes_the_source()
    {
        Ok(_world.Update("v", new() { StrictLock = true }));
        BeginMigration();
        ResultAssert.Is(ErrorCode.VolumeBusy, Acquire("target", LockIntent.Claim));

        Close("source");
        Assert.Equal("suspended target", Writers);
        ResultAssert.Is(ErrorCode.VolumeInUse, _world.OpenAndLock("v", Caller.Admin));
        Ok(Acquire("target", LockIntent.Claim));
        Assert.Equal("target", Writers);
    }

    [Theory]
    [InlineData(LockIntent.TakeOver)]
    [InlineData(LockIntent.Succeed)]
    public void A_third_writer_or_another_migration_fences_the_successor(LockIntent intent)
    {
        BeginMigration();
        Ok(Serve("third"));
        Ok(Acquire("third", intent));
        Close("third");
        ResultAssert.Is(ErrorCode.VolumeFenced, Acquire("target", LockIntent.Claim));
    }

    [Fact]
    public void A_migration_survives_a_restart_of_both_servers()
    {
        BeginMigration();
        Assert.Equal(AttachmentMode.Write, Ok(Serve("source")).Mode);
        Assert.Equal("suspended source", Writers);
        Ok(Acquire("source", LockIntent.Claim));
        Assert.Equal(AttachmentMode.Incoming, Ok(Serve("target")).Mode);
        Ok(Acquire("target", LockIntent.Claim));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_silent_writer_continues_during_or_after_a_flatten(bool isFinished)
    {
        Attachment job = BorrowFromSilentWriter();
        if (isFinished)
        {
            Ok(_world.Finish(_world["v"]));
        }

        Ok(Serve("vm"));
        Ok(Acquire("vm", LockIntent.Claim));
        Assert.NotNull(_world.Acquire(_key, job, LockIntent.Borrow).Code);
        Assert.Equal("vm", Writers);
    }

    [Fact]
    public void A_flatten_that_claims_a_new_generation_still_only_borrows_the_lock()
    {
        Attachment job = BorrowFromSilentWriter();
        Ok(_world.Acquire(_key, job, LockIntent.Claim));
        Assert.Equal("suspended vm, console", Writers);
    }

    [Fact]
    public void A_guest_that_returns_after_a_takeover_cannot_write_although_the_lock_is_free()
    {
        StartWriter("vm");
        Close("vm", keepsGuest: true);
        Assert.Equal("suspended vm", Writers);
        StartWriter("other");
        Close("other");

        Assert.True(Ok(Serve("vm")).Fenced);
        ResultAssert.Is(ErrorCode.VolumeFenced, Acquire("vm"), "readmit vms/v");
    }

    [Fact]
    public void Shared_writers_fence_absent_guests_only_if_those_do_not_share()
    {
        StartWriter("exclusive");
        foreach (string guest in (string[])["a", "b"])
        {
            Ok(Serve(new VolumeOpen(CreateOpen(guest)) { Shared = true }));
            Ok(Acquire(guest));
            Close(guest, keepsGuest: true);
        }

        Assert.Equal("suspended a, suspended b", Writers);
        StartWriter("last");
        Assert.All(["exclusive", "a", "b"], guest => Assert.True(Get(guest).Fenced));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_guest_cannot_return_after_a_restore(bool isLockBroken)
    {
        Ok(_world.Snapshot("v", "s"));
        StartWriter("vm");
        if (isLockBroken)
        {
            BreakLock();
        }

        Ok(_world.Begin("v", VolumeJobKind.Restore, "s", force: !isLockBroken));
        Ok(_world.Finish(_world["v"]));

        ResultAssert.Is(ErrorCode.VolumeInvalidated, Serve("vm"), "restored");
        Ok(Serve("other"));
    }

    [Theory]
    [InlineData("rename")]
    [InlineData("remove")]
    [InlineData("purge")]
    public void An_export_name_leads_a_guest_to_its_old_volume_until_it_is_readmitted(string action)
    {
        StartWriter("vm");
        ChangeResult result = action switch
        {
            "rename" => _world.Update("v", new() { Name = "old" }),
            "remove" => _world.Remove("v", force: true),
            _ => _world.Remove("v", force: true, retentionMs: 0),
        };
        Ok(result);
        Ok(_world.Create("v"));

        GuestAttachment found = Assert.Single(Find("vm"));
        Assert.Equal(action == "purge" ? "" : _key.Id, found.Volume.Id);
        Assert.Equal(action != "rename", found.Attachment.IsRevoked);
        Assert.Empty(Find("other"));

        if (action == "rename")
        {
            ResultAssert.Is(ErrorCode.VolumeInUse, Readmit(), "still has volume 'vms/old' open");
            Ok(_world.RunAs(_key, found.Attachment, new() { Close = new() { KeepsGuest = true } }));
            ResultAssert.Is(ErrorCode.VolumeInUse, Readmit(), "break-lock vms/old");
            Ok(_world.Run("old", new() { BreakLock = new() }));
        }

        BreakLock();
        Assert.Single(Find("vm"));
        Ok(Readmit());
        Assert.Empty(Find("vm"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void The_user_of_one_volume_cannot_readmit_the_guests_of_its_predecessor(bool isPurged)
    {
        StartWriter("vm");
        BreakLock();
        Ok(_world.Update("v", new() { Name = "old" }));
        if (isPurged)
        {
            Ok(_world.Remove("old", retentionMs: 0));
        }

        Ok(_world.Create("v"));
        Caller tenant = _world.AddClient("tenant", "profile volumes pool=vms volume=v");

        ResultAssert.Is(ErrorCode.PermissionDenied, Readmit(tenant), "had this name");
    }

    [Fact]
    public void A_recovery_keeps_the_records_of_one_client_under_two_export_names_apart()
    {
        StartWriter("vm");
        Ok(Serve(new VolumeOpen(CreateOpen("vm")) { ExportName = "vms/other" }));

        Recover();

        Assert.Equal("vms/v", Assert.Single(_world["v"].Attachments, static a => a.IsWriter).ExportName);
        Assert.Equal("vms/other", Assert.Single(_world["v"].Attachments, static a => !a.IsWriter).ExportName);
    }

    [Fact]
    public void The_guest_of_a_removed_pool_is_remembered_until_its_server_closes_it()
    {
        StartWriter("vm");
        Ok(_world.RemovePool("vms", force: true));
        _world.World.State = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.World.State));

        GuestAttachment found = Assert.Single(Find("vm"));
        Assert.True(found.Attachment.IsRevoked);
        VolumeClose close = new() { Guest = found.Attachment.Guest };
        Ok(_world.Run(new() { Volumes = { found.Volume }, Close = close }));
        Assert.Empty(Find("vm"));
    }

    [Theory]
    [InlineData(GuestKind.Named, null)]
    [InlineData(GuestKind.Unnamed, null)]
    [InlineData(GuestKind.Process, ErrorCode.VolumeFenced)]
    public void Only_guests_whose_restart_is_invisible_are_readmitted(GuestKind kind, ErrorCode? expected)
    {
        VolumeOpen open = CreateOpen("vm");
        open.Guest.Kind = kind;
        Ok(Serve(open));
        Ok(Acquire("vm"));
        BreakLock();
        Assert.Equal("", Writers);
        Ok(Serve(open));
        ResultAssert.Is(ErrorCode.VolumeFenced, Acquire("vm"));
        Close("vm", keepsGuest: true);

        Ok(Readmit());
        Assert.Equal(expected is null, _world.World.Map.Namespaces.IsEmpty);
        Ok(Serve(open));
        Assert.Equal(expected, Acquire("vm").Code);
    }

    [Fact]
    public void A_server_with_a_new_key_continues_to_serve_a_writer()
    {
        Ok(Serve("vm", _world.AddClient("old", BothPools)));
        Ok(Acquire("vm"));
        Assert.Equal(AttachmentMode.Write, Ok(Serve("vm")).Mode);
    }

    [Fact]
    public void A_client_cannot_lead_the_guest_of_another_to_its_own_volume()
    {
        Caller tenant = _world.AddClient("tenant", "profile volumes pool=gold");
        Ok(_world.Run("gold/base", new() { Open = CreateOpen("vm") }, tenant));
        Assert.Empty(Find("vm"));
    }

    [Fact]
    public void A_reader_cannot_pass_its_revocation_to_the_guest_of_another_client()
    {
        Caller reader = _world.AddClient(
            "reader",
            "profile volumes-read-only pool=vms, profile volumes-read-only pool=gold"
        );
        Ok(Serve(new VolumeOpen(CreateOpen("vm")) { Writable = false }, reader));
        Ok(_world.Run("v", new() { BreakLock = new() { Host = reader.Entity } }));
        Assert.Empty(Find("vm"));
        Ok(Serve("vm"));
    }

    [Theory]
    [InlineData(false, AttachmentMode.Read)]
    [InlineData(true, AttachmentMode.Write)]
    public void An_unnamed_guest_that_has_fenced_itself_returns_as_the_writer_only_if_it_is_remote(
        bool isRemote,
        AttachmentMode expected
    )
    {
        VolumeOpen open = CreateOpen("vm");
        open.Guest.Kind = GuestKind.Unnamed;
        open.Guest.Remote = isRemote;
        for (int connection = 0; connection < 2; connection++)
        {
            Ok(Serve(open, Caller.Admin));
            Ok(_world.Acquire(_key, _world["v"].Attachments[^1]));
        }

        Assert.Equal([true, false], _world["v"].Attachments.Select(static a => a.Fenced));
        Assert.Equal(expected, Ok(Serve(open)).Mode);
    }

    [Fact]
    public void The_commands_for_namespaces_cannot_change_the_lock_of_a_volume()
    {
        StartWriter("vm");
        Caller server = Caller.Of(Get("vm"));
        NamespaceRelease release = new()
        {
            Pool = Vms,
            Namespace = _key.Namespace.Name,
            Entity = server.Entity,
            Incarnation = server.Id,
        };
        Command[] commands = [_world.CreateNamespaceAcquire(_key, server), new() { NamespaceRelease = release }];
        Assert.All(commands, command => ResultAssert.Is(ErrorCode.InvalidArgument, _world.World.Command(command)));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Recovered_monitors_take_writers_fenced_guests_and_publications_from_the_map(bool hasBackup)
    {
        StartWriter("old");
        MonitorState backup = hasBackup ? _world.World.State : MonitorState.Empty;
        StartWriter("vm");
        Attachment writer = Get("vm");
        ulong version = _world["v"].Record.Version;
        Caller node = Publish(_world, "gold/base");
        Dictionary<string, byte[]>[] directories = [_world.Save(Vms), _world.Save(Gold)];

        _world.Recover(backup);
        _world.Load(directories);

        Ok(_world.RegisterAgain("v", Caller.Of(writer), version, writer.Number));
        Assert.Equal(("vm", writer.Generation), (Writers, Get("vm").Generation));
        Assert.True(Ok(Serve("old")).Fenced);
        Assert.Equal(node.Entity, Assert.Single(_world["gold/base"].Attachments).Publication.Entity);
    }

    [Fact]
    public void The_first_entry_after_release_01_keeps_publications_and_drops_handles_and_locks()
    {
        CatalogWorld world = new(CreateCluster(FeatureLevel.Oldest));
        Ok(world.Create("base"));
        Ok(world.Snapshot("base", "s"));
        Ok(world.Clone("base", "s", "v"));
        Caller node = Publish(world, "v");
        Ok(world.OpenAndLock("v", node));
        Ok(
            world.Run(
                "base",
                new()
                {
                    Open = new() { Writable = true, Endpoint = "here" },
                }
            )
        );
        Ok(world.Acquire(world["base"].Key, world["base"].Attachments[0]));
        Ok(world.Run("base", new() { BreakLock = new() }));

        world.World.LogFeatureLevel = FeatureLevel.Release02;
        world.Advance(1);

        Assert.Empty(world["base"].Attachments);
        Assert.Equal(node.Entity, Assert.Single(world["v"].Attachments).Publication.Entity);
        Assert.Equal([1, 1], world.World.Map.Namespaces.Values.Select(static state => state.Publications.Length));
        Ok(world.OpenAndLock("v", node));
        Ok(world.Run("v", new() { Unpublish = new() { Version = world["v"].Record.Version } }));
        Assert.Empty(world.World.Map.Namespaces);
    }

    [Fact]
    public void Absent_readers_displace_only_the_oldest_readers_of_their_own_entity()
    {
        Ok(Serve("foreign", _world.AddClient("other", BothPools)));
        Close("foreign", keepsGuest: true);
        StartWriter("fenced");
        BreakLock();
        StartWriter("writer");
        Close("writer", keepsGuest: true);

        string[] readers = [.. Enumerable.Range(0, 66).Select(static i => $"{i}")];
        Assert.All(readers, reader => Ok(Serve(reader, Caller.Admin)));
        _world.Expire(Caller.Admin);

        Assert.Equal(
            ["foreign", "fenced", "writer", .. readers[2..]],
            _world["v"].Attachments.Select(static a => a.Guest.Name)
        );
    }

    [Fact]
    public void Guests_of_purged_volumes_displace_only_the_oldest_of_their_own_entity()
    {
        Ok(Serve("vm"));
        Attachment guest = Get("vm");
        Attachment foreign = new(guest) { Entity = "client.other", Number = 0 };
        var own = Enumerable.Range(1, 1001).Select(i => new Attachment(guest) { Number = (ulong)i });

        OrphanedAttachments orphans = OrphanedAttachments.Empty.With([foreign]).With(own);

        Assert.Equal([0, .. Enumerable.Range(2, 1000)], orphans.All.Select(static a => (int)a.Number));
    }

    [Theory]
    [InlineData(100_000, true)]
    [InlineData(2500, false)]
    public void An_entity_at_its_limit_gets_no_new_attachment_but_its_guests_can_return(int limit, bool isUnattended)
    {
        Caller other = _world.AddClient("other", BothPools);
        Ok(Serve("vm"));
        Attachment filler = new(Get("vm"))
        {
            Guest = null,
            ExportName = "",
            Unattended = isUnattended,
        };
        var fillers = Enumerable.Range(1, limit - 1).Select(_ => filler.Clone());
        CatalogVolume volume = _world[isUnattended ? "gold/base" : "v"];
        volume = volume with { Attachments = volume.Attachments.AddRange(fillers) };
        _world.World.State = _world.World.State with { Volumes = _world.Catalog.With(volume) };

        ResultAssert.Is(ErrorCode.LimitExceeded, Serve("new"));
        Ok(Serve("vm"));
        Ok(Serve("new", other));
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(4, true)]
    public void Attachments_with_long_names_are_limited_by_their_size(int entities, bool isClusterFull)
    {
        Caller other = _world.AddClient("other", BothPools);
        Ok(Serve("vm"));
        string name = new('x', 32 << 20);
        string owner = Get("vm").Entity;
        IEnumerable<Attachment> fillers = Enumerable
            .Range(0, entities)
            .Select(i => new Attachment(Get("vm"))
            {
                Entity = i == 0 ? owner : $"client.c{i}",
                Guest = new GuestId { Name = name },
                Unattended = true,
            });
        CatalogVolume volume = _world["gold/base"];
        VolumeCatalog full = _world.Catalog.With(volume with { Attachments = volume.Attachments.AddRange(fillers) });
        Attachment added = new() { Entity = owner };
        Attachment ofOther = new() { Entity = other.Entity, ExportName = name[..100_000] };

        Assert.Throws<VolumeRefusedException>(() => full.AttachmentBudget.RequireRoom(added, replaced: null));
        full.AttachmentBudget.RequireRoom(added, replaced: Get("vm"));
        Exception? refusal = Record.Exception(() => full.AttachmentBudget.RequireRoom(ofOther, replaced: null));
        Assert.Equal(isClusterFull, refusal is not null);

        _world.World.State = _world.World.State with { Volumes = full.With(volume) };
        Ok(Serve("new"));
    }

    [Theory]
    [InlineData("original", "")]
    [InlineData("clone", "first boot")]
    public void A_new_device_replaces_that_of_a_rebooted_host_but_not_of_a_cloned_one(string host, string writers)
    {
        Ok(Serve(CreateOpen("first boot", GuestKind.Device), new Caller(2, "original")));
        Ok(Acquire("first boot"));

        Ok(Serve(CreateOpen("second boot", GuestKind.Device), new Caller(3, host)));
        Assert.Equal(writers, Writers);
    }

    [Fact]
    public void A_concurrent_attach_in_another_mode_leaves_the_lock_of_the_first_device()
    {
        VolumeOpen open = CreateOpen("device", GuestKind.Device);
        Ok(Serve(open, Caller.Admin));
        Ok(Acquire("device"));

        Ok(Serve(new VolumeOpen(open) { Writable = false }, Caller.Admin));
        Assert.Equal("device", Writers);
    }

    [Fact]
    public void A_migration_is_refused_until_a_device_that_has_lost_the_lock_is_detached()
    {
        Ok(Serve(CreateOpen("stale", GuestKind.Device)));
        Ok(Acquire("stale"));
        StartWriter("source");
        Ok(Serve("target"));
        ResultAssert.Is(ErrorCode.Refused, Acquire("target", LockIntent.Succeed), "has lost its lock");

        Close("stale");
        Ok(Acquire("target", LockIntent.Succeed));
    }

    [Fact]
    public void A_fenced_device_of_a_silent_host_prevents_migrations_until_it_is_confirmed_as_stopped()
    {
        Ok(Serve(CreateOpen("silent", GuestKind.Device)));
        Ok(Acquire("silent"));
        BreakLock();
        StartWriter("source");
        Ok(Serve("target"));
        ResultAssert.Is(ErrorCode.Refused, Acquire("target", LockIntent.Succeed), "volume readmit");

        Ok(Readmit());
        Ok(Acquire("target", LockIntent.Succeed));
    }

    [Fact]
    public void A_device_that_was_fenced_before_its_handover_prevents_the_next_migration()
    {
        StartWriter("source");
        Ok(Serve(CreateOpen("first target", GuestKind.Device)));
        Ok(Acquire("first target", LockIntent.Succeed));
        StartWriter("rival");
        Close("source");

        Ok(Serve("second target"));
        ResultAssert.Is(ErrorCode.Refused, Acquire("second target", LockIntent.Succeed), "has lost its lock");
    }

    [Fact]
    public void A_fenced_source_cannot_migrate_again_to_the_device_that_has_taken_its_lock()
    {
        Ok(Serve(CreateOpen("source", GuestKind.Device)));
        Ok(Acquire("source"));
        Ok(Serve("target"));
        Ok(Acquire("target", LockIntent.Succeed));
        Ok(Acquire("target", LockIntent.Claim));

        ResultAssert.Is(ErrorCode.Refused, Acquire("target", LockIntent.Succeed), "has lost its lock");
    }

    [Fact]
    public void The_fenced_device_of_a_silent_host_still_prevents_migrations_after_a_monitor_recovery()
    {
        Ok(Serve(CreateOpen("silent", GuestKind.Device)));
        Ok(Acquire("silent"));
        BreakLock();
        Recover();

        StartWriter("source");
        Ok(Serve("target"));
        ResultAssert.Is(ErrorCode.Refused, Acquire("target", LockIntent.Succeed), "volume readmit");
    }

    [Fact]
    public void The_map_lists_only_the_newest_eight_fenced_guests_and_no_absent_device()
    {
        string[] guests = [.. Enumerable.Range(0, 9).Select(static i => $"{i}")];
        foreach (var guest in guests)
        {
            StartWriter(guest);
        }

        Ok(Serve(CreateOpen("device", GuestKind.Device)));
        Ok(Acquire("device"));
        _world.Expire(Caller.Of(Get("device")));
        StartWriter("last");

        NamespaceState state = _world.World.Map.Namespaces[_key.Namespace];
        Assert.Equal(guests.Skip(1), state.FencedGuests.Select(Describe));
    }

    [Fact]
    public void The_owner_of_a_temporary_snapshot_can_commit_it_after_registering_again()
    {
        Ok(_world.Run("v", new() { SnapshotCreate = new() { Name = "s" } }));
        Attachment owner = Assert.Single(_world["v"].Attachments);
        VolumeOpen again = new() { OpenedVersion = owner.OpenedVersion };
        Ok(_world.RunAs(_key, owner, new() { Open = again }));

        Ok(_world.RunAs(_key, owner, new() { SnapshotCommit = new() { Name = "s" } }));
    }

    [Fact]
    public void A_server_finds_the_writers_of_its_predecessor_after_a_recovery()
    {
        VolumeOpen open = CreateOpen("vm", GuestKind.Process);
        Ok(Serve(open));
        Ok(Acquire("vm"));
        Dictionary<string, byte[]>[] directories = [_world.Save(Vms), _world.Save(Gold)];
        _world.Recover(MonitorState.Empty);
        _world.Load(directories);

        VolumeFindGuests query = new() { Guest = new GuestId(open.Guest) { Name = "" } };
        GuestAttachment found = Assert.Single(Ok(_world.Run(new() { FindGuests = query })).Guests);
        Assert.Equal(open.Guest, found.Attachment.Guest);
    }

    [Fact]
    public void The_log_of_release_01_knows_neither_Acquire_nor_ExcludesWriters()
    {
        CatalogWorld world = new(CreateCluster(FeatureLevel.Oldest));
        Ok(world.Create("v"));
        ChangeResult acquired = world.Run("v", new() { Acquire = new() { Intent = LockIntent.TakeOver } });
        ResultAssert.Is(ErrorCode.UpgradeRequired, acquired);

        VolumePublish publish = new()
        {
            Entity = world.AddClient("node", "profile volume-host").Entity,
            Shared = true,
            ReadOnly = true,
            ExcludesWriters = true,
            Version = world["v"].Record.Version,
        };
        Ok(world.Run("v", new() { Publish = publish }));
        NamespaceState state = Assert.Single(world.World.Map.Namespaces.Values);
        Assert.False(Assert.Single(state.Publications).ExcludesWriters);
    }

    [Theory]
    [InlineData("rename", false)]
    [InlineData("rename", true)]
    [InlineData("remove", false)]
    [InlineData("remove", true)]
    [InlineData("purge", true)]
    [InlineData("remove pool", false)]
    public void Recovered_monitors_know_what_an_absent_guest_had_open(string action, bool isWriter)
    {
        Ok(Serve("vm"));
        if (isWriter)
        {
            Ok(Acquire("vm"));
        }

        Close("vm", keepsGuest: true);
        ChangeResult result = action switch
        {
            "rename" => _world.Update("v", new() { Name = "old" }),
            "remove" => _world.Remove("v", force: true),
            "purge" => _world.Remove("v", force: true, retentionMs: 0),
            _ => _world.RemovePool("vms", force: true),
        };
        Ok(result);
        Recover();
        Recover();

        GuestAttachment found = Assert.Single(Find("vm"));
        Assert.Equal(action is "rename" or "remove" ? _key.Id : "", found.Volume.Id);
        Assert.Equal(action != "rename", found.Attachment.IsRevoked);
    }

    [Fact]
    public void The_arrival_of_a_guest_and_the_loss_of_its_volume_are_saved_incrementally()
    {
        VolumeCatalog saved = _world.Catalog;
        Ok(Serve("vm"));
        Assert.Single(_world.Catalog.Pools[Vms].GetDirectoryChanges(saved.Pools[Vms])!);

        Ok(_world.RemovePool("vms", force: true));
        Assert.Single(_world.Catalog.Pools[Gold].GetDirectoryChanges(saved.Pools[Gold])!);
    }

    [Fact]
    public void No_guest_counts_as_new_before_the_catalog_is_loaded()
    {
        _world.Recover(MonitorState.Empty);
        VolumeFindGuests query = new() { Guest = CreateOpen("vm").Guest, ExportName = "vms/v" };
        ResultAssert.Is(ErrorCode.VolumeCatalogLoading, _world.Run(new() { FindGuests = query }));
    }

    [Fact]
    public void A_migration_survives_a_monitor_recovery()
    {
        BeginMigration();
        Recover();

        Ok(Serve("source"));
        Assert.Equal(AttachmentMode.Incoming, Ok(Serve("target")).Mode);
        Ok(Acquire("target", LockIntent.Claim));
        Assert.Equal("target", Writers);
    }

    [Theory]
    [InlineData("open", 1)]
    [InlineData("broken", 1)]
    [InlineData("closed", 0)]
    public void Removing_a_pool_reports_the_leases_of_its_clients(string state, uint expected)
    {
        StartWriter("vm");
        if (state == "broken")
        {
            BreakLock();
        }
        else if (state == "closed")
        {
            Close("vm");
        }

        CommandResult result = _world.RemovePool("vms", force: true).ToWire();
        Assert.Equal(CommandStatus.Ok, result.Status);
        Assert.Equal(expected * Attachment.LeaseMs, VolumeReply.GetLeaseWait(result.Volume).TotalMilliseconds);
    }

    /// <summary>The command that revokes it waits too, but the writer need not wait for that command.</summary>
    [Theory]
    [InlineData(4, true)]
    [InlineData(5, false)]
    public void A_new_writer_waits_for_the_lease_of_a_reader_that_has_just_been_revoked(int seconds, bool waits)
    {
        Ok(_world.Open("v", new Caller(2, "reader"), writable: false));
        Ok(_world.Run("v", new() { BreakLock = new() { Host = "reader" } }));
        _world.Advance(seconds);

        Ok(Serve("vm"));
        Assert.Equal(waits, Ok(Acquire("vm")).Evicted > 0);
    }

    [Fact]
    public void A_new_writer_waits_for_a_reader_that_may_have_returned_just_before_it_expired()
    {
        Caller reader = new(2, "reader");
        Ok(_world.Open("v", reader, writable: false));
        _world.Expire(reader);

        Ok(Serve("vm"));
        Assert.Equal(1u, Ok(Acquire("vm")).Evicted);
    }

    [Theory]
    [InlineData(GuestKind.Device)]
    [InlineData(GuestKind.Named)]
    [InlineData(GuestKind.Unnamed)]
    public void A_new_writer_waits_for_a_reader_that_another_server_has_replaced(GuestKind kind)
    {
        Ok(Serve(CreateOpen("reader", kind)));
        Ok(Serve(CreateOpen("reader", kind)));
        Close("reader");

        Ok(Serve("vm"));
        Assert.Equal(1u, Ok(Acquire("vm")).Evicted);
    }

    [Fact]
    public void A_restore_waits_for_a_writer_that_may_have_returned_just_before_it_expired()
    {
        Caller server = new(2, "server");
        Ok(_world.Snapshot("v", "s"));
        Ok(Serve(CreateOpen("vm", GuestKind.Device), server));
        Ok(Acquire("vm"));
        _world.Expire(server);

        Assert.Equal(1u, Ok(_world.Begin("v", VolumeJobKind.Restore, "s")).Evicted);
    }

    [Fact]
    public void A_writer_waits_neither_for_a_closed_reader_nor_for_its_own_previous_server()
    {
        Ok(Serve("reader"));
        Close("reader");
        StartWriter("vm");

        Ok(Serve("vm"));
        Assert.Equal(0u, Ok(Acquire("vm", LockIntent.Claim)).Evicted);
    }

    [Fact]
    public void A_guest_that_has_changed_its_server_can_be_restarted_but_its_former_identity_stays_fenced()
    {
        ChangeResult Write(string guest)
        {
            VolumeOpen open = CreateOpen(guest);
            open.Guest.Origin = "vm";
            Ok(Serve(open));
            return Acquire(guest);
        }

        Ok(Write("before"));
        Ok(Write("after"));
        Close("after");

        Ok(Write("after"));
        ResultAssert.Is(ErrorCode.VolumeFenced, Write("before"));

        BreakLock();
        ResultAssert.Is(ErrorCode.VolumeFenced, Write("elsewhere"));
    }

    [Fact]
    public void The_volume_of_a_stopped_server_counts_as_open_while_its_guest_has_the_lock()
    {
        Caller server = _world.AddClient("host1", BothPools);
        Ok(_world.Snapshot("v", "s"));
        Ok(Serve("vm", server));
        Ok(Acquire("vm"));
        _world.Expire(server);

        ResultAssert.Is(ErrorCode.VolumeInUse, _world.Begin("v", VolumeJobKind.Restore, "s"), "break-lock vms/v");
        ResultAssert.Is(ErrorCode.VolumeInUse, _world.Remove("v"), "break-lock vms/v");
        BreakLock();
        Ok(_world.Remove("v"));
    }

    [Fact]
    public void Revoking_a_stopped_server_requires_confirmation_while_its_guest_has_the_lock()
    {
        Caller server = _world.AddClient("host1", BothPools);
        ChangeResult Revoke() => _world.World.Command(new Command { AuthRevoke = new() { Entity = server.Entity } });
        Ok(Serve("vm", server));
        Ok(Acquire("vm"));
        _world.Expire(server);

        ResultAssert.Is(ErrorCode.ConfirmationRequired, Revoke());
        BreakLock();
        Ok(Revoke());
    }

    [Fact]
    public void An_interrupted_save_does_not_leave_a_guest_twice()
    {
        Ok(Serve("vm"));
        Dictionary<string, byte[]> before = _world.Save(Vms);
        Ok(_world.Remove("v", force: true));
        var guests = before.Where(static entry => entry.Key.StartsWith("guest/", StringComparison.Ordinal));
        Dictionary<string, byte[]> interrupted = new(_world.Save(Vms).UnionBy(guests, static entry => entry.Key));
        Dictionary<string, byte[]> gold = _world.Save(Gold);

        _world.Recover(MonitorState.Empty);
        _world.Load(interrupted, gold);

        Assert.True(Assert.Single(Find("vm")).Attachment.IsRevoked);
    }

    [Fact]
    public void A_lost_connection_that_registers_again_does_not_fence_its_own_guest()
    {
        GuestId guest = new()
        {
            Kind = GuestKind.Unnamed,
            Endpoint = "server",
            Name = "vm",
            Remote = true,
        };
        VolumeOpen open = new()
        {
            Guest = guest,
            Writable = true,
            ExportName = "vms/v",
        };
        ulong version = Ok(_world.Run("v", new() { Open = open })).OpenedVersion;
        Ok(_world.Acquire(_world["v"].Key, _world["v"].Attachments[^1]));

        Ok(
            _world.Run(
                "v",
                new()
                {
                    Open = new VolumeOpen(open) { OpenedVersion = version, Fenced = true },
                }
            )
        );

        Caller nextServer = new(9, "console");
        Assert.False(Ok(_world.Run("v", new() { Open = open }, nextServer)).Fenced);
    }

    private void Recover()
    {
        Dictionary<string, byte[]> vms = _world.Catalog.IsLoaded(Vms) ? _world.Save(Vms) : [];
        Dictionary<string, byte[]> gold = _world.Save(Gold);
        _world.Recover(MonitorState.Empty);
        _world.Load(vms, gold);
    }

    private static string Describe(NamespaceWriter writer)
    {
        string name = writer.Guest?.Name ?? writer.Host;
        return writer.Since == NamespaceWriter.Suspended ? $"suspended {name}" : name;
    }

    private static Caller Publish(CatalogWorld world, string path)
    {
        Caller node = world.AddClient("node", "profile volume-host");
        VolumePublish publish = new() { Entity = node.Entity, Version = world[path].Record.Version };
        Ok(world.Run(path, new() { Publish = publish }));
        return node;
    }

    private static VolumeOpen CreateOpen(string guest, GuestKind kind = GuestKind.Named) =>
        new()
        {
            Writable = true,
            ExportName = "vms/v",
            Guest = new GuestId
            {
                Kind = kind,
                Endpoint = "here",
                Name = guest,
            },
        };

    private ChangeResult Serve(string guest, Caller? server = null) => Serve(CreateOpen(guest), server);

    private ChangeResult Serve(VolumeOpen open, Caller? server = null)
    {
        _servers++;
        return _world.Run("v", new() { Open = open }, server ?? new Caller(_servers, "host"));
    }

    private Attachment Get(string guest) => _world["v"].Attachments.Single(a => a.Guest?.Name == guest);

    private GuestAttachment[] Find(string guest)
    {
        VolumeOpen open = CreateOpen(guest);
        VolumeFindGuests query = new() { Guest = open.Guest, ExportName = open.ExportName };
        return [.. Ok(_world.Run(new() { FindGuests = query })).Guests];
    }

    private ChangeResult Acquire(string guest, LockIntent intent = LockIntent.TakeOver) =>
        _world.Acquire(_key, Get(guest), intent);

    private void Close(string guest, bool keepsGuest = false) =>
        Ok(_world.RunAs(_key, Get(guest), new() { Close = new() { KeepsGuest = keepsGuest } }));

    private void BreakLock() => Ok(_world.Run("v", new() { BreakLock = new() }));

    private ChangeResult Readmit(Caller? by = null) =>
        _world.Run("v", new() { Readmit = new() { Confirm = true } }, by);

    private void StartWriter(string guest)
    {
        Ok(Serve(guest));
        Ok(Acquire(guest));
    }

    private void BeginMigration()
    {
        StartWriter("source");
        Ok(Serve("target"));
        Ok(Acquire("target", LockIntent.Succeed));
        Assert.Equal("source", Writers);
    }

    /// <returns>The attachment of the flatten job.</returns>
    private Attachment BorrowFromSilentWriter()
    {
        StartWriter("vm");
        _world.Expire(Caller.Of(Get("vm")));
        Ok(_world.Begin("v", VolumeJobKind.Flatten));
        Attachment job = Assert.Single(_world["v"].Attended);
        Ok(_world.Acquire(_key, job, LockIntent.Borrow));
        Assert.Equal("suspended vm, console", Writers);
        return job;
    }
}
