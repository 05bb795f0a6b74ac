using Cairn.Client;
using Cairn.Maps.Auth;
using Cairn.Maps.Wire;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Tests.Serving;

/// <summary>Tests which NBD clients may write, and what a server's successor knows about them.</summary>
public sealed class GuestTableTests : IAsyncLifetime
{
    private const string Name = "data/v";
    private const int Size = 128 << 10;

    private readonly VolumeTestContext _world = new();
    private TestServer _server = null!;

    public static MatrixTheoryData<GuestKind, bool> KindsAndFlags =>
        new([GuestKind.Process, GuestKind.Named, GuestKind.Unnamed], [false, true]);

    private VolumePool Pool => _world.Pool;

    public async ValueTask InitializeAsync()
    {
        await using Volume volume = await _world.CreateAsync(Size);
        _server = new TestServer(_world);
    }

    public async ValueTask DisposeAsync()
    {
        await _server.DisposeAsync();
        await _world.DisposeAsync();
    }

    /// <summary>This is also what a live migration within one host does.</summary>
    [Theory]
    [InlineData(Name)]
    [InlineData(Name + ":shared")]
    public async Task A_second_process_fences_the_first_also_for_the_next_server(string secondName)
    {
        Export first = await _server.OpenAndWriteAsync(Name, Local(1));
        await _server.OpenAndWriteAsync(secondName, Local(2));
        await AssertFencedAsync(first);
        Assert.Equal(1, await first.Volume.ReadAsync(0, new byte[1]));

        await _server.RestartAsync();
        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, Local(1)));
        await _server.OpenAndWriteAsync(secondName, Local(2));
    }

    [Theory]
    [InlineData(Name + ":shared", 2)]
    [InlineData(Name + ":guest=vm", 1)]
    public async Task Clients_that_write_side_by_side_both_resume_after_a_restart(string name, int owners)
    {
        for (int run = 0; run < 2; run++)
        {
            Export first = await _server.OpenAndWriteAsync(name, Local(1));
            await _server.OpenAndWriteAsync(name, Local(2));
            await WriteAsync(first);
            Assert.Equal(owners, (await _world.GetLockOwnersAsync()).Count);
            await _server.RestartAsync();
        }
    }

    [Theory]
    [InlineData(GuestKind.Process)]
    [InlineData(GuestKind.Named)]
    public async Task The_connections_of_a_guest_share_a_strict_lock_until_the_last_one_ends(GuestKind kind)
    {
        await Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true });
        Export[] connections = await Task.WhenAll(
            _server.OpenAndWriteAsync(Name, kind),
            _server.OpenAndWriteAsync(Name, kind)
        );
        Export rival = await _server.OpenAsync(Name, Local(2));

        await _server.Guests.DisconnectAsync(connections[0]);
        await FailsAsync(ErrorCode.VolumeInUse, WriteAsync(rival));
        await WriteAsync(connections[1]);

        await _server.Guests.DisconnectAsync(connections[1]);
        await WriteAsync(rival);
    }

    [Fact]
    public async Task A_strict_lock_distinguishes_remote_clients_by_name_address_and_certificate()
    {
        const string Named = Name + ":guest=vm";
        await Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true });
        await _server.OpenAndWriteAsync(Named, Remote);
        NbdPeer otherHost = Remote with { Address = "10.0.0.2" };
        NbdPeer otherEntity = Remote with { Caller = new ClientPermissions(ClientCaps.Administrator) };

        await FailsAsync(ErrorCode.VolumeInUse, _server.OpenAndWriteAsync(Name + ":guest=other", Remote));
        await FailsAsync(ErrorCode.VolumeInUse, _server.OpenAndWriteAsync(Named, otherHost));
        await FailsAsync(ErrorCode.VolumeInUse, _server.OpenAndWriteAsync(Named, otherEntity));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_new_connection_of_an_unnamed_remote_guest_fences_only_its_old_connection(bool isStrict)
    {
        await Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = isStrict });
        Export old = await _server.OpenAndWriteAsync(Name, Remote);
        await _server.OpenAndWriteAsync(Name, Remote);
        await AssertFencedAsync(old);

        await _server.OpenAndWriteAsync(Name, Remote);
    }

    /// <summary>The next server cannot know whether the fenced one or the writer has returned.</summary>
    [Fact]
    public async Task A_fenced_loopback_client_does_not_inherit_the_lock_of_another_with_the_same_address()
    {
        NbdPeer loopback = new(Endpoint, "127.0.0.1");
        Export first = await _server.OpenAndWriteAsync(Name, loopback);
        await _server.OpenAndWriteAsync(Name, loopback);
        await AssertFencedAsync(first);

        await _server.RestartAsync();

        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, loopback));
    }

    [Theory]
    [InlineData(Name, GuestKind.Process, true)]
    [InlineData(Name, GuestKind.Named, true)]
    [InlineData(Name, GuestKind.Unnamed, false)]
    [InlineData(Name + ":shared", GuestKind.Unnamed, true)]
    public async Task Several_connections_are_offered_only_if_all_can_write(string name, GuestKind kind, bool isOffered)
    {
        Export export = await _server.OpenAsync(name, kind);
        ExportFlags flags = ExportManager.Describe(export).GetFlags(structured: true);
        Assert.Equal(isOffered, flags.HasFlag(ExportFlags.CanMultiConnect));
    }

    [Fact]
    public async Task The_guests_of_a_volume_share_its_IO_limits()
    {
        await Pool.UpdateAsync("v", new VolumeSettings { BytesPerSecond = 1 << 20 });
        Export first = await _server.OpenAsync(Name, Local(1));
        Export second = await _server.OpenAsync(Name, Local(2));

        // This uses up the allowance of more than a day.
        await first.Volume.ThrottleAsync(100L << 30);
        Task waiting = second.Volume.ThrottleAsync(1).AsTask();
        Assert.False(waiting.IsCompleted);

        await _server.Guests.DisconnectAsync(first);
        await Pool.UpdateAsync("v", new VolumeSettings { BytesPerSecond = 0 });
        await second.Volume.RefreshAsync();
        await waiting.WaitAsync(Hang.Limit);
    }

    [Theory]
    [InlineData(GuestKind.Process)]
    [InlineData(GuestKind.Named)]
    [InlineData(GuestKind.Unnamed)]
    public async Task A_writer_resumes_under_a_strict_lock_with_a_newer_generation(GuestKind kind)
    {
        await Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true });
        Export before = await _server.OpenAndWriteAsync(Name, kind);
        await _server.RestartAsync();

        Export after = await _server.OpenAndWriteAsync(Name, kind);

        Assert.True(after.Volume.ExclusiveLock.AcquiredEpoch > before.Volume.ExclusiveLock.AcquiredEpoch);
        Assert.Single(await _world.GetUsersAsync());
    }

    /// <summary>Its cache is stale even if the other writer has left.</summary>
    [Theory]
    [MemberData(nameof(KindsAndFlags))]
    public async Task A_reconnecting_client_cannot_reclaim_the_lock_after_a_takeover(GuestKind kind, bool hasRivalLeft)
    {
        await _server.OpenAndWriteAsync(Name, kind);
        await _server.RestartAsync();
        Volume rival = await _world.TakeOverAsync();
        if (hasRivalLeft)
        {
            await rival.DisposeAsync();
        }

        // The guest tries two connections, and then tries again with the next server.
        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, kind), "restart this client");
        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, kind));
        await _server.RestartSlowlyAsync();
        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, kind));
        Assert.Equal(hasRivalLeft ? 0 : 1, (await _world.GetLockOwnersAsync()).Count);

        await _server.OpenAndWriteAsync(Name, Local(2));
    }

    /// <summary>It migrated here after the takeover, and the server was restarted before its first write.</summary>
    [Theory]
    [InlineData(GuestKind.Process)]
    [InlineData(GuestKind.Named)]
    [InlineData(GuestKind.Unnamed)]
    public async Task A_client_that_has_never_written_may_acquire_the_lock_after_a_restart(GuestKind kind)
    {
        await _server.OpenAndWriteAsync(Name, Local(2));
        await _world.TakeOverAsync();
        await _server.OpenAsync(Name, kind);
        await _server.RestartAsync();

        await _server.OpenAndWriteAsync(Name, kind);
    }

    [Theory]
    [InlineData(GuestKind.Process)]
    [InlineData(GuestKind.Named)]
    [InlineData(GuestKind.Unnamed)]
    public async Task A_broken_lock_fences_a_writer_and_only_a_remote_one_can_be_readmitted(GuestKind kind)
    {
        await _server.OpenAndWriteAsync(Name, kind);
        await _server.RestartAsync();
        await Pool.BreakLockAsync("v");
        Export refused = await _server.OpenAsync(Name, kind);
        await FailsAsync(ErrorCode.VolumeFenced, TestServer.WriteAsync(refused));
        await _server.Guests.InterruptAsync(refused);

        await Pool.ReadmitAsync("v", confirm: true);
        if (kind == GuestKind.Process)
        {
            await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, kind));
        }
        else
        {
            await _server.OpenAndWriteAsync(Name, kind);
        }
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_new_writer_displaces_an_absent_writer_of_the_same_endpoint_permanently(bool isStrict)
    {
        await Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = isStrict });
        await _server.OpenAndWriteAsync(Name, Local(1));
        await _server.RestartSlowlyAsync();
        await _server.OpenAndWriteAsync(Name, Local(2));

        await _server.RestartAsync();
        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, Local(1)));
        await _server.OpenAndWriteAsync(Name, Local(2));
    }

    [Theory]
    [MemberData(nameof(KindsAndFlags))]
    public async Task A_client_that_has_lost_the_lock_is_rejected_but_others_may_write(GuestKind kind, bool isConnected)
    {
        Export stale = await _server.OpenAndWriteAsync(Name, kind);
        await _world.TakeOverAsync();
        await AssertFencedAsync(stale);
        if (!isConnected)
        {
            await _server.Guests.InterruptAsync(stale);
            await _server.WhenAllExportsClosedAsync();
        }

        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, kind));
        await _server.OpenAndWriteAsync(Name, Local(2));
    }

    [Theory]
    [InlineData(GuestKind.Process)]
    [InlineData(GuestKind.Named)]
    [InlineData(GuestKind.Unnamed)]
    public async Task A_fenced_guest_stays_fenced_when_it_closes_only_a_second_connection(GuestKind kind)
    {
        Export stale = await _server.OpenAndWriteAsync(Name, kind);
        await _world.TakeOverAsync();
        await AssertFencedAsync(stale);
        Export second = await _server.OpenAsync(Name, kind);
        await _server.Guests.DisconnectAsync(second);

        await _server.RestartAsync();
        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, kind));
    }

    [Theory]
    [InlineData(GuestKind.Process)]
    [InlineData(GuestKind.Named)]
    [InlineData(GuestKind.Unnamed)]
    public async Task A_guest_whose_handle_was_invalidated_may_write_after_it_has_closed_the_volume(GuestKind kind)
    {
        Export old = await _server.OpenAndWriteAsync(Name, kind);
        await Pool.ResizeAsync("v", Size / 2, allowShrink: true, force: true);
        await FailsAsync(ErrorCode.VolumeInvalidated, old.Volume.RefreshAsync());
        await _server.Guests.DisconnectAsync(old);

        await _server.OpenAndWriteAsync(Name, kind);
    }

    /// <summary>The reader has the writer's address, so the server cannot distinguish them.</summary>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task An_absent_writer_keeps_its_lock_after_a_reader_has_closed_the_volume(bool isRestarted)
    {
        Export writer = await _server.OpenAndWriteAsync(Name, Remote);
        await _server.Guests.InterruptAsync(writer);
        if (isRestarted)
        {
            await _server.RestartAsync();
        }

        Export reader = await _server.OpenAsync(Name, Remote);
        await _server.Guests.DisconnectAsync(reader);
        Assert.Single(await _world.GetLockOwnersAsync());

        Export resumed = await _server.OpenAndWriteAsync(Name, Remote);
        await _server.Guests.DisconnectAsync(resumed);
        Assert.Empty(await _world.GetLockOwnersAsync());
    }

    [Fact]
    public async Task A_remote_writer_that_stays_away_stops_counting_as_a_user_but_keeps_its_lock()
    {
        Export writer = await _server.OpenAndWriteAsync(Name, Remote);
        await _server.Guests.InterruptAsync(writer);
        _world.SkipSeconds(40);
        await _server.WhenAllExportsClosedAsync();

        Assert.Empty(await _world.GetUsersAsync());
        Assert.Single(await _world.GetLockOwnersAsync());
        await _server.OpenAndWriteAsync(Name, Remote);
    }

    [Theory]
    [InlineData(Name, false)]
    [InlineData(Name, true)]
    [InlineData(Name + ":shared", false)]
    [InlineData(Name + ":shared", true)]
    public async Task The_next_server_reclaims_the_lock_for_an_idle_writer_unless_it_was_broken(
        string name,
        bool isBroken
    )
    {
        await _server.OpenAndWriteAsync(name, Local(1));
        await _server.RestartAsync();
        if (isBroken)
        {
            await Pool.BreakLockAsync("v");
            await Pool.BreakLockAsync("v");
        }

        await _server.Guests.InheritAsync(Endpoint).WaitAsync(Hang.Limit);

        ulong[] expected = isBroken ? [] : [_server.Client.Id];
        Assert.Equal(expected, (await _world.GetLockOwnersAsync()).Select(static owner => owner.ClientId));
    }

    [Fact]
    public async Task An_idle_process_holds_a_strict_lock_until_it_exits()
    {
        await Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true });
        await _server.OpenAndWriteAsync(Name, Local(1));
        await _server.RestartSlowlyAsync();
        await _server.Guests.InheritAsync(Endpoint).WaitAsync(Hang.Limit);
        await FailsAsync(ErrorCode.VolumeInUse, _world.TakeOverAsync());

        _server.Exited.Add(Local(1));
        await _server.WhenAllExportsClosedAsync();

        Assert.Empty(await _world.GetLockOwnersAsync());
        await _server.OpenAndWriteAsync(Name, Local(2));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task The_next_server_forgets_a_process_that_has_exited(bool isPurged)
    {
        Export export = await _server.OpenAndWriteAsync(Name, Local(1));
        await _server.RestartAsync();
        _server.Exited.Add(Local(1));
        if (isPurged)
        {
            await Pool.RemoveAsync("v", TimeSpan.Zero, force: true);
        }

        await _server.Guests.InheritAsync(Endpoint).WaitAsync(Hang.Limit);

        Assert.Null(await _server.Guests.FindInterruptedAsync(export.Guest, Name, default));
    }

    [Fact]
    public async Task The_shared_connections_of_an_unnamed_guest_use_one_export()
    {
        Export first = await _server.OpenAndWriteAsync(Name + ":shared", Remote);
        Export second = await _server.OpenAndWriteAsync(Name + ":shared", Remote);
        Assert.Same(first, second);
    }

    [Fact]
    public async Task A_displaced_loopback_client_that_is_killed_does_not_fence_the_new_writer()
    {
        NbdPeer loopback = new(Endpoint, "127.0.0.1");
        Export killed = await _server.OpenAndWriteAsync(Name, loopback);
        await _server.OpenAndWriteAsync(Name, loopback);
        await AssertFencedAsync(killed);
        await _server.Guests.InterruptAsync(killed);

        await _server.RestartAsync();
        await _server.OpenAndWriteAsync(Name, loopback);
    }

    [Theory]
    [InlineData(Name)]
    [InlineData(Name + ":guest=vm")]
    public async Task A_reader_with_the_identity_of_an_absent_guest_leaves_its_strict_lock(string name)
    {
        await Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true });
        await _server.OpenAndWriteAsync(name, Remote);
        await _server.RestartAsync();

        Export reader = await _server.OpenAsync(name, Remote);
        await _server.Guests.DisconnectAsync(reader);

        await FailsAsync(ErrorCode.VolumeInUse, _server.OpenAndWriteAsync(Name, Local(1)));
        await _server.OpenAndWriteAsync(name, Remote);
    }

    [Theory]
    [InlineData(Name)]
    [InlineData(Name + ":guest=vm")]
    public async Task A_reader_with_the_identity_of_an_absent_guest_leaves_its_fence(string name)
    {
        await _server.OpenAndWriteAsync(name, Remote);
        await _server.RestartAsync();
        await _server.OpenAndWriteAsync(Name, Local(1));

        Export reader = await _server.OpenAsync(name, Remote);
        _world.SkipSeconds(60);
        await _server.Guests.DisconnectAsync(reader);

        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(name, Remote));
    }

    [Fact]
    public async Task A_fenced_guest_that_is_still_connected_cannot_be_readmitted()
    {
        Export stale = await _server.OpenAndWriteAsync(Name, Remote);
        await Pool.BreakLockAsync("v");
        await AssertFencedAsync(stale);
        await stale.Volume.RefreshAsync();
        await FailsAsync(ErrorCode.VolumeInUse, Pool.ReadmitAsync("v", confirm: true), "stop it");

        await _server.RestartAsync();
        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, Remote));
    }

    [Fact]
    public async Task Breaking_a_free_lock_does_not_readmit_a_revoked_guest()
    {
        await Pool.Snapshots.CreateAsync("v", "s");
        await _server.OpenAndWriteAsync(Name, Remote);
        await Pool.Snapshots.RestoreAsync("v", "s", force: true);
        await Pool.BreakLockAsync("v");

        await _server.RestartAsync();
        await FailsAsync(ErrorCode.VolumeInvalidated, _server.OpenAsync(Name, Remote), "volume readmit data/v");
        await FailsAsync(ErrorCode.ConfirmationRequired, Pool.ReadmitAsync("v", confirm: false), Remote.Address);
        Assert.Equal(1, await Pool.ReadmitAsync("v", confirm: true));
    }

    [Fact]
    public async Task No_command_redirects_a_running_guest_to_the_volume_that_has_taken_its_name()
    {
        await _server.OpenAndWriteAsync(Name, Remote);
        await Pool.RenameAsync("v", "old");
        await Pool.CreateAsync("v", Size);
        await Pool.BreakLockAsync("v");
        await FailsAsync(ErrorCode.VolumeInUse, Pool.ReadmitAsync("v", confirm: true), "data/old");

        await _server.RestartAsync();
        await FailsAsync(ErrorCode.VolumeInvalidated, _server.OpenAsync(Name, Remote));
    }

    [Theory]
    [MemberData(nameof(KindsAndFlags))]
    public async Task A_client_is_bound_to_each_name_by_which_it_has_opened_a_volume(GuestKind kind, bool restarts)
    {
        await _server.OpenAndWriteAsync(Name, kind);
        await Pool.RenameAsync("v", "second");
        if (restarts)
        {
            await _server.RestartAsync();
        }

        await _server.OpenAsync("data/second", kind);
        await Pool.RenameAsync("second", "third");
        await Pool.CreateAsync("v", Size);
        await Pool.CreateAsync("second", Size);

        await _server.RestartAsync();
        await FailsAsync(ErrorCode.VolumeInvalidated, _server.OpenAsync(Name, kind));
        await FailsAsync(ErrorCode.VolumeInvalidated, _server.OpenAsync("data/second", kind));
    }

    [Fact]
    public async Task A_close_during_an_outage_releases_the_lock_afterwards()
    {
        Export export = await _server.OpenAndWriteAsync(Name, Local(1));
        CairnException outage = new(CairnStatus.Unreachable, "no monitor is reachable");
        _world.BeforeCommand = command =>
            command.Volume?.Close is null ? Task.CompletedTask : Task.FromException(outage);
        await _server.Guests.DisconnectAsync(export).WaitAsync(Hang.Limit);
        VolumeInfo info = await Pool.GetAsync("v");
        Assert.Single(Pool.GetLockOwners(info));

        _world.BeforeCommand = static _ => Task.CompletedTask;
        await UntilAsync(() => Pool.GetLockOwners(info).Count == 0);
    }

    /// <summary>These OSDs fence nothing, so the write waits until the server has seen the map.</summary>
    private static async Task AssertFencedAsync(Export export)
    {
        await export.Volume.Lost.WaitAsync(Hang.Limit);
        await FailsAsync(ErrorCode.VolumeFenced, WriteAsync(export));
    }
}
