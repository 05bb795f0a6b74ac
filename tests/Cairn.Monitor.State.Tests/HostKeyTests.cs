using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests which OSDs the key of a host can create, and where an OSD can place itself.</summary>
public sealed class HostKeyTests
{
    private const long DayMs = 86_400_000;

    private readonly World _world = RemedyExamples.CreateWorld();

    [Fact]
    public void A_host_creates_only_as_many_OSDs_as_it_was_allowed()
    {
        AddHost("host9", disks: 2);
        AssertOk(Create("host9", uuid: 3));
        _world.State = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State));
        AssertOk(Create("host9", uuid: 4));
        AssertOk(Create("host9", uuid: 4));
        Assert.Equal(ErrorCode.DiskNotAllowed, Create("host9", uuid: 5).Code);

        AssertOk(AllowDisks("host9", disks: 1));
        AssertOk(Create("host9", uuid: 5));
    }

    [Fact]
    public void An_allowance_expires()
    {
        AddHost("host9", disks: 2);
        _world.NowMs += DayMs - 1;
        AssertOk(Create("host9", uuid: 3));
        _world.NowMs += 1;
        Assert.Equal(ErrorCode.DiskNotAllowed, Create("host9", uuid: 4).Code);
    }

    [Theory]
    [InlineData("host revoke")]
    [InlineData("host rm")]
    [InlineData("auth rm")]
    [InlineData("host allow-disks")]
    public void An_allowance_is_withdrawn_by(string name)
    {
        AddHost("host1", disks: 5);
        Command command = name switch
        {
            "host revoke" => new()
            {
                HostRevoke = new() { Host = "host1", Confirm = true },
            },
            "host rm" => new()
            {
                OperationStart = new()
                {
                    Kind = OperationKind.RemoveHost,
                    Host = "host1",
                    Force = true,
                },
            },
            "auth rm" => new() { AuthRemove = new() { Entity = "client.host1" } },
            _ => new() { HostGrant = CreateGrant("host1", disks: 0) },
        };

        AssertOk(_world.Command(command));

        Assert.Empty(_world.State.DiskAllowances.ListUsable(_world.NowMs));
    }

    [Fact]
    public void Only_a_host_with_a_key_gets_an_allowance() =>
        Assert.Equal(ErrorCode.ClientNotFound, AllowDisks("host1", disks: 1).Code);

    [Fact]
    public void Undoing_and_repeating_a_creation_neither_uses_up_the_allowance_nor_grows_the_state()
    {
        AddHost("host9", disks: 1);
        for (int uuid = 10; uuid < 20; uuid++)
        {
            Assert.Equal(3, Create("host9", uuid).Osd);
            AssertOk(Remove(3, sender: "client.host9"));
        }

        Assert.Equal(["osd.3"], _world.Map.Revocations.Generations.Keys);
        AssertOk(Create("host9", uuid: 3));
        Assert.Equal(ErrorCode.DiskNotAllowed, Create("host9", uuid: 4).Code);
    }

    [Fact]
    public void An_OSD_that_an_administrator_removes_is_not_refunded()
    {
        AddHost("host9", disks: 1);
        AssertOk(Create("host9", uuid: 3));
        AssertOk(Remove(3, sender: "client.admin"));
        Assert.Equal(ErrorCode.DiskNotAllowed, Create("host9", uuid: 4).Code);
    }

    [Fact]
    public void A_host_reuses_only_the_IDs_of_its_own_destroyed_OSDs_and_needs_no_allowance_for_that()
    {
        AddHost("host1", disks: 0);
        AddHost("host2", disks: 5);
        _world.MarkDown(1);
        AssertOk(
            _world.Command(
                new Command
                {
                    OsdDestroy = new() { Osd = 1, Confirm = true },
                }
            )
        );

        Assert.Equal(ErrorCode.PermissionDenied, Create("host2", uuid: 7, id: 1).Code);
        Assert.Equal(ErrorCode.PermissionDenied, Create("host2", uuid: 7, id: 9999).Code);
        AssertOk(Create("host1", uuid: 7, id: 1));
    }

    [Theory]
    [InlineData("profile osd-host", false)]
    [InlineData("profile operator, profile osd-host", false)]
    [InlineData("profile osd-provisioner", true)]
    [InlineData("allow *, profile osd-host", true)]
    public void Only_a_provisioner_or_an_administrator_creates_OSDs_on_other_hosts(string caps, bool isAllowed)
    {
        _world.Command(
            new Command
            {
                AuthAdd = new()
                {
                    Entity = "client.other",
                    Caps = new() { Mon = caps },
                },
            }
        );
        AllowDisks("other", disks: 1);
        OsdCreate create = new()
        {
            Uuid = WireGuid.Write(World.GetUuid(3)),
            CreatedBy = "client.other",
            Host = "host1",
        };

        ChangeResult result = _world.Command(new Command { OsdCreate = create });

        Assert.Equal(isAllowed ? null : ErrorCode.PermissionDenied, result.Code);
    }

    [Theory]
    [InlineData("host revoke")]
    [InlineData("auth revoke")]
    [InlineData("auth rm")]
    public void A_revoked_host_loses_its_claim_to_the_OSDs_that_it_has_never_started(string name)
    {
        AddHost("host9", disks: 1);
        AssertOk(Create("host9", uuid: 3));
        Command lockout = name switch
        {
            "host revoke" => new()
            {
                HostRevoke = new() { Host = "host9", Confirm = true },
            },
            "auth revoke" => new()
            {
                AuthRevoke = new() { Entity = "client.host9", Confirm = true },
            },
            _ => new()
            {
                AuthRemove = new() { Entity = "client.host9", Confirm = true },
            },
        };

        AssertOk(_world.Command(lockout));

        Assert.Equal("", _world.State.GetOsdRecord(new OsdId(3)).CreatedBy);
    }

    [Fact]
    public void A_token_does_not_yield_the_key_of_an_OSD_that_another_host_has_created_since()
    {
        AddHost("host8", disks: 1);
        AddHost("host9", disks: 1);
        ByteString hash = ByteString.CopyFrom(new byte[32]);
        Maps.Wire.JoinTokenEntry token = new()
        {
            TokenHash = hash,
            Entity = "osd.3",
            CreatedBy = "client.host9",
            KeepExisting = true,
        };
        AssertOk(
            _world.Command(
                new Command
                {
                    AuthCreateToken = new() { Token = token, DurationMs = 60_000 },
                }
            )
        );
        AssertOk(Create("host8", uuid: 3));

        AuthRedeemToken redeem = new()
        {
            TokenHash = hash,
            Entity = "osd.3",
            Certificate = new() { Entity = "osd.3", KeyId = 1 },
        };

        Assert.Equal(ErrorCode.TokenInvalid, _world.Command(new Command { AuthRedeemToken = redeem }).Code);
    }

    [Theory]
    [InlineData("root=default host=host9", false)]
    [InlineData("", false)]
    [InlineData("root=default host=host1", true)]
    [InlineData("root=default host=host9.example.com", true)]
    [InlineData("root=other rack=new host=host9", true)]
    [InlineData("root=default", false)]
    [InlineData("host=host9 rack=host1 nonsense=x", true)]
    public void The_OSD_of_a_host_key_boots_under_that_host_whatever_it_claims(string claimed, bool isReported)
    {
        AddHost("host9", disks: 1);
        AssertOk(Create("host9", uuid: 3));
        _world.State = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State));
        OsdBooted boot = World.CreateBoot(3);
        boot.Location.Clear();
        foreach (string pair in claimed.Split(' ', StringSplitOptions.RemoveEmptyEntries))
        {
            boot.Location.Add(new CrushLocation { Type = pair.Split('=')[0], Name = pair.Split('=')[1] });
        }

        ChangeResult result = Boot(boot);

        Assert.True(_world.Osd(3).Up);
        Assert.Equal("host=host9 root=default", string.Join(' ', _world.Map.Crush.Tree.GetLocation(3)));
        Assert.Equal(isReported, result.PlacementWarning.Length > 0);
        Assert.Equal(isReported, _world.State.Log.GetRecords().Any(static r => r.Osd?.Change == OsdChange.Restricted));
    }

    [Fact]
    public void The_OSD_of_a_host_key_cannot_stay_outside_the_CRUSH_map_by_naming_a_shadow_bucket()
    {
        AddHost("host9", disks: 1);
        AssertOk(Create("host9", uuid: 3));
        AssertOk(
            _world.Command(
                new Command
                {
                    CrushSetDeviceClass = new() { DeviceClass = "hdd", Osds = { 0 } },
                }
            )
        );
        OsdBooted boot = World.CreateBoot(3, host: "host9");
        boot.Location[1].Name = "default~hdd";

        AssertOk(Boot(boot));

        Assert.Equal("host=host9 root=default", string.Join(' ', _world.Map.Crush.Tree.GetLocation(3)));
    }

    [Fact]
    public void An_OSD_cannot_move_itself_and_health_reports_its_claim_until_the_remedy_is_applied()
    {
        Crush.CrushMap before = _world.Map.Crush;
        _world.MarkDown(1);
        OsdBooted boot = World.CreateBoot(1, incarnation: 2, host: "host4");
        boot.CrushWeight = 50;
        boot.DeviceClass = "invented";

        AssertOk(Boot(boot));

        Assert.Same(before, _world.Map.Crush);
        HealthCheck check = Assert.Single(ListChecks(), static c => c.Code == "OSD_HOST_MISMATCH");
        Assert.Contains(
            "cairn osd crush move osd.1 host=host4 root=default",
            RemedyTests.Render(check),
            StringComparison.Ordinal
        );

        AssertOk(
            _world.Command(
                new Command
                {
                    CrushMove = new() { Item = "osd.1", Location = { boot.Location } },
                }
            )
        );
        Assert.DoesNotContain(ListChecks(), static c => c.Code == "OSD_HOST_MISMATCH");
    }

    [Fact]
    public void An_OSD_still_moves_itself_in_the_log_of_release_01()
    {
        World world = World.WithOsds(2, logFeatureLevel: FeatureLevel.Oldest);
        world.MarkDown(1);
        world.Apply(new Change { OsdBooted = World.CreateBoot(1, incarnation: 2, host: "host4") });
        Assert.Equal("host4", world.Map.Crush.Tree.GetLocation(1)[0].Name);
    }

    [Theory]
    [InlineData(20, 20)]
    [InlineData(60_000, 256)]
    [InlineData(double.PositiveInfinity, 256)]
    [InlineData(double.NaN, 0)]
    public void The_weight_of_a_new_OSD_is_limited(double claimed, double expected)
    {
        AssertOk(Create("admin", uuid: 3));
        OsdBooted boot = World.CreateBoot(3);
        boot.CrushWeight = claimed;

        AssertOk(Boot(boot));

        Assert.Equal(FixedPoint.From(expected), _world.Map.Crush.Tree.GetWeight(3));
    }

    [Theory]
    [InlineData(0u, true)]
    [InlineData(1u, false)]
    public void The_remedy_that_adds_a_disk_allows_it_first_if_necessary(uint disks, bool hasStep)
    {
        AddHost("host1", disks);
        HealthInput input = RemedyExamples.CreateInput(_world, "active+clean");

        Remedy remedy = new SpaceRemedies(input).AddRoomFor([new OsdId(1)]).First();

        Assert.Equal("Add a disk to host1", remedy.Title);
        Assert.Equal(hasStep, remedy.Steps[0].Command?.Name == "host allow-disks");
    }

    private static void AssertOk(ChangeResult result) => Assert.True(result.Status == CommandStatus.Ok, result.Message);

    private static HostGrant CreateGrant(string host, uint disks) =>
        new()
        {
            Hosts = { host },
            Disks = new DiskGrant { Count = disks, DurationMs = DayMs },
        };

    private void AddHost(string host, uint disks)
    {
        HostGrant grant = CreateGrant(host, disks);
        grant.Add = true;
        AssertOk(_world.Command(new Command { HostGrant = grant }));
    }

    private ChangeResult AllowDisks(string host, uint disks) =>
        _world.Command(new Command { HostGrant = CreateGrant(host, disks) });

    private ChangeResult Create(string host, int uuid, int? id = null)
    {
        OsdCreate create = new() { Uuid = WireGuid.Write(World.GetUuid(uuid)), CreatedBy = $"client.{host}" };
        if (id is not null)
        {
            create.Id = id.Value;
        }

        return _world.Command(new Command { OsdCreate = create });
    }

    private ChangeResult Remove(int osd, string sender)
    {
        Change change = _world.Change(
            new Command
            {
                OsdRemove = new() { Osd = osd, Confirm = true },
            }
        );
        change.Sender.Entity = sender;
        return _world.Apply(change)[0];
    }

    private ChangeResult Boot(OsdBooted boot) => _world.Apply(new Change { OsdBooted = boot })[0];

    private HealthCheck[] ListChecks() =>
        [.. HealthEvaluator.Evaluate(RemedyExamples.CreateInput(_world, "active+clean")).Checks];
}
