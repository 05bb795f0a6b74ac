using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Keys;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Action = Cairn.Maps.Commands.Command.ActionOneofCase;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests which role can send which command.</summary>
public sealed class CommandPolicyTests
{
    private const string Operator = "profile operator";
    private const string Owner = "profile pool-owner pool=mine";

    private readonly World _world = World.WithOsds(3);

    private static IEnumerable<FieldDescriptor> Actions => Command.Descriptor.Oneofs[0].Fields;

    [Theory]
    [InlineData("profile viewer")]
    [InlineData("profile gateway user=client.*")]
    [InlineData("profile monitor-backup")]
    public void Viewers_gateways_and_backup_jobs_cannot_change_anything_themselves(string caps) =>
        Assert.DoesNotContain(Actions, action => Allows(caps, Create(action)));

    [Theory]
    [InlineData("pause", false)]
    [InlineData("full", false)]
    [InlineData("noout", true)]
    public void An_operator_cannot_set_a_flag_that_stops_writes(string flag, bool isAllowed)
    {
        ChangeFlags set = new() { Set = { "noscrub", flag } };
        ChangeFlags unset = new() { Unset = { flag } };

        Assert.Equal(isAllowed, Allows(Operator, new Command { ChangeFlags = set }));
        Assert.True(Allows(Operator, new Command { ChangeFlags = unset }));
    }

    [Theory]
    [InlineData("granted", false)]
    [InlineData("other", true)]
    public void A_gateway_cannot_rename_a_pool_to_a_name_that_a_capability_refers_to(string name, bool isAllowed)
    {
        Capabilities caps = new() { Osd = "allow rw pool=granted" };
        AuthAdd add = new() { Entity = "client.app", Caps = caps };
        _world.Command(new Command { AuthAdd = add });
        Principal caller = Principal.Find(_world.Map, EntityName.Client("admin"), gateway: EntityName.Client("gw"));
        PoolRename rename = new() { Name = "private", NewName = name };

        string? denial = CommandPolicy.GetDenial(_world.State, caller, new Command { PoolRename = rename });

        Assert.Equal(isAllowed, denial is null);
    }

    [Theory]
    [InlineData("allow rw", "mine", false)]
    [InlineData("allow rw", "other", true)]
    [InlineData("allow *", "mine", true)]
    public void Only_an_administrator_renames_a_pool_to_a_name_that_a_capability_refers_to(
        string monCaps,
        string name,
        bool isAllowed
    )
    {
        Capabilities caps = new() { Mon = monCaps, Osd = "allow rw pool=mine" };
        AuthAdd add = new() { Entity = "client.app", Caps = caps };
        _world.Command(new Command { AuthAdd = add });
        Principal caller = Principal.Find(_world.Map, EntityName.Client("app"));
        PoolRename rename = new() { Name = "private", NewName = name };

        string? denial = CommandPolicy.GetDenial(_world.State, caller, new Command { PoolRename = rename });

        Assert.Equal(isAllowed, denial is null);
    }

    [Theory]
    [InlineData("allow rw pool=s3", "s3 user rm bob", true)]
    [InlineData("allow r pool=s3", "s3 user rm bob", false)]
    [InlineData("allow rw pool=s3", "backup policy rm nightly", false)]
    [InlineData("allow *", "osd destroy 3", false)]
    [InlineData("allow *", "s3 user rm bob\nosd destroy 3", false)]
    public void A_client_can_add_to_the_log_only_a_change_that_it_could_make_in_a_pool(
        string osd,
        string line,
        bool isLogged
    )
    {
        _world.Command(
            new()
            {
                AuthAdd = new()
                {
                    Entity = "client.a",
                    Caps = new() { Mon = "allow rw", Osd = osd },
                },
            }
        );
        Wire.Change change = _world.Change(new() { AuditRecord = new() { CommandLine = line } });
        change.Sender = new()
        {
            Entity = "client.a",
            CommandLine = Records.CommandFormatter.Format(change.Command, _world.State),
        };
        _world.Apply(change);
        Assert.Equal(isLogged, _world.State.Log.GetRecords().Any(record => record.Command?.CommandLine == line));
    }

    [Theory]
    [InlineData("nothing", true)]
    [InlineData("the gateway's grant", false)]
    [InlineData("the gateway's certificate", false)]
    [InlineData("the user's capabilities", false)]
    public void An_open_connection_of_a_gateway_has_the_rights_of_its_user_until_either_loses_them(
        string revoked,
        bool isAllowed
    )
    {
        _world.Command(
            new()
            {
                AuthAdd = new()
                {
                    Entity = "client.gw",
                    Caps = new() { Mon = "profile gateway user=client.a" },
                },
            }
        );
        _world.Command(
            new()
            {
                AuthAdd = new()
                {
                    Entity = "client.a",
                    Caps = new() { Osd = "allow r" },
                },
            }
        );
        ClientPermissions connection = new("client.a", gateway: "client.gw");
        Assert.True(connection.GetCaps(_world.Map).AllowsAllObjects(Access.Read));
        _world.Command(
            revoked switch
            {
                "the gateway's grant" => new()
                {
                    AuthCaps = new()
                    {
                        Entity = "client.gw",
                        Caps = new() { Osd = "allow *" },
                    },
                },
                "the gateway's certificate" => new() { AuthRevoke = new() { Entity = "client.gw" } },
                "the user's capabilities" => new()
                {
                    AuthCaps = new()
                    {
                        Entity = "client.a",
                        Caps = new() { Mon = "allow r" },
                    },
                },
                _ => new Command { AuthRevoke = new() { Entity = "client.other" } },
            }
        );
        Assert.Equal(isAllowed, connection.GetCaps(_world.Map).AllowsAllObjects(Access.Read));
    }

    [Fact]
    public void A_service_can_change_only_its_secrets() =>
        Assert.Equal(
            [Action.SecretPut, Action.SecretRemove],
            Actions
                .Select(static a => Create(a))
                .Where(c => Allows("allow rx", c) && !Allows("allow r", c))
                .Select(static c => c.ActionCase)
        );

    [Fact]
    public void An_operator_cannot_override_any_safety_check() =>
        Assert.All(
            Actions.SelectMany(static action =>
                action
                    .MessageType.Fields.InFieldNumberOrder()
                    .Where(static f => f.FieldType == FieldType.Bool && f.Name is "force" or "confirm" or "skip_drain")
                    .Select(f => Create(action, f))
            ),
            // The state machine authorizes a volume command, by the access that is checked here.
            command =>
                Assert.False(
                    command.Volume is null
                        ? Allows(Operator, command)
                        : MonCaps.Parse(Operator).GetVolumeAccess("p", null) > VolumeAccess.Read
                )
        );

    [Fact]
    public void An_operator_maintains_disks_but_cannot_endanger_data_or_grant_access()
    {
        Command[] allowed =
        [
            new() { OsdOut = new() },
            new() { OsdRemove = new() },
            new() { CrushMove = new() },
            new() { OsdMaintenance = new() },
            new() { OperationStart = new() },
            new() { OperationCancel = new() },
            new() { ConfigSet = new() { Name = "osd_max_backfills" } },
        ];
        Command[] denied =
        [
            new() { PoolRemove = new() },
            new() { PoolSet = new() { Variable = "size" } },
            new() { OsdLost = new() },
            new() { CrushSetMap = new() },
            new() { AuthCaps = new() },
            new() { AuthCreateToken = new() },
            new(),
            new() { ConfigSet = new() { Name = "osd_pool_default_size" } },
            new() { ConfigRemove = new() { Name = "osd_pool_default_size" } },
        ];
        Assert.All(allowed, command => Assert.True(Allows(Operator, command)));
        Assert.All(denied, command => Assert.False(Allows(Operator, command)));
    }

    [Fact]
    public void A_pool_owner_manages_its_own_pool_except_for_the_quota()
    {
        long mine = _world.CreatePool("mine").Pool;
        long other = _world.CreatePool("other").Pool;
        static Command Set(string pool, string variable) =>
            new()
            {
                PoolSet = new() { Pool = pool, Variable = variable },
            };
        static Command Snapshot(params long[] pools) =>
            new()
            {
                SnapshotCreate = new()
                {
                    Namespaces = { pools.Select(static p => new NamespaceName { Pool = p, Namespace = "n" }) },
                },
            };

        Assert.All([Set("mine", "noscrub"), Snapshot(mine)], command => Assert.True(Allows(Owner, command)));
        Assert.All(
            [
                Set("mine", "quota_max_bytes"),
                Set("other", "noscrub"),
                Snapshot(mine, other),
                new() { PoolRemove = new() },
            ],
            command => Assert.False(Allows(Owner, command))
        );
        Assert.All(["size", "min_size", "pg_num", "crush_rule", "nodelete"], variable =>
            Assert.False(Allows(Owner, Set("mine", variable)))
        );
        Assert.Equal(VolumeAccess.Manage, MonCaps.Parse(Owner).GetVolumeAccess("mine", null));
        Assert.Equal(VolumeAccess.None, MonCaps.Parse(Owner).GetVolumeAccess("other", null));
        Assert.True(OsdCaps.Parse(Owner).Allows(Access.Read | Access.Write, "mine", "", "o"));
        Assert.False(OsdCaps.Parse(Owner).Allows(Access.Read, "other", "", "o"));
    }

    [Theory]
    [InlineData("client.test", true)]
    [InlineData("client.admin", false)]
    public void An_OSD_host_gets_tokens_only_for_OSDs_that_it_created(string creator, bool isAllowed)
    {
        _world.Command(
            new Command
            {
                OsdCreate = new() { Uuid = WireGuid.Write(World.GetUuid(3)), CreatedBy = creator },
            }
        );
        _world.State = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State));
        Assert.Equal(
            isAllowed,
            Allows("profile osd-host", new() { AuthCreateToken = new() { Token = new() { Entity = "osd.3" } } })
        );
    }

    [Fact]
    public void A_host_adds_only_its_own_monitor_and_only_while_that_has_a_key()
    {
        bool CanAdd(string name) => Allows("profile osd-host", new() { MonAdd = new() { Name = name } });
        Assert.False(CanAdd("test"));
        foreach (string monitor in (string[])["mon.test", "mon.other"])
        {
            _world.Command(
                new Command
                {
                    AuthIssue = new()
                    {
                        Certificate = new() { Entity = monitor, KeyId = 1 },
                        KeepExisting = true,
                    },
                }
            );
        }

        Assert.Equal((true, false), (CanAdd("test"), CanAdd("other")));
        _world.Command(
            new Command
            {
                AuthRevoke = new() { Entity = "mon.test", Confirm = true },
            }
        );
        Assert.False(CanAdd("test"));
    }

    [Theory]
    [InlineData("client.web-*", "client.web-alice", true)]
    [InlineData("client.web-*", "client.bob", false)]
    [InlineData("client.*", "client.admin", false)]
    [InlineData("client.admin", "client.admin", true)]
    public void A_gateway_acts_only_for_its_users_and_a_wildcard_excludes_administrators(
        string pattern,
        string user,
        bool isAllowed
    )
    {
        _world.Command(
            new Command
            {
                AuthAdd = new()
                {
                    Entity = "client.gw",
                    Caps = new() { Mon = $"profile gateway user={pattern}" },
                },
            }
        );
        Assert.Equal(isAllowed, MonCaps.GetActAsDenial(_world.Map, "client.gw", user) is null);
    }

    [Fact]
    public void A_worker_has_its_owners_capabilities_while_its_monitor_is_a_member()
    {
        MonitorEntry member = new("a", "10.0.0.1:3300", "10.0.0.1:3301");
        OsdMap map = _world.Map with { Monitors = MonitorMap.Create([member]) };
        ClientPermissions forAdministrator = new("client.admin", gateway: "mon.a");
        ClientPermissions forUnknown = new("client.unknown", gateway: "mon.a");

        Assert.False(forAdministrator.HasNoAccess(map));
        Assert.True(forUnknown.HasNoAccess(map));
        Assert.True(forAdministrator.HasNoAccess(map with { Monitors = MonitorMap.None }));
    }

    [Theory]
    [InlineData("osd_trace_endpoint", true)]
    [InlineData(" osd-trace endpoint\t", true)]
    [InlineData("mon_cluster_log_size", true)]
    [InlineData("mon_cluster_log_age", true)]
    [InlineData("metrics", true)]
    [InlineData("metrics_addr", true)]
    [InlineData("cluster_network", true)]
    [InlineData("osd_max_backfills", false)]
    public void Only_an_administrator_changes_an_option_that_exposes_data_or_erases_the_log(
        string name,
        bool isReserved
    )
    {
        Principal gateway = Principal.Find(_world.Map, EntityName.Client("admin"), gateway: EntityName.Client("gw"));
        Command set = new() { ConfigSet = new() { Name = name } };
        Command remove = new() { ConfigRemove = new() { Name = name } };
        foreach (Command command in (Command[])[set, remove])
        {
            Assert.True(Allows("allow *", command));
            Assert.Equal(isReserved, !Allows("allow rw", command));
            Assert.Equal(isReserved, CommandPolicy.GetDenial(_world.State, gateway, command) is not null);
        }
    }

    private bool Allows(string caps, Command command)
    {
        Principal caller = new(EntityName.Client("test"), new ClientCaps(caps, ""));
        return CommandPolicy.GetDenial(_world.State, caller, command) is null;
    }

    private static Command Create(FieldDescriptor action, FieldDescriptor? flag = null)
    {
        Command command = new();
        IMessage body = action.MessageType.Parser.ParseFrom(ByteString.Empty);
        flag?.Accessor.SetValue(body, true);
        action.Accessor.SetValue(command, body);
        return command;
    }
}
