using Cairn.Maps.Stats;
using Cairn.Provisioning;
using Cairn.Provisioning.Disks;

namespace Cairn.Admin.Tests.Provisioning;

/// <summary>Tests what the commands for disks refuse, and the configuration that they write.</summary>
public sealed class DiskPlanningTests
{
    private const string Sdb = "/dev/sdb";
    private const string Sdc = "/dev/sdc";
    private const string Sdd = "/dev/sdd";
    private const string Data = "/srv/disk 1";

    private static readonly OsdRequest Osd = new(SimulatedHost.Name);
    private static readonly OsdRequest OnSdb = Osd with { Block = Sdb };
    private static readonly OsdRequest OnSdc = Osd with { Block = Sdc };
    private static readonly OsdRequest InDirectory = Osd with { Directory = Data };

    private readonly SimulatedHost _host = SimulatedHost.InCluster(Sdb, Sdc, Data);

    [Fact]
    public async Task Invalid_options_are_refused_before_anything_is_created()
    {
        (OsdRequest Osd, string Error)[] cases =
        [
            (Osd, "--block DEVICE or --data DIR"),
            (Osd with { Block = Data }, "is not a block device"),
            (Osd with { Directory = Sdb }, "is a block device; use --block"),
            (Osd with { Directory = "srv" }, "is not an absolute path"),
            (Osd with { Directory = "/srv/a #b" }, "has a meaning in the configuration file"),
            (OnSdb with { SizeBytes = 1L << 30 }, "omit --data and --size"),
            (OnSdb with { Db = Sdb }, "is the same device"),
            (OnSdb with { Db = Data }, "--db /srv/disk 1 is not a block device"),
            (OnSdb with { Address = "node1" }, "expected an IP address"),
            (OnSdb with { Address = "10.0.1" }, "expected an IP address"),
            (OnSdb with { Host = "a\n[global]" }, "invalid --host"),
            (InDirectory with { SizeBytes = 1 << 20 }, "needs between 64 MiB"),
            (InDirectory with { Encrypt = true }, "needs a block device"),
        ];
        foreach ((OsdRequest osd, string error) in cases)
        {
            await AssertRefusedAsync(new PrepareDisk(osd), error);
        }

        await AssertRefusedAsync(new PrepareFreeDisks(OnSdb), "--all selects the disks");
        _host.Route = null;
        await AssertRefusedAsync(new PrepareDisk(OnSdb), "specify --address");
    }

    [Theory]
    [InlineData(ContentsKind.Other)]
    [InlineData(ContentsKind.Unreadable)]
    [InlineData(ContentsKind.Store)]
    [InlineData(ContentsKind.Db)]
    [InlineData(ContentsKind.Incomplete)]
    public async Task A_disk_with_unknown_contents_is_neither_formatted_nor_wiped(ContentsKind kind)
    {
        bool hasOwner = kind is not (ContentsKind.Other or ContentsKind.Unreadable);
        DiskOwner? foreign = hasOwner ? new(_host.CreateUuid(), _host.CreateUuid(), 0) : null;
        _host.Disk(Sdb).Contents = new DiskContents(kind, "something", foreign);
        _host.Disk(Data).Contents = new DiskContents(kind, "something", foreign);

        await AssertRefusedAsync(new PrepareDisk(OnSdb) { AdoptsExisting = true }, "is not empty");
        await AssertRefusedAsync(new PrepareDisk(OnSdc with { Db = Sdb }), "is not empty");
        await AssertRefusedAsync(new PrepareDisk(InDirectory), "is not empty");
        await AssertRefusedAsync(new PrepareListedDisk(OnSdb, [Sdb]), "is neither empty nor");
        await AssertRefusedAsync(new ActivateDisk(OnSdb), "contains no store of this cluster");
        await AssertRefusedAsync(new WipeDisk(Sdb, IsForced: false), "--yes-i-really-mean-it");

        _host.HasQuorum = false;
        await _host.RunAsync(new WipeDisk(Sdb, IsForced: true));
        Assert.Equal(DiskContents.Empty, _host.Disk(Sdb).Contents);
    }

    [Fact]
    public async Task The_disk_of_an_existing_OSD_is_neither_formatted_nor_wiped()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        await AssertRefusedAsync(new WipeDisk(Sdb, IsForced: true), "in use");
        await AssertRefusedAsync(new PrepareDisk(OnSdb with { Id = 0 }) { Replaces = true }, "is not empty");
        await AssertRefusedAsync(new PrepareDisk(OnSdb with { Encrypt = true }), "is not empty");

        _host.Stop(0);
        await AssertRefusedAsync(new WipeDisk(Sdb, IsForced: false), "still part of the cluster");
        _host.Config = _host.Config!.WithoutSection("osd.0");
        await AssertRefusedAsync(new PrepareDisk(OnSdb), "--activate");
        _host.HasQuorum = false;
        await AssertRefusedAsync(new WipeDisk(Sdb, IsForced: false), "no quorum");
    }

    [Fact]
    public async Task A_leftover_intent_does_not_erase_an_OSD_that_has_been_up()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        _host.Stop(0);
        DiskContents contents = _host.Disk(Sdb).Contents;
        _host.Intents.Add(new OsdIntent(contents.Owner!.Uuid, [Sdb], IdWasRequested: false));

        await _host.RunAsync(new PrepareDisk(OnSdb));

        Assert.Equal(contents, _host.Disk(Sdb).Contents);
        Assert.Equal([0], _host.RunningOsds);
    }

    [Fact]
    public async Task A_failure_to_create_the_store_is_rolled_back_and_a_retry_succeeds()
    {
        var config = _host.Config;
        _host.Fails = static step => step is Step.CreateStore;
        await Assert.ThrowsAsync<IOException>(() => _host.RunAsync(new PrepareDisk(InDirectory)));
        Assert.Equal(config, _host.Config);
        Assert.Equal([null], _host.Map.Osds);

        _host.Fails = static _ => false;
        await _host.RunAsync(new PrepareDisk(InDirectory));
        Assert.Equal([0], _host.RunningOsds);
    }

    [Fact]
    public async Task The_ID_of_a_destroyed_OSD_is_reused_and_destroyed_again_on_failure()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        _host.Destroy(0);
        _host.Fails = static step => step is Step.CreateStore;

        await Assert.ThrowsAsync<IOException>(() => _host.RunAsync(new PrepareDisk(OnSdc with { Id = 0 })));

        Assert.True(Assert.Single(_host.Map.Osds)!.Destroyed);
    }

    [Fact]
    public async Task An_OSD_that_has_a_store_but_fails_to_start_is_kept()
    {
        _host.Fails = static step => step is Step.StartOsd;

        await Assert.ThrowsAsync<IOException>(() => _host.RunAsync(new PrepareDisk(InDirectory)));

        Assert.Equal([0], _host.Osds);
        Assert.Equal(ContentsKind.Store, _host.Disk(Data).Contents.Kind);
        Assert.True(_host.Config!.HasSection("osd.0"));
    }

    [Fact]
    public async Task If_encryption_is_the_default_a_plain_OSD_must_be_requested_explicitly()
    {
        _host.Map = _host.Map.WithEncryption(static policy => policy.EncryptNewOsds = true);

        await AssertRefusedAsync(new PrepareDisk(InDirectory), "needs a block device");
        await _host.RunAsync(new PrepareDisk(InDirectory with { Encrypt = false }));
        await _host.RunAsync(new PrepareDisk(OnSdb));
        Assert.True(_host.Disk(Sdb).Contents.IsEncrypted);
    }

    [Theory]
    [InlineData("xfs", 1_000_000, "850000MiB")]
    [InlineData("ext4", 20_000_000, "14680064MiB")]
    public async Task By_default_the_store_uses_most_of_the_disk_and_the_OSD_listens_on_predictable_ports(
        string fileSystem,
        long freeMiB,
        string size
    )
    {
        _host.Disk(Data).Facts = _host.Disk(Data).Facts with { FileSystem = fileSystem, FreeBytes = freeMiB << 20 };
        await _host.RunAsync(new PrepareDisk(OnSdb with { Address = "fd00::5" }));
        await _host.RunAsync(new PrepareDisk(InDirectory));

        Assert.EndsWith(
            $"""

            [osd.1]
            osd_addr = 10.0.0.5:6802
            osd_admin_addr = 10.0.0.5:6803
            crush_location = root=default host=host1
            osd_data = {Data}
            osd_store_size = {size}

            """,
            _host.Config!.Text
        );
        Assert.Equal("[fd00::5]:6800", _host.Config.GetOption("osd.0", "osd_addr"));
    }

    [Fact]
    public async Task A_new_OSD_replaces_the_configuration_section_of_a_removed_OSD_with_the_same_ID()
    {
        _host.Config = new($"{_host.Config!.Text}\n[osd.0] # old\nosd_data = /srv/dead\n\n[osd.01]\n# kept\n");

        await _host.RunAsync(new PrepareDisk(OnSdb));

        Assert.Equal(
            ["[global]", "[osd.01]", "[osd.0]"],
            _host.Config.Text.Split('\n').Where(static l => l.StartsWith('['))
        );
        Assert.DoesNotContain("/srv/dead", _host.Config.Text);
        Assert.Contains("# kept", _host.Config.Text);
    }

    [Fact]
    public void A_unit_can_write_only_to_its_own_disks()
    {
        OsdSetup directory = new(7, Guid.Empty, Osd with { Directory = "/srv/100%" });
        Assert.Equal("[Service]\nDeviceAllow=\n", directory.FormatDiskDropIn());
        ErrorAssert.Mentions(
            directory.FormatDataDropIn(),
            "RequiresMountsFor=\"/srv/100%%\"",
            "ReadWritePaths=\"/srv/100%%\""
        );

        OsdSetup encrypted = new(7, Guid.Empty, OnSdb with { Db = Sdc, Encrypt = true });
        ErrorAssert.Mentions(
            encrypted.FormatDiskDropIn(),
            "Requires=cairn-unlock@7.service",
            $"DeviceAllow=/dev/mapper/cairn-osd.7-{Guid.Empty} rw",
            $"DeviceAllow=/dev/mapper/cairn-osd.7-db-{Guid.Empty} rw",
            "DeviceAllow=/dev/sdb rw\nDeviceAllow=/dev/sdc rw"
        );
    }

    [Fact]
    public async Task An_OSD_is_replaced_only_if_it_is_on_this_host_and_the_new_disk_is_usable()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        PrepareDisk replace = new(OnSdc with { Id = 0 }) { Replaces = true };
        await AssertRefusedAsync(replace with { Osd = Osd with { Id = 0 } }, "--block DEVICE or --data DIR");
        await AssertRefusedAsync(replace with { Osd = OnSdc with { Id = 7 } }, "no [osd.7] section");

        HostDisk usable = _host.Disk(Sdc).Facts;
        HostDisk[] unusable =
        [
            usable with
            {
                IsReadOnly = true,
            },
            usable with
            {
                IsInUse = true,
            },
            usable with
            {
                Bytes = 1 << 29,
            },
        ];
        foreach (HostDisk disk in unusable)
        {
            _host.Disk(Sdc).Facts = disk;
            await AssertRefusedAsync(replace, "read-only, in use or smaller than 1 GiB");
        }

        _host.Disk(Sdc).Facts = usable;
        _host.SetOsd(0, _host.Map.Osds[0]! with { DataAddress = "10.0.0.6:6800" });
        await AssertRefusedAsync(replace, "is now 10.0.0.6:6800");
    }

    [Fact]
    public async Task A_replacement_that_the_monitors_refuse_leaves_the_host_as_it_is()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        _host.Steps.Clear();
        _host.Fails = static step => step is Step.DrainAndDestroyOsd;

        await Assert.ThrowsAsync<IOException>(() =>
            _host.RunAsync(new PrepareDisk(OnSdc with { Id = 0 }) { Replaces = true })
        );

        Assert.Single(_host.Steps);
    }

    [Fact]
    public async Task Wiping_a_disk_disables_its_OSD_but_not_a_successor_on_another_disk()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        await _host.RunAsync(new PrepareDisk(InDirectory with { Id = 0 }) { Replaces = true });

        await _host.RunAsync(new WipeDisk(Sdb, IsForced: false));
        Assert.True(_host.Config!.HasSection("osd.0"));

        _host.Destroy(0);
        await _host.RunAsync(new WipeDisk(Data, IsForced: false));
        Assert.False(_host.Config.HasSection("osd.0"));
        await AssertRefusedAsync(new WipeDisk(Data, IsForced: false), "check that its disk is mounted");
    }

    [Fact]
    public async Task Activation_follows_devices_that_have_changed_names_and_skips_the_disk_of_a_replaced_OSD()
    {
        _host.AddEmptyDisks("/dev/sdd");
        await _host.RunAsync(new PrepareDisk(OnSdb));
        await _host.RunAsync(new PrepareDisk(OnSdc with { Db = "/dev/sdd", Id = 0 }) { Replaces = true });
        _host.Stop(0);
        _host.RotateDeviceNames(distance: 1);
        await AssertRefusedAsync(new ActivateDisk(OnSdc), "no longer in the cluster");

        await _host.RunAsync(new ActivateAllDisks(Osd));

        Assert.Equal([0], _host.RunningOsds);
        Assert.Equal(Sdb, _host.Config!.GetOption("osd.0", "osd_store_db"));
        Assert.Contains("cairn-zap-disk /dev/sdc", _host.Output);
    }

    [Fact]
    public async Task An_OSD_that_is_up_elsewhere_is_not_activated()
    {
        await AssertRefusedAsync(new ActivateAllDisks(Osd), "no disk on this host contains an OSD");
        await _host.RunAsync(new PrepareDisk(OnSdb));
        _host.RunningOsds.Clear();

        await AssertRefusedAsync(new ActivateDisk(OnSdb), "only an OSD that is down");
        await AssertRefusedAsync(new ActivateDisk(OnSdb with { Id = 1 }), "contains osd.0, not osd.1");
    }

    [Fact]
    public async Task A_listed_directory_must_be_certain_to_survive_a_reboot()
    {
        HostDisk usable = _host.Disk(Data).Facts;
        (HostDisk Disk, string Error)[] cases =
        [
            (usable with { IsMountPoint = true }, "is a mount point"),
            (usable with { FileSystem = "tmpfs" }, "is in memory"),
            (usable with { Bytes = 1 << 29 }, "but its file system has only"),
            (usable with { Type = DiskType.Missing }, "does not exist"),
        ];
        foreach ((HostDisk disk, string error) in cases)
        {
            _host.Disk(Data).Facts = disk;
            await AssertRefusedAsync(new PrepareListedDisk(InDirectory with { SizeBytes = 1L << 30 }, [Data]), error);
        }
    }

    [Fact]
    public async Task A_listed_disk_takes_the_place_of_a_missing_one_only_after_that_OSD_has_been_destroyed()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        await AssertRefusedAsync(new PrepareListedDisk(OnSdc, [Sdc]), "osd.0 is on none of the disks");

        _host.Destroy(0);
        await _host.RunAsync(new PrepareListedDisk(OnSdc, [Sdc]));
        Assert.Equal(0, _host.Disk(Sdc).Contents.Owner!.Id);

        // An existing OSD needs no quorum.
        _host.HasQuorum = false;
        await _host.RunAsync(new PrepareListedDisk(OnSdc, [Sdc]));
    }

    [Fact]
    public async Task An_OSD_is_not_destroyed_if_its_successor_cannot_get_a_recovery_key()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        _host.Fails = static step => step is Step.CreateRecoveryKey;
        PrepareDisk replace = new(OnSdc with { Id = 0, Encrypt = true }) { Replaces = true };

        await Assert.ThrowsAsync<IOException>(() => _host.RunAsync(replace));

        Assert.Equal([0], _host.RunningOsds);
    }

    [Fact]
    public async Task A_failed_replacement_with_another_address_can_be_repeated()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        PrepareDisk replace = new(OnSdc with { Id = 0, Address = "10.0.1.5" }) { Replaces = true };
        _host.Fails = static step => step is Step.CreateStore;
        await Assert.ThrowsAsync<IOException>(() => _host.RunAsync(replace));

        _host.Fails = static _ => false;
        await _host.RunAsync(replace);

        Assert.Equal("10.0.1.5:6800", _host.Map.Osds[0]!.DataAddress);
    }

    [Fact]
    public async Task Activation_changes_only_the_paths_and_the_options_that_are_specified()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb with { Address = "10.0.1.5", Host = "shelf" }));
        _host.Config = new($"{_host.Config!.Text}osd_memory_target = 8GiB # tuned\n\n[osd.9]\nosd_data = /srv/9\n");
        string[] lines = _host.Config.Text.Replace(Sdb, Sdc).Split('\n');
        _host.Stop(0);
        _host.RotateDeviceNames(distance: 1);

        await _host.RunAsync(new ActivateAllDisks(Osd));
        Assert.Equal(lines.Order(), _host.Config.Text.Split('\n').Order());
        Assert.Equal("shelf", _host.Map.Crush.Tree.GetLocation(0)[0].Name);

        _host.Stop(0);
        await _host.RunAsync(new ActivateDisk(OnSdc with { Address = "10.0.2.5", IsHostSpecified = true }));
        Assert.Equal("10.0.2.5:6800", _host.Config.GetOption("osd.0", "osd_addr"));
        Assert.Equal(SimulatedHost.Name, _host.Config.GetCrushHost(0));
        Assert.Equal(SimulatedHost.Name, _host.Map.Crush.Tree.GetLocation(0)[0].Name);
        Assert.Equal("8GiB", _host.Config.GetOption("osd.0", "osd_memory_target"));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task An_OSD_whose_DB_device_is_missing_is_not_activated(bool isEncrypted)
    {
        await _host.RunAsync(new PrepareDisk(OnSdb with { Db = Sdc, Encrypt = isEncrypted }));
        _host.Stop(0);
        _host.Disks.Remove(_host.Disk(Sdc));

        await AssertRefusedAsync(new ActivateAllDisks(Osd), "its DB device, formerly /dev/sdc, was not found");
    }

    [Fact]
    public async Task A_container_that_waits_for_the_monitors_does_not_lose_its_new_OSD_to_another()
    {
        int requests = 0;
        _host.MissesMap = () => ++requests == 2;
        _host.DuringPause = () => _host.RunAsync(new PrepareListedDisk(OnSdc, [Sdb, Sdc]));

        await _host.RunAsync(new PrepareListedDisk(OnSdb, [Sdb, Sdc]));

        Assert.Single(_host.Steps.OfType<Step.Pause>());
        Assert.Equal(_host.Map.Osds[0]!.Uuid, _host.Disk(Sdb).Contents.Owner!.Uuid);
    }

    [Fact]
    public async Task Wiping_an_empty_disk_does_not_abandon_the_creation_on_another()
    {
        _host.Fails = static step => step is Step.DeleteIntent or Step.EraseDisk;
        await Assert.ThrowsAsync<IOException>(() => _host.RunAsync(new PrepareDisk(OnSdb)));
        _host.Fails = static _ => false;
        _host.Disks.Remove(_host.Disk(Sdb));

        await _host.RunAsync(new WipeDisk(Sdc, IsForced: false));

        Assert.Equal([0], _host.Osds);
        Assert.Single(_host.Intents);
    }

    [Fact]
    public async Task Activation_keeps_the_configured_disks_although_copies_are_found_first()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb with { Db = Sdc }));
        _host.Copy(Sdb, "/dev/sdx");
        _host.Copy(Sdc, "/dev/sdy");

        Goal[] goals = [new ActivateAllDisks(Osd), new PrepareFreeDisks(Osd) { AdoptsExisting = true }];
        foreach (Goal goal in goals)
        {
            _host.Stop(0);
            await _host.RunAsync(goal);
            Assert.Equal([0], _host.RunningOsds);
        }

        ErrorAssert.Mentions(_host.Output, "/dev/sdx has a copy", "/dev/sdy has a copy");
    }

    [Theory]
    [InlineData(Sdb, "--block")]
    [InlineData(Sdc, "--db")]
    public async Task Activation_does_not_choose_between_copies_of_which_none_is_configured(string disk, string option)
    {
        await _host.RunAsync(new PrepareDisk(OnSdb with { Db = Sdc }));
        _host.Stop(0);
        _host.Copy(disk, Sdd);
        _host.Config = _host.Config!.WithoutSection("osd.0");

        ErrorAssert.Mentions((await _host.TryAsync(new ActivateAllDisks(Osd)))!, $"{Sdd} and {disk}", option);

        await _host.RunAsync(new ActivateDisk(OnSdb with { Db = Sdc }));
        Assert.Equal([0], _host.RunningOsds);
    }

    [Theory]
    [InlineData(Sdb, "--block")]
    [InlineData(Sdc, "--db")]
    public async Task An_older_copy_is_refused_even_if_it_has_the_configured_name(string disk, string option)
    {
        await _host.RunAsync(new PrepareDisk(OnSdb with { Db = Sdc }));
        _host.Stop(0);
        SimulatedDisk newer = _host.Copy(disk, Sdd);
        newer.Facts = newer.Facts with { LastSequence = 8 };
        _host.Disk(disk).Facts = _host.Disk(disk).Facts with { LastSequence = 7 };

        await AssertRefusedAsync(new ActivateAllDisks(Osd), $"{option} {Sdd}");
        await AssertRefusedAsync(new ActivateDisk(OnSdb), $"{disk} (last transaction 7) is an older copy");
        await AssertRefusedAsync(new PrepareDisk(OnSdb), "is an older copy");
    }

    [Fact]
    public async Task The_paths_of_a_multipath_device_are_not_copies()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        _host.Stop(0);
        _host.Config = _host.Config!.WithoutSection("osd.0");
        foreach (string name in new[] { "/dev/sdx", "/dev/sdy" })
        {
            SimulatedDisk path = _host.Copy(Sdb, name);
            path.Facts = path.Facts with { Holders = [Sdb] };
        }

        await _host.RunAsync(new ActivateAllDisks(Osd));

        Assert.Equal([0], _host.RunningOsds);
        Assert.DoesNotContain("copy", _host.Output);
    }

    [Theory]
    [InlineData(Data, "/srv/old")]
    [InlineData("/dev/disk/by-id/wwn-1", Sdd)]
    public async Task A_copy_takes_the_place_of_a_missing_disk_only_if_it_is_named(string original, string other)
    {
        static OsdRequest On(string path) =>
            path.StartsWith("/dev/") ? Osd with { Block = path } : Osd with { Directory = path };

        _host.AddEmptyDisks("/dev/disk/by-id/wwn-1");
        await _host.RunAsync(new PrepareDisk(On(original)));
        _host.Stop(0);
        SimulatedDisk copy = _host.Copy(original, other);
        _host.Disks.Remove(_host.Disk(original));

        await AssertRefusedAsync(new ActivateAllDisks(Osd), $"{other} may be an older copy");

        copy.IsUnusedCopy = false;
        await _host.RunAsync(new ActivateDisk(On(other)));
        Assert.Equal([0], _host.RunningOsds);
    }

    [Fact]
    public async Task An_unused_copy_can_be_wiped_while_its_OSD_keeps_running()
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        _host.Copy(Sdb, Sdd);
        await AssertRefusedAsync(new WipeDisk(Sdd, IsForced: false), "a copy of osd.0, which is running on another");
        await AssertRefusedAsync(new WipeDisk(Sdb, IsForced: false), "still part of the cluster");

        await _host.RunAsync(new WipeDisk(Sdd, IsForced: true));

        Assert.Equal(DiskContents.Empty, _host.Disk(Sdd).Contents);
        Assert.True(_host.Config!.HasSection("osd.0"));
    }

    [Theory]
    [InlineData("incomplete", false, "pg 1.0 is incomplete")]
    [InlineData("unknown", false, "pg 1.0 is unknown")]
    [InlineData("stale+active+clean", false, "pg 1.0 is stale")]
    [InlineData("active+degraded", true, "pg 1.0 has unfound objects")]
    public async Task The_disk_of_a_former_OSD_is_kept_while_a_PG_may_need_it(
        string state,
        bool lacksObject,
        string need
    )
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        await _host.RunAsync(new PrepareDisk(OnSdc with { Id = 0 }) { Replaces = true });
        _host.Pgs.Add(
            new PgStat
            {
                Pool = 1,
                State = state,
                ObjectsUnfound = lacksObject ? 1u : 0u,
            }
        );

        await AssertRefusedAsync(new WipeDisk(Sdb, IsForced: false), need);
        await AssertRefusedAsync(new ActivateDisk(OnSdb), $"keep it, because {need}");
        await AssertRefusedAsync(new PrepareDisk(OnSdb), $"keep it, because {need}");
        await _host.RunAsync(new ActivateAllDisks(Osd));
        Assert.Contains($"keep it, because {need}", _host.Output);

        _host.Pgs[0] = new PgStat { Pool = 1, State = "active+degraded" };
        await _host.RunAsync(new WipeDisk(Sdb, IsForced: false));
    }

    [Theory]
    [InlineData("tmpfs")]
    [InlineData("devtmpfs")]
    [InlineData("ramfs")]
    public async Task An_OSD_is_not_created_in_memory(string fileSystem)
    {
        await _host.RunAsync(new PrepareDisk(OnSdb));
        _host.Disk(Data).Facts = _host.Disk(Data).Facts with { FileSystem = fileSystem };

        await AssertRefusedAsync(new PrepareDisk(InDirectory), "is in memory");
        await AssertRefusedAsync(new PrepareDisk(InDirectory with { Id = 0 }) { Replaces = true }, "is in memory");
        await AssertRefusedAsync(new PrepareDisk(Osd with { Directory = "/dev/sdy" }), "a directory in /dev");
    }

    [Fact]
    public async Task The_mount_point_of_an_existing_OSD_is_used_only_for_its_replacement()
    {
        await _host.RunAsync(new PrepareDisk(InDirectory));
        _host.Stop(0);
        _host.Disk(Data).Contents = DiskContents.Empty;

        await AssertRefusedAsync(new PrepareDisk(InDirectory), "is the directory of osd.0; mount its disk");

        await _host.RunAsync(new PrepareDisk(InDirectory with { Id = 0 }) { Replaces = true });
        Assert.Equal([0], _host.RunningOsds);
    }

    [Fact]
    public async Task The_advice_for_a_zeroed_label_is_to_restore_it()
    {
        _host.Disk(Sdb).Contents = new DiskContents(ContentsKind.ZeroedLabel, "has a zeroed label");

        await AssertRefusedAsync(new PrepareDisk(OnSdb), "restore the label");
        await AssertRefusedAsync(new ActivateDisk(OnSdb), "restore the label");
        await AssertRefusedAsync(new WipeDisk(Sdb, IsForced: false), "--yes-i-really-mean-it");
    }

    private async Task AssertRefusedAsync(Goal goal, string error)
    {
        _host.Steps.Clear();
        Assert.Contains(error, await _host.TryAsync(goal));
        Assert.Empty(_host.Steps);
    }
}
