using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
using Cairn.Monitor.State.Wire;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class HostileVolumeClientTests
{
    private readonly CatalogWorld _world = new();
    private readonly Caller _reader;

    public HostileVolumeClientTests()
    {
        Ok(_world.Create("v"));
        _reader = _world.AddClient("reader", "profile volumes-read-only pool=vms");
    }

    /// <summary>Each of these commands keeps a snapshot from expiring, or the volume from being removed.</summary>
    [Theory]
    [InlineData("profile viewer", "", false)]
    [InlineData("profile osd-host, profile volumes pool=gold", "profile volumes pool=gold", false)]
    [InlineData("allow r, profile volumes pool=gold", "allow r pool=vms, profile volumes pool=gold", true)]
    public void Only_a_client_that_can_read_a_volume_can_hold_it(string monCaps, string osdCaps, bool isAllowed)
    {
        Ok(_world.Snapshot("v", "s"));
        Caller client = _world.AddClient("c", monCaps, osdCaps);

        ChangeResult[] results =
        [
            _world.Open("v", client, writable: false),
            _world.Run("v", new() { SnapshotCreate = new() { ReadOnly = true } }, client),
            _world.Run("v", new() { Snapshot = "s", MarkDiffBase = new() }, client),
            _world.Clone("v", "s", "gold/clone", client),
        ];

        ErrorCode? expected = isAllowed ? null : ErrorCode.PermissionDenied;
        Assert.All(results, result => Assert.Equal(expected, result.Code));
    }

    [Fact]
    public void The_removal_of_a_host_waits_for_a_volume_that_was_opened_with_its_key_meanwhile()
    {
        Caller host = _world.AddClient(
            "host2",
            "profile osd-host, profile volumes pool=vms",
            "profile volumes pool=vms"
        );
        World world = _world.World;
        world.MarkDown(2);
        OperationStart start = new() { Kind = OperationKind.RemoveHost, Host = "host2" };
        ulong id = world.Command(new Command { OperationStart = start }).Operation;
        ChangeResult Advance(OperationPhase phase)
        {
            OperationStep step = new() { Id = id, Phase = phase };
            return world.Apply(new Change { OperationStep = step })[0];
        }

        Ok(Advance(OperationPhase.Stopping));
        Ok(_world.Open("v", host));

        ResultAssert.Is(ErrorCode.InUse, Advance(OperationPhase.Completed), "vms/v");
        _world.Expire(host);
        Ok(Advance(OperationPhase.Completed));
    }

    [Fact]
    public void A_client_that_is_locked_out_with_an_open_volume_gets_a_new_key_without_a_confirmation()
    {
        ChangeResult Issue(ulong keyId)
        {
            AuthIssue issue = new()
            {
                Certificate = new() { Entity = _reader.Entity, KeyId = keyId },
            };
            return _world.World.Command(new Command { AuthIssue = issue });
        }

        Ok(Issue(keyId: 1));
        Ok(_world.Open("v", _reader, writable: false));
        Assert.Equal(ErrorCode.ConfirmationRequired, Issue(keyId: 2).Code);

        AuthRevoke revoke = new() { Entity = _reader.Entity, Confirm = true };
        Ok(_world.World.Command(new Command { AuthRevoke = revoke }));
        Ok(Issue(keyId: 2));
    }

    [Fact]
    public void Changing_a_volume_does_not_index_its_handles_again()
    {
        Ok(_world.Open("v", _reader, writable: false));
        VolumeCatalog before = _world.Catalog;
        Ok(_world.Update("v", new VolumeUpdate { Name = "w" }));
        Assert.Same(before.Sessions, _world.Catalog.Sessions);
        Assert.Same(before.AttendedCounts, _world.Catalog.AttendedCounts);
    }

    [Fact]
    public void A_session_and_an_export_name_stay_indexed_until_their_last_handle_is_closed()
    {
        Assert.All<ulong>([1, 2], number => Ok(
                _world.Run(
                    "v",
                    new()
                    {
                        Handle = number,
                        Open = new()
                        {
                            ExportName = "v",
                            Guest = new() { Kind = Maps.Wire.GuestKind.Unnamed },
                        },
                    },
                    _reader
                )
            ));
        VolumeTarget target = new() { Pool = Vms, Id = _world["v"].Record.Id };
        (int, int, int) Close(ulong number)
        {
            Ok(
                _world.Run(
                    new()
                    {
                        Volumes = { target },
                        Handle = number,
                        Close = new(),
                    },
                    _reader
                )
            );
            return (
                _world.Catalog.Sessions.Count,
                _world.Catalog.Exports.Count,
                _world.Catalog.AttendedCounts.Values.Sum()
            );
        }

        Assert.Equal([(1, 1, 1), (0, 0, 0)], [Close(1), Close(2)]);
    }

    [Fact]
    public void A_reply_describes_a_volume_only_once()
    {
        VolumeTarget byId = new() { Pool = Vms, Id = _world["v"].Record.Id };
        ResultAssert.Is(
            ErrorCode.InvalidArgument,
            _world.Run("v", new() { Volumes = { byId }, Describe = new() }),
            "more than once"
        );

        VolumeCommand commit = new() { Volumes = { byId, byId }, SnapshotCommit = new() };
        CommandResult result = new() { Status = CommandStatus.Ok, Volume = new() };
        Assert.Single(VolumeService.Complete(_world.World.State, _reader.Entity, commit, result).Volume.Volumes);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Rejected_heartbeats_keep_a_temporary_snapshot_only_while_the_client_exists(bool isRemoved)
    {
        Ok(_world.Run("v", new() { SnapshotCreate = new() { ReadOnly = true } }, _reader));
        Ok(
            _world.World.Command(
                isRemoved
                    ? new Command
                    {
                        AuthRemove = new() { Entity = _reader.Entity, Confirm = true },
                    }
                    : new Command
                    {
                        AuthRevoke = new() { Entity = _reader.Entity, Confirm = true },
                    }
            )
        );
        VolumeCommand heartbeat = new() { Client = new() { Id = _reader.Id } };
        for (int i = 0; i < 2; i++)
        {
            _world.Advance(25);
            _world.Service.RecordRejectedHeartbeat(
                _world.World.State,
                _reader.Entity,
                heartbeat,
                "revoked",
                _world.World.NowMs
            );
        }

        Assert.Equal(isRemoved, _world.World.Map.Snapshots.IsEmpty);
    }

    [Fact]
    public void Fencing_a_host_removes_its_temporary_snapshots_and_no_others()
    {
        Ok(_world.Run("v", new() { SnapshotCreate = new() { ReadOnly = true } }, _reader));
        ulong other = Ok(_world.Run("v", new() { SnapshotCreate = new() { ReadOnly = true } })).Snapshot;
        Ok(_world.Run("v", new() { BreakLock = new() { Host = _reader.Entity } }));
        Assert.Equal([other], _world.GetSnapshotIds(_world["v"]));
        Assert.Equal(other, Assert.Single(_world["v"].Attachments).Snapshot);
    }

    [Fact]
    public void The_namespaces_of_one_pool_do_not_block_locks_in_another()
    {
        World world = new CatalogWorld().World;
        var full = world.Map.Namespaces.AddRange(
            Enumerable
                .Range(0, 50_000)
                .Select(static i => new NamespaceId(Vms, $"{i}"))
                .Select(static id => KeyValuePair.Create(id, new NamespaceState(id)))
        );
        world.State = world.State with { Map = world.Map with { Namespaces = full } };
        ChangeResult Acquire(long pool) =>
            world.Command(
                TakeoverProtocol.CreateAcquireCommand(
                    new NamespaceId(pool, "new"),
                    world.Map.Epoch,
                    "client.a",
                    1,
                    "a",
                    join: false
                )
            );

        ResultAssert.Is(ErrorCode.LimitExceeded, Acquire(Vms), "too many namespaces");
        Ok(Acquire(Gold));
    }

    [Fact]
    public void A_reader_releases_only_its_own_diff_base()
    {
        Caller backup = _world.AddClient("backup", "profile volumes-read-only pool=vms");
        void Mark(Caller by, ulong snapshot, ulong previous) =>
            Ok(
                _world.Run(
                    "v",
                    new()
                    {
                        Snapshot = $"{snapshot}",
                        MarkDiffBase = new() { Previous = previous },
                    },
                    by
                )
            );
        Ok(_world.Schedule("v", "10s=1"));
        _world.Advance(1);
        ulong exported = _world.GetSnapshotIds(_world["v"])[^1];
        Mark(backup, exported, 0);
        Mark(_reader, exported, 0);
        ulong next = Ok(_world.Snapshot("v", "next")).Snapshot;
        Mark(_reader, next, exported);
        Assert.All(Enumerable.Range(0, 20), i => Mark(_reader, Ok(_world.Snapshot("v", $"s{i}")).Snapshot, 0));
        _world.Advance(30);
        Assert.Contains(exported, _world.GetSnapshotIds(_world["v"]));

        Mark(backup, next, exported);
        _world.Advance(30);
        Assert.DoesNotContain(exported, _world.GetSnapshotIds(_world["v"]));
    }

    [Theory]
    [InlineData(true, 89, true)]
    [InlineData(true, 91, false)]
    [InlineData(false, 91, true)]
    public void The_diff_base_of_a_reader_expires(bool isReader, int days, bool isKept)
    {
        Ok(_world.Schedule("v", "10s=1"));
        _world.Advance(1);
        ulong exported = _world.GetSnapshotIds(_world["v"])[^1];
        VolumeCommand mark = new() { Snapshot = $"{exported}", MarkDiffBase = new() };
        Ok(_world.Run("v", mark, isReader ? _reader : null));

        _world.World.NowMs += days * TimeSpan.MillisecondsPerDay;
        _world.Advance(30);

        Assert.Equal(isKept, _world.GetSnapshotIds(_world["v"]).Contains(exported));
    }

    [Fact]
    public void A_reader_clones_named_snapshots_but_not_those_of_a_schedule()
    {
        Caller tenant = _world.AddClient("tenant", "profile volumes-read-only pool=vms, profile volumes pool=gold");
        Ok(_world.Snapshot("v", "template"));
        Ok(_world.Schedule("v", "10s=1"));
        _world.Advance(1);
        ulong scheduled = _world.GetSnapshotIds(_world["v"])[^1];

        ResultAssert.Is(ErrorCode.PermissionDenied, _world.Clone("v", $"{scheduled}", "gold/a", tenant), "scheduled");
        Ok(_world.Clone("v", "template", "gold/b", tenant));
    }

    [Fact]
    public void A_clone_has_the_limits_of_its_parent_unless_its_creator_could_remove_them()
    {
        Caller user = _world.AddClient("user", "profile volumes pool=vms");
        Ok(_world.Update("v", new VolumeUpdate { OperationsPerSecond = 100, BytesPerSecond = 200 }));
        Ok(_world.Snapshot("v", "s"));

        Ok(_world.Clone("v", "s", "limited", user));
        Ok(_world.Clone("v", "s", "free"));

        Assert.Equal(100ul, _world["limited"].Record.OperationsPerSecond);
        Assert.Equal(200ul, _world["limited"].Record.BytesPerSecond);
        Assert.Equal(0ul, _world["free"].Record.OperationsPerSecond);
    }

    [Fact]
    public void A_volume_cannot_be_created_with_two_parents() =>
        ResultAssert.Is(
            ErrorCode.InvalidArgument,
            _world.Run(
                "new",
                new()
                {
                    Volumes = { GetTarget("v"), GetTarget("v") },
                    Create = new() { Size = Size },
                }
            )
        );

    [Fact]
    public void A_release_with_an_oversized_or_unprintable_name_is_refused()
    {
        string ns = "plain";
        string huge = new string('x', 100_000);
        Assert.All<(string Namespace, string Entity)>([(ns, huge), (ns, "a\nb"), (ns + huge, "client.a")], names =>
            ResultAssert.Is(
                ErrorCode.InvalidArgument,
                _world.World.Command(
                    new()
                    {
                        NamespaceRelease = new()
                        {
                            Pool = Vms,
                            Namespace = names.Namespace,
                            Entity = names.Entity,
                        },
                    }
                )
            )
        );
    }
}
