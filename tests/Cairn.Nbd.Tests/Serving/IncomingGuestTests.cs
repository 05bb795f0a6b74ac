using Cairn.Client;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Tests.Serving;

/// <summary>Tests the live migration of an NBD client. Its source runs on host 1, and has the lock.</summary>
public sealed class IncomingGuestTests : IAsyncLifetime
{
    private const string Name = "data/v:guest=vm";

    private readonly VolumeTestContext _world = new();
    private TestServer _server = null!;
    private Export _source = null!;

    private string IncomingOptions => $":serial={_source.Volume.Info.Serial}:incoming=1";

    private string Incoming => Name + IncomingOptions;

    public async ValueTask InitializeAsync()
    {
        await using Volume volume = await _world.CreateAsync(128 << 10);
        _server = new TestServer(_world);
        _source = await _server.OpenAndWriteAsync(Name, Host(1));
    }

    public async ValueTask DisposeAsync()
    {
        await _server.DisposeAsync();
        await _world.DisposeAsync();
    }

    [Fact]
    public async Task The_destination_gets_a_strict_lock_when_its_source_leaves_and_can_then_reconnect()
    {
        await _world.Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true });
        Export destination = await _server.OpenAsync(Incoming, Host(2));

        Task writing = TestServer.WriteAsync(destination);
        await TestServer.WriteAsync(_source);
        await _server.Guests.DisconnectAsync(_source);
        await writing;

        await _server.RestartAsync();
        await _server.OpenAndWriteAsync(Incoming, Host(2));
    }

    [Fact]
    public async Task A_rival_fences_the_destination_before_its_first_write()
    {
        Export destination = await _server.OpenAsync(Incoming, Host(2));
        await _server.Guests.DisconnectAsync(_source);
        await _server.OpenAndWriteAsync("data/v", Local(1));

        await FailsAsync(ErrorCode.VolumeFenced, TestServer.WriteAsync(destination));
    }

    [Fact]
    public async Task The_destination_needs_the_guest_name_of_the_writer()
    {
        await FailsAsync(
            ErrorCode.Refused,
            _server.OpenAsync("data/v:guest=other" + IncomingOptions, Host(2)),
            "'other'"
        );
        await Assert.ThrowsAsync<ExportException>(() => _server.OpenAsync("data/v" + IncomingOptions, Local(1)));
        Assert.Single(await _world.GetUsersAsync());
    }

    [Fact]
    public async Task A_source_that_has_never_written_may_start_during_its_migration()
    {
        await _server.Guests.DisconnectAsync(_source);
        Export source = await _server.OpenAsync(Name, Host(1));
        Export destination = await _server.OpenAsync(Incoming, Host(2));

        await TestServer.WriteAsync(source);
        await TestServer.WriteAsync(destination);

        // These in-memory objects are not fenced, so only the map stops the source. The simulator covers the OSDs.
        await source.Volume.Lost.WaitAsync(Hang.Limit);
        await FailsAsync(ErrorCode.VolumeFenced, TestServer.WriteAsync(source));
    }

    [Fact]
    public async Task The_destination_needs_the_export_name_of_its_source()
    {
        await _world.Pool.RenameAsync("v", "log");

        await FailsAsync(ErrorCode.Refused, _server.OpenAsync("data/log:guest=vm" + IncomingOptions, Host(2)));
    }

    [Fact]
    public async Task The_destination_does_not_get_the_volume_of_a_namesake_that_has_taken_its_name()
    {
        await _world.Pool.RenameAsync("v", "old");
        await _world.Pool.CreateAsync("v", 128 << 10);
        await _server.OpenAndWriteAsync(Name, SeparateHost(3));

        NbdPeer destination = SeparateHost(2);
        await FailsAsync(ErrorCode.VolumeNotFound, _server.OpenAsync(Incoming, destination), "serial");
        await FailsAsync(ErrorCode.InvalidArgument, _server.OpenAsync(Name + ":incoming=1", destination), "serial");
    }

    [Theory]
    [InlineData(2)]
    [InlineData(3)]
    public async Task A_fenced_guest_cannot_regain_the_lock_by_migrating(int hostOfRival)
    {
        await _server.OpenAndWriteAsync(Name, Host(hostOfRival));

        await FailsAsync(ErrorCode.Refused, _server.OpenAsync(Incoming, Host(2)), "volume readmit data/v");
    }

    [Fact]
    public async Task A_killed_destination_neither_blocks_a_retry_elsewhere_nor_fails_a_later_migration_too_late()
    {
        await _server.OpenAsync(Incoming, Host(2));
        await _server.RestartAsync();
        Export source = await _server.OpenAndWriteAsync(Name, Host(1));

        await _server.OpenAndWriteAsync(Incoming, Host(3));
        await _server.Guests.DisconnectAsync(source);

        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAsync(Incoming, Host(2)), "volume readmit data/v");
        await _world.Pool.ReadmitAsync("v", confirm: true);
        await _server.OpenAndWriteAsync(Incoming, Host(2));
    }

    [Fact]
    public async Task The_record_of_a_crashed_guest_is_never_taken_for_the_source()
    {
        CairnClient killedServer = _server.Client;
        await _server.RestartAsync();
        Export restarted = await _server.OpenAsync(Name, Host(3));
        await FailsAsync(ErrorCode.Refused, _server.OpenAsync(Incoming, Host(2)), "2 connected");

        _world.Expire(killedServer);
        await FailsAsync(ErrorCode.VolumeInUse, _server.OpenAsync(Incoming, Host(2)), "break-lock data/v");

        await _server.Guests.DisconnectAsync(restarted);
        await FailsAsync(ErrorCode.Refused, _server.OpenAsync(Incoming, Host(2)), "no connected guest");
    }

    [Fact]
    public async Task A_shared_disk_migrates_and_reconnects_but_does_not_escape_its_fence()
    {
        const string Shared = Name + ":shared";
        await _server.Guests.DisconnectAsync(_source);
        Export source = await _server.OpenAndWriteAsync(Shared, SeparateHost(1));
        await _server.OpenAndWriteAsync(Shared + IncomingOptions, SeparateHost(2));
        await _server.Guests.DisconnectAsync(source);
        await _server.RestartAsync();
        await _server.OpenAndWriteAsync(Shared + IncomingOptions, SeparateHost(2));

        Export waiting = await _server.OpenAsync(Shared + IncomingOptions, SeparateHost(3));
        await _world.Pool.BreakLockAsync("v");

        await FailsAsync(
            ErrorCode.Refused,
            _server.OpenAsync(Shared + IncomingOptions, SeparateHost(4)),
            "lost its lock"
        );
        await FailsAsync(ErrorCode.VolumeFenced, waiting.Volume.ExclusiveLock.ExpectHandoverAsync());
    }

    [Fact]
    public async Task A_snapshot_migrates_and_reconnects_but_not_to_a_newer_one_of_the_same_name()
    {
        const string Snapshot = "data/v@s:guest=vm";
        await _world.Pool.Snapshots.CreateAsync("v", "s");
        Export source = await _server.OpenAsync(Snapshot, SeparateHost(1));
        await _server.OpenAsync(Snapshot + IncomingOptions, SeparateHost(2));
        await _server.Guests.DisconnectAsync(source);
        await _server.RestartAsync();
        await _server.OpenAsync(Snapshot + IncomingOptions, SeparateHost(2));

        await _world.Pool.Snapshots.RemoveAsync("v", ["s"], force: true);
        await _world.Pool.Snapshots.CreateAsync("v", "s");

        await FailsAsync(ErrorCode.Refused, _server.OpenAsync(Snapshot + IncomingOptions, SeparateHost(3)));
    }

    [Fact]
    public async Task A_reader_without_a_guest_name_cannot_migrate_to_a_newer_snapshot_by_adding_one()
    {
        await _world.Pool.Snapshots.CreateAsync("v", "s");
        await _server.OpenAsync("data/v@s", SeparateHost(1));
        await _world.Pool.Snapshots.RemoveAsync("v", ["s"], force: true);
        await _world.Pool.Snapshots.CreateAsync("v", "s");

        Task arriving = _server.OpenAsync("data/v@s:guest=vm" + IncomingOptions, SeparateHost(2));

        await FailsAsync(ErrorCode.Refused, arriving, "no connected guest");
    }

    [Fact]
    public async Task The_reader_of_a_removed_snapshot_does_not_prevent_the_migration_of_another_export()
    {
        await _world.Pool.Snapshots.CreateAsync("v", "s");
        await _server.OpenAsync("data/v@s:guest=vm", Host(1));
        await _world.Pool.Snapshots.RemoveAsync("v", ["s"], force: true);

        await _server.OpenAndWriteAsync(Incoming, Host(2));
    }

    [Fact]
    public async Task A_fenced_source_does_not_inherit_the_lock_of_a_destination_that_has_crashed()
    {
        await _server.OpenAndWriteAsync(Incoming, SeparateHost(2));
        await _server.RestartAsync();

        string secondMigration = $"{Name}:serial={_source.Volume.Info.Serial}:incoming=2";

        await FailsAsync(ErrorCode.Refused, _server.OpenAsync(secondMigration, SeparateHost(2)), "lost its lock");
    }

    [Fact]
    public async Task A_writable_disk_does_not_migrate_to_a_host_that_may_only_read_it()
    {
        AuthAdd add = new()
        {
            Entity = "client.reader",
            Caps = new Capabilities { Osd = "profile volumes-read-only pool=data" },
        };
        Assert.Equal(CommandStatus.Ok, _world.Execute(new Command { AuthAdd = add }).Status);
        NbdPeer reader = Host(2) with { Caller = new ClientPermissions(add.Entity) };

        await FailsAsync(ErrorCode.Refused, _server.OpenAsync(Incoming, reader), "read-only access");
        Assert.Single(await _world.GetUsersAsync());
    }

    /// <summary>Without a certificate, nothing relates this host's guests to those of another.</summary>
    private static NbdPeer SeparateHost(int number) => Host(number) with { Caller = null };

    /// <summary>All hosts share one certificate, as they do if it belongs to the virtual machine.</summary>
    private static NbdPeer Host(int number) =>
        Remote with
        {
            Address = $"10.0.0.{number}",
            Caller = new ClientPermissions(ClientCaps.Administrator),
        };
}
