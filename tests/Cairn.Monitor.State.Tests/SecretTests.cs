using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Rescue;
using Cairn.Monitor.State.Secrets;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using ConnectionMode = Cairn.Maps.Wire.ConnectionMode;

namespace Cairn.Monitor.State.Tests;

public sealed class SecretTests
{
    private static readonly ByteString RecoveryKey = ByteString.CopyFromUtf8("public key");

    private readonly World _world = World.WithOsds(3);

    public SecretTests()
    {
        Set(new() { RecoveryKey = RecoveryKey });
        Set(new() { ConfirmedRecoveryKey = RecoveryKey });
    }

    [Fact]
    public void A_secret_is_refused_until_a_backup_could_be_encrypted() =>
        ResultAssert.Is(
            ErrorCode.RecoveryKeyRequired,
            new World().Command(new() { SecretPut = Create("client.admin", "name", "value") })
        );

    [Fact]
    public void A_value_is_in_the_snapshot_but_not_in_the_map_the_log_or_a_result()
    {
        ChangeResult result = _world.Command(new() { SecretPut = Create("client.admin", "name", "hunter2") });

        MonitorState restored = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State));
        Assert.Equal("hunter2", restored.Secrets.Of("client.admin")["name"].Value.ToStringUtf8());
        Assert.Equal(
            -1,
            MonitorStateCodec.Encode(_world.State with { Secrets = SecretStore.Empty }).AsSpan().IndexOf("hunter2"u8)
        );
        Assert.DoesNotContain("hunter2", $"{result} {string.Concat(_world.Events)}", StringComparison.Ordinal);
    }

    [Theory]
    [InlineData("client.admin", "", 1, ErrorCode.InvalidName)]
    [InlineData("client.admin", "two\nlines", 1, ErrorCode.InvalidName)]
    [InlineData("client.admin", "name", 0, ErrorCode.InvalidArgument)]
    [InlineData("client.admin", "name", 257, ErrorCode.InvalidArgument)]
    [InlineData("client.removed", "name", 1, ErrorCode.NotFound)]
    [InlineData("mon", "name", 1, ErrorCode.NotFound)]
    [InlineData("osd.0", "not-a-disk-key", 1, ErrorCode.NotFound)]
    public void An_invalid_secret_is_refused(string owner, string name, int length, ErrorCode code) =>
        ResultAssert.Is(code, _world.Command(new() { SecretPut = Create(owner, name, new string('x', length)) }));

    [Fact]
    public void An_OSD_cannot_overwrite_its_key()
    {
        Secret key = PutKey(0);

        Assert.Equal(CommandStatus.Ok, _world.Command(new() { SecretPut = key }).Status);
        Assert.Equal(
            CommandStatus.Exists,
            _world.Command(new() { SecretPut = Create(key.Owner, key.Name, "other") }).Status
        );
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void Destroying_or_removing_an_OSD_destroys_its_key(bool isDestroyed)
    {
        Secret key = PutKey(0);
        _world.MarkDown(0);

        _world.Command(
            isDestroyed
                ? new() { OsdDestroy = new() { Confirm = true } }
                : new() { OsdRemove = new() { Confirm = true } }
        );
        _world.Command(new() { SecretPut = key });

        Assert.Empty(_world.State.Secrets.All);
        Assert.Empty(_world.Map.Encryption.EncryptedOsds);
    }

    [Fact]
    public void Health_reports_a_rotation_until_the_old_key_has_been_removed()
    {
        Secret old = PutKey(0);
        Set(new() { Rotate = true });
        Assert.Equal(["OSD_KEY_ROTATION_PENDING"], GetChecks());
        PutKey(0);
        Assert.Equal(["OSD_KEY_ROTATION_PENDING"], GetChecks());
        _world.Command(new() { SecretRemove = old });
        Assert.Empty(GetChecks());
    }

    [Fact]
    public void A_replaced_recovery_key_must_be_confirmed_again_and_rotates_the_disk_keys()
    {
        PutKey(0);
        ResultAssert.Is(
            ErrorCode.AlreadyExists,
            Set(new() { RecoveryKey = ByteString.CopyFromUtf8("next") }),
            "--replace"
        );
        Set(new() { RecoveryKey = ByteString.CopyFromUtf8("next"), ReplacedKey = RecoveryKey });
        ResultAssert.Is(
            ErrorCode.AlreadyExists,
            Set(new() { RecoveryKey = ByteString.CopyFromUtf8("rival"), ReplacedKey = RecoveryKey })
        );

        ResultAssert.Is(ErrorCode.WrongKey, Set(new() { ConfirmedRecoveryKey = RecoveryKey }));
        Assert.Equal(["OSD_KEY_ROTATION_PENDING", "RECOVERY_KEY_UNCONFIRMED"], GetChecks());
    }

    [Fact]
    public void Rebuilt_monitors_hold_the_recovery_key_until_every_OSD_has_a_new_key()
    {
        Secret[] old = [PutKey(0), PutKey(1)];
        Rebuild(MonitorState.Empty, ByteString.CopyFromUtf8("private key"));
        foreach ((int osd, Secret key) in old.Index())
        {
            _world.Command(new() { SecretPut = key });
            PutKey(osd);
            Assert.Single(_world.State.Secrets.Of(SecretStore.Monitors));
            _world.Command(new() { SecretRemove = key });
        }

        Assert.Empty(_world.State.Secrets.Of(SecretStore.Monitors));
        Assert.Empty(GetChecks());
    }

    [Fact]
    public void A_rebuild_without_the_recovery_key_is_a_health_error()
    {
        PutKey(0);
        Rebuild(MonitorState.Empty);
        Assert.Equal(["OSD_KEY_MISSING"], GetChecks());
    }

    [Fact]
    public void A_restored_backup_does_not_revive_the_key_of_a_destroyed_OSD()
    {
        PutKey(0);
        MonitorState backup = _world.State;
        _world.MarkDown(0);
        _world.Command(new() { OsdDestroy = new() { Confirm = true } });
        _world.Command(
            new()
            {
                OsdCreate = new() { Id = 0, Uuid = WireGuid.Write(World.GetUuid(9)) },
            }
        );

        Rebuild(backup);

        Assert.Empty(_world.State.Secrets.All);
    }

    [Theory]
    [InlineData(false, 1)]
    [InlineData(true, 0)]
    public void A_restored_secret_goes_only_to_the_client_that_stored_it(bool isRecreated, int restored)
    {
        AuthAdd add = new()
        {
            Entity = "client.app",
            Caps = new() { Mon = "allow rw" },
        };
        _world.Command(new() { AuthAdd = add });
        _world.Command(new() { SecretPut = Create(add.Entity, "old", "value") });
        MonitorState backup = _world.State;
        _world.Command(new() { AuthRevoke = new() { Entity = add.Entity } });
        _world.Command(new() { SecretRemove = Create(add.Entity, "old", "") });
        if (isRecreated)
        {
            _world.Command(
                new()
                {
                    AuthRemove = new() { Entity = add.Entity, Confirm = true },
                }
            );
            _world.Command(new() { AuthAdd = add });
        }

        _world.Command(new() { SecretPut = Create(add.Entity, "new", "value") });
        Rebuild(backup);

        Assert.Equal(restored, _world.State.Secrets.All.Count());
    }

    [Theory]
    [InlineData("old", true)]
    [InlineData("new", true)]
    [InlineData(null, false)]
    public void A_restore_names_the_clients_that_stored_a_secret_after_the_backup(string? name, bool isLost)
    {
        _world.Command(new() { SecretPut = Create("client.admin", "old", "value") });
        MonitorState backup = _world.State;
        _world.Command(
            name is null
                ? new() { OsdOut = new() { Osds = { 0 } } }
                : new() { SecretPut = Create("client.admin", name, "v") }
        );

        Assert.Equal(
            isLost ? ["client.admin"] : [],
            MonitorRecoveryPlan.Create(backup, new RecoveredMaps("osd.2", [_world.Map]), [])!.ClientsWithLostSecrets
        );
    }

    [Fact]
    public void Revoking_a_host_whose_client_was_removed_revokes_its_monitor_key()
    {
        HostRevoke revoke = new() { Host = "stolen", Confirm = true };
        ResultAssert.Is(ErrorCode.HostNotFound, _world.Command(new() { HostRevoke = revoke }));
        _world.Command(
            new()
            {
                AuthAdd = new()
                {
                    Entity = "client.stolen",
                    Caps = new() { Mon = "allow r" },
                },
            }
        );
        _world.Command(
            new()
            {
                AuthRemove = new() { Entity = "client.stolen", Confirm = true },
            }
        );

        _world.Command(new() { HostRevoke = revoke });

        Assert.True(_world.Map.Revocations.IsRevoked("mon.stolen", 0, 0));
    }

    [Fact]
    public void Two_revocations_that_were_checked_at_the_same_time_do_not_break_the_quorum()
    {
        string[] names = ["a", "b", "c"];
        var monitors = Maps.Monitors.MonitorMap.Create(
            names.Select(static n => new Maps.Monitors.MonitorEntry(n, "", ""))
        );
        _world.State = _world.State with { Map = _world.Map with { Monitors = monitors } };
        ChangeResult Revoke(string host) =>
            _world.Command(
                new()
                {
                    HostRevoke = new()
                    {
                        Host = host,
                        Confirm = true,
                        ReachableMonitors = { names },
                    },
                }
            );

        Assert.Equal(CommandStatus.Ok, Revoke("a").Status);
        ResultAssert.Is(ErrorCode.QuorumAtRisk, Revoke("b"));
    }

    [Fact]
    public void Removing_a_client_that_has_secrets_needs_confirmation()
    {
        _world.Command(
            new()
            {
                AuthAdd = new()
                {
                    Entity = "client.app",
                    Caps = new() { Mon = "allow rw" },
                },
            }
        );
        _world.Command(new() { SecretPut = Create("client.app", "name", "value") });

        ResultAssert.Is(
            ErrorCode.ConfirmationRequired,
            _world.Command(new() { AuthRemove = new() { Entity = "client.app" } }),
            "secret"
        );
    }

    [Fact]
    public void Replacing_the_recovery_key_with_itself_is_an_error() =>
        ResultAssert.Is(
            ErrorCode.AlreadyExists,
            Set(new() { RecoveryKey = RecoveryKey, ReplacedKey = RecoveryKey }),
            "not replaced"
        );

    [Theory]
    [InlineData("10.0.0.1:1", "10.0.0.2:1", ConnectionMode.Crc, true)]
    [InlineData("10.0.0.1:1", "10.0.0.2:1", ConnectionMode.Secure, false)]
    [InlineData("10.0.0.1:1", "10.0.0.1:2", ConnectionMode.Crc, false)]
    [InlineData("127.0.0.1:1", "127.0.0.2:1", ConnectionMode.Crc, false)]
    public void Health_warns_of_unencrypted_traffic_only_between_hosts(
        string first,
        string second,
        ConnectionMode mode,
        bool warns
    )
    {
        Set(new() { Mode = mode });
        OsdState[] osds = [_world.Osd(0) with { DataAddress = first }, _world.Osd(1) with { DataAddress = second }];
        _world.State = _world.State with
        {
            Map = _world.Map with { Osds = [.. osds], Monitors = Maps.Monitors.MonitorMap.None },
        };

        Assert.Equal(warns ? ["NETWORK_UNENCRYPTED"] : [], GetChecks());
    }

    private static Secret Create(string owner, string name, string value) =>
        new()
        {
            Owner = owner,
            Name = name,
            Value = ByteString.CopyFromUtf8(value),
        };

    private ChangeResult Set(EncryptionSet set) => _world.Command(new() { EncryptionSet = set });

    private Secret PutKey(int osd)
    {
        Secret key = Create(
            $"osd.{osd}",
            $"{new DiskKeyName(World.GetUuid(osd), _world.Map.Encryption.KeyEpoch)}",
            "key"
        );
        Assert.Equal(CommandStatus.Ok, _world.Command(new() { SecretPut = key }).Status);
        return key;
    }

    private void Rebuild(MonitorState saved, params ByteString[] recoveryKeys) =>
        _world.State = MonitorRecoveryPlan
            .Create(saved, new RecoveredMaps("osd.2", [_world.Map]), [])!
            .BuildState(new Maps.Monitors.MonitorEntry("a", "127.0.0.1:1", "127.0.0.1:2"), recoveryKeys);

    private string[] GetChecks() =>
        [
            .. HealthEvaluator
                .Evaluate(new HealthInput(_world.State, _world.Map, [], new ClusterStats(), ["a"], ["a"], 1, 0))
                .Checks.Select(static c => c.Code)
                .Where(static code => code.Contains("KEY") || code.Contains("NETWORK"))
                .Order(),
        ];
}
