using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Nbd.Tests.Devices;

public sealed class DeviceManagerTests : IAsyncLifetime
{
    private const string Name = "data/v";

    private static readonly TimeSpan Limit = VolumeTestContext.Limit;

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-nbd-").FullName;
    private readonly VolumeTestContext _world = new();
    private readonly FakeDriver _driver = new();
    private readonly List<DeviceManager> _started = [];
    private VolumeInfo _volume = null!;
    private TestServer _server = null!;
    private TestServer _otherHost = null!;

    public async ValueTask InitializeAsync()
    {
        await using Volume volume = await _world.CreateAsync(1 << 20);
        _volume = volume.Info;
        _server = new TestServer(_world);
        _otherHost = new TestServer(_world, "hv2");
    }

    public async ValueTask DisposeAsync()
    {
        await _server.DisposeAsync();
        await _otherHost.DisposeAsync();
        _driver.Dispose();
        await _world.DisposeAsync();

        // A resumed device is served before its symlink has been created.
        await Task.WhenAll(_started.Select(devices => devices.WhenResumedAsync(_volume))).WaitAsync(Limit);
        Directory.Delete(_directory, recursive: true);
    }

    [Fact]
    public async Task Attaching_a_volume_repeatedly_creates_only_one_device()
    {
        DeviceManager devices = Start();
        DeviceStatus first = await AttachAsync(devices);
        Assert.Equal((Path.Combine(_directory, Name), 1 << 20, ""), (first.Path, first.Size, first.Problem));
        Assert.Equal(first, await AttachAsync(devices));
        Assert.Equal([first], devices.List());
        Assert.Equal(1, _driver.SocketsOffered);
        AttachException error = await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, isReadOnly: true));
        ErrorAssert.Is(ErrorCode.VolumeAttached, error);

        await devices.DetachAsync(Name, force: false).WaitAsync(Limit);
        Assert.Empty(await _world.GetUsersAsync());
    }

    [Fact]
    public async Task A_volume_locked_by_another_host_is_attached_only_with_take()
    {
        DeviceManager devices = Start();
        await LockOnOtherHostAsync();
        await _otherHost.RestartSlowlyAsync();

        await FailsAsync(ErrorCode.VolumeInUse, AttachAsync(devices), Name, "hv2", "break-lock");
        Assert.Equal(0, _driver.SocketsOffered);
        Assert.Empty(await _world.GetUsersAsync());

        await AttachAsync(devices, take: true);
        Assert.Equal(1, _driver.SocketsOffered);
        await AssertLockedByThisProcessAsync();
    }

    [Fact]
    public async Task A_rebooted_host_reclaims_its_own_lock_without_confirmation()
    {
        await LockAsync(_server.CreateDeviceVolumes("earlier boot"), Name);
        await _server.RestartAsync();

        await AttachAsync(Start());

        await AssertLockedByThisProcessAsync();
    }

    [Fact]
    public async Task The_lock_of_another_process_on_this_host_is_not_taken_without_confirmation()
    {
        await using Volume other = await _world.Pool.OpenAsync("v");
        await other.AcquireLockAsync().WaitAsync(Limit);

        await FailsAsync(ErrorCode.VolumeInUse, AttachAsync(Start()));
    }

    [Fact]
    public async Task Two_hosts_attach_a_volume_only_if_both_share_it()
    {
        const string Shared = Name + ":shared";
        DeviceManager devices = Start();
        Task AttachSharedAsync() => devices.AttachAsync(Shared, isReadOnly: false, takeOver: false, default);

        Export exclusive = await LockOnOtherHostAsync();
        await FailsAsync(ErrorCode.VolumeInUse, AttachSharedAsync());
        await _otherHost.Guests.DisconnectAsync(exclusive);

        await LockOnOtherHostAsync(Shared);
        await FailsAsync(ErrorCode.VolumeInUse, AttachAsync(devices));
        await AttachSharedAsync();
        Assert.Equal(2, (await _world.GetLockOwnersAsync()).Count);
    }

    [Fact]
    public async Task Attaching_a_volume_displaces_an_NBD_client_that_has_not_reconnected()
    {
        Export client = await _server.OpenAndWriteAsync(Name, Remote);
        await _server.Guests.InterruptAsync(client);
        _world.SkipSeconds(40);
        await _server.WhenAllExportsClosedAsync();
        await _server.RestartAsync();

        DeviceManager devices = Start();
        await AttachAsync(devices);
        await devices.DetachAsync(Name, force: false).WaitAsync(Limit);

        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, Remote));
    }

    /// <summary>Its server may only be cut off from the monitors.</summary>
    [Fact]
    public async Task The_NBD_client_of_a_silent_server_is_displaced_only_with_take()
    {
        await _server.OpenAndWriteAsync(Name, Local(1));
        await _server.RestartSlowlyAsync();

        DeviceManager devices = Start();
        await FailsAsync(ErrorCode.VolumeInUse, AttachAsync(devices));
        await AttachAsync(devices, take: true);

        await FailsAsync(ErrorCode.VolumeFenced, _server.OpenAndWriteAsync(Name, Local(1)));
    }

    [Fact]
    public async Task A_device_in_use_is_detached_only_by_force_and_stays_detached()
    {
        DeviceManager devices = Start();
        await AttachAsync(devices);
        _driver.IsInUse = true;
        AttachException error = await Assert.ThrowsAsync<AttachException>(() =>
            devices.DetachAsync(Name, force: false).WaitAsync(Limit)
        );
        ErrorAssert.Is(ErrorCode.VolumeMounted, error);
        Assert.False(_driver.IsDisconnected);

        await devices.DetachAsync(Name, force: true).WaitAsync(Limit);
        Assert.True(_driver.IsDisconnected);
        Assert.Equal(ErrorCode.VolumeMounted, Assert.Single(devices.List()).Code);
        await Assert.ThrowsAsync<AttachException>(() => devices.DetachAsync(Name, force: true).WaitAsync(Limit));

        // The next process does not revive it.
        DeviceManager next = Start();
        Assert.Equal(ErrorCode.VolumeMounted, Assert.Single(next.List()).Code);
        Assert.Equal(1, _driver.SocketsOffered);
    }

    [Fact]
    public async Task A_device_stays_attached_if_the_caller_has_given_up()
    {
        DeviceManager devices = Start();
        await AttachAsync(devices);
        await Assert.ThrowsAsync<OperationCanceledException>(() =>
            devices.DetachAsync(Name, force: false, "", new(canceled: true))
        );
        Assert.Null(Assert.Single(devices.List()).Code);
    }

    [Fact]
    public async Task A_device_can_be_detached_while_the_cluster_is_down()
    {
        _driver.SimulateExistingDevice(CreateBackend().ToString(), staleSocket: null);
        DeviceManager devices = Start(cluster: new TaskCompletionSource<DeviceVolumeProvider>().Task);
        Assert.Equal(ErrorCode.Unavailable, Assert.Single(devices.List()).Code);
        await devices.DetachAsync(Name, force: true).WaitAsync(Limit);
        Assert.True(_driver.IsDisconnected);
        Assert.Empty(devices.List());
    }

    /// <summary>Each would run its own file system.</summary>
    [Fact]
    public async Task An_attached_device_and_NBD_clients_cannot_write_to_the_same_volume()
    {
        DeviceManager devices = Start();
        Export client = await _server.OpenAndWriteAsync(Name, Local(1));
        await FailsAsync(ErrorCode.VolumeInUse, AttachAsync(devices, take: true), "NBD");
        await AttachAsync(devices, isReadOnly: true);
        await devices.DetachAsync(Name, force: false).WaitAsync(Limit);

        await _server.Guests.DisconnectAsync(client);
        await AttachAsync(devices);
        await AttachAsync(devices); // Attaching again changes nothing.
        client = await _server.OpenAsync(Name, Local(1));
        await FailsAsync(ErrorCode.VolumeAttached, WriteAsync(client), "cairn volume detach");
        await devices.DetachAsync(Name, force: false).WaitAsync(Limit);
        await WriteAsync(client);
    }

    [Fact]
    public async Task Devices_of_the_previous_process_exclude_NBD_clients_before_they_are_resumed()
    {
        await LeaveDeviceAsync();
        TaskCompletionSource<DeviceVolumeProvider> cluster = new(TaskCreationOptions.RunContinuationsAsynchronously);
        DeviceManager devices = Start(cluster: cluster.Task);

        // The device can be resumed only after the client has begun to wait for it.
        Task WaitForDeviceAsync(VolumeInfo volume)
        {
            Task resumed = devices.WhenResumedAsync(volume);
            Assert.False(resumed.IsCompleted);
            cluster.SetResult(_server.CreateDeviceVolumes());
            return resumed;
        }

        ExportManager exports = new(_server.Exports.Resolver, _server.Guests, NullLogger.Instance)
        {
            WaitForDeviceAsync = WaitForDeviceAsync,
        };
        Export client = await exports.OpenAsync(Name, Local(1), default).WaitAsync(Limit);

        await FailsAsync(ErrorCode.VolumeAttached, WriteAsync(client));
        Assert.Equal(NbdError.None, await WriteDeviceAsync());
    }

    [Fact]
    public async Task Detach_returns_only_after_the_lock_is_released()
    {
        DeviceManager devices = Start();
        await AttachAsync(devices);
        TaskCompletionSource released = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task closing = DelayCloses(until: released.Task);
        Task detached = devices.DetachAsync(Name, force: false);
        await closing.WaitAsync(Limit);
        Assert.False(detached.IsCompleted);
        released.SetResult();
        await detached.WaitAsync(Limit);
        Assert.Empty(await _world.GetLockOwnersAsync());
    }

    /// <summary>The clock stands still, so not even a timeout can end a wait for the cluster.</summary>
    [Fact]
    public async Task A_forced_detach_does_not_wait_for_the_lock_to_be_released()
    {
        DeviceManager devices = Start(new FakeTimeProvider());
        await AttachAsync(devices);
        TaskCompletionSource released = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _ = DelayCloses(until: released.Task);

        await devices.DetachAsync(Name, force: true).WaitAsync(Limit);

        Assert.True(_driver.IsDisconnected);
        await AssertLockedByThisProcessAsync();
        released.SetResult();
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task The_next_process_disconnects_a_device_whose_volume_was_removed_or_shrunk(bool isRemoved)
    {
        await LeaveDeviceAsync();
        _driver.IsInUse = true;
        if (isRemoved)
        {
            await _world.Pool.RemoveAsync("v", force: true);
        }
        else
        {
            await _world.Pool.ResizeAsync("v", 1 << 19, allowShrink: true, force: true);
        }

        DeviceManager devices = Start();

        await UntilAsync(() => _driver.IsDisconnected);
        Assert.Equal(ErrorCode.VolumeMounted, Assert.Single(devices.List()).Code);
    }

    [Fact]
    public async Task The_next_process_resumes_existing_devices()
    {
        await LeaveDeviceAsync();

        DeviceManager devices = Start();

        Assert.Equal(NbdError.None, await ReadDeviceAsync());
        await FailsAsync(ErrorCode.VolumeAttached, _server.OpenAndWriteAsync(Name, Local(1)));
        Assert.Equal(NbdError.None, await WriteDeviceAsync());
        Assert.Equal(FakeDriver.Device, (await AttachAsync(devices)).Number);
        await AssertLockedByThisProcessAsync();
    }

    /// <summary>The attempt is retried, and an export left open each time would never release the volume.</summary>
    [Fact]
    public async Task A_failed_attempt_to_resume_a_device_keeps_its_lock_and_leaves_nothing_open()
    {
        await LeaveDeviceAsync();
        DeviceVolumeProvider volumes = _server.CreateDeviceVolumes();
        CairnException outage = new(CairnStatus.Unreachable, "no monitor is reachable");
        _world.BeforeCommand = command =>
            command.Volume?.Open is null ? Task.CompletedTask : Task.FromException(outage);
        await Assert.ThrowsAsync<CairnException>(() => volumes.ResumeAsync(CreateBackend(), default));

        _world.BeforeCommand = static _ => Task.CompletedTask;
        Export export = await volumes.ResumeAsync(CreateBackend(), default).WaitAsync(Limit);
        await WriteAsync(export);
        await volumes.CloseAsync(export).WaitAsync(Limit);

        Assert.Empty(await _world.GetUsersAsync());
    }

    [Fact]
    public async Task A_device_fails_if_its_volume_was_taken_over_between_processes()
    {
        await LeaveDeviceAsync();
        await LockOnOtherHostAsync();

        DeviceManager devices = Start();

        Assert.Equal(NbdError.NotPermitted, await ReadDeviceAsync());
        await FailsAsync(ErrorCode.VolumeFenced, AttachAsync(devices, take: true));
        Assert.Equal(ErrorCode.VolumeFenced, Assert.Single(devices.List()).Code);
        Assert.Equal("hv2", Assert.Single(await _world.GetLockOwnersAsync()).Host);
    }

    [Fact]
    public async Task A_writable_device_fails_if_the_monitors_have_no_record_of_its_lock()
    {
        _driver.SimulateExistingDevice(CreateBackend().ToString(), staleSocket: null);
        Start();
        Assert.Equal(NbdError.NotPermitted, await ReadDeviceAsync());
    }

    /// <summary>By then the volume may be unlocked, or this same host may have locked it for another user.</summary>
    [Fact]
    public async Task A_device_that_lost_its_lock_stays_lost_in_the_next_process()
    {
        DeviceManager devices = Start();
        await AttachAsync(devices);
        Volume rival = await _world.TakeOverAsync();
        await rival.DisposeAsync();
        await _world.Pool.BreakLockAsync("v");
        await StopAsync(devices);

        DeviceManager next = Start();

        Assert.Equal(NbdError.NotPermitted, await ReadDeviceAsync());
        await FailsAsync(ErrorCode.VolumeFenced, AttachAsync(next));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_snapshot_is_attached_read_only_without_the_lock_and_detached_by_name_or_ID(bool byName)
    {
        VolumeSnapshot created = await _world.Pool.Snapshots.CreateAsync("v", "monday").WaitAsync(Limit);
        await LockOnOtherHostAsync();
        DeviceManager devices = Start();
        DeviceStatus status = await devices
            .AttachAsync($"{Name}@monday", false, false, CancellationToken.None)
            .WaitAsync(Limit);
        Assert.Equal(
            CreateBackend() with
            {
                Volume = $"{Name}@monday",
                IsReadOnly = true,
                Snapshot = created.Id,
            },
            status.Backend
        );
        Assert.NotEqual(CreateBackend().Key, status.Backend.Key);
        Assert.Equal(
            $"/dev/nbd{FakeDriver.Device}",
            new FileInfo(Path.Combine(_directory, $"{Name}@monday")).LinkTarget
        );
        Assert.Equal([status], devices.List());
        Assert.Equal(NbdError.None, (await _driver.SendRequestAsync(CommandCode.Read, 0, 4096).WaitAsync(Limit)).Error);

        ErrorAssert.Is(
            ErrorCode.VolumeNotAttached,
            await Assert.ThrowsAsync<AttachException>(() => devices.DetachAsync(Name, false))
        );
        await devices.DetachAsync(byName ? $"{Name}@monday" : $"{Name}@{created.Id}", force: false).WaitAsync(Limit);
        Assert.Empty(devices.List());
    }

    [Theory]
    [InlineData("vms/db-1.x", true)]
    [InlineData(".vms/db@2026-12-26T14:00+01", true)]
    [InlineData("../sda", false)]
    [InlineData("./db", false)]
    [InlineData("vms/..", false)]
    [InlineData("vms/a/b", false)]
    [InlineData("/db", false)]
    [InlineData("vms/db 2 00ff ro", false)]
    [InlineData("vms/db\n", false)]
    public void Only_a_plain_pool_and_volume_name_is_safe(string name, bool isSafe) =>
        Assert.Equal(isSafe, (CreateBackend() with { Volume = name }).HasSafeName);

    [Fact]
    public async Task A_guests_device_is_neither_given_to_another_guest_nor_detached_by_one_or_by_hand()
    {
        DeviceManager devices = Start();
        await AttachAsync(devices, new Guest("a"));
        ErrorAssert.Is(
            ErrorCode.VolumeAttached,
            await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, new Guest("b")))
        );
        ErrorAssert.Is(ErrorCode.VolumeAttached, await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices)));
        ErrorAssert.Is(
            ErrorCode.VolumeMounted,
            await Assert.ThrowsAsync<AttachException>(() => devices.DetachAsync(Name, force: false))
        );
        await devices.ReleaseAsync("b", "");
        Assert.False(_driver.IsDisconnected);
        await devices.ReleaseAsync("a", "");
        Assert.True(_driver.IsDisconnected);
    }

    [Fact]
    public async Task A_guest_does_not_get_another_volume_that_has_taken_its_disks_name()
    {
        DeviceManager devices = Start();
        Guest guest = new("a", Serial: new string('f', 20));
        await FailsAsync(ErrorCode.VolumeNotFound, AttachAsync(devices, guest, true));
        await AttachAsync(devices, guest with { Serial = _volume.Serial });
    }

    [Fact]
    public async Task A_guest_cannot_arrive_without_the_serial_of_its_volume()
    {
        await LockOnOtherHostAsync();

        await FailsAsync(ErrorCode.InvalidArgument, AttachAsync(Start(), new Guest("a", IsIncoming: true)), "serial");
    }

    [Theory]
    [InlineData(Name, true)]
    [InlineData(Name + ":shared", false)]
    public async Task A_stale_guest_cannot_migrate_to_a_device_that_another_guest_already_uses(
        string name,
        bool isReadOnly
    )
    {
        DeviceManager devices = Start();
        Task AttachHereAsync(Guest guest) =>
            devices.AttachAsync(name, isReadOnly, takeOver: false, CancellationToken.None, guest).WaitAsync(Limit);

        DeviceVolumeProvider otherHost = _otherHost.CreateDeviceVolumes();
        ExportRequest request = await otherHost.FindAsync(name, isReadOnly, guest: null, default).WaitAsync(Limit);
        Export source = await otherHost.OpenAsync(request, default).WaitAsync(Limit);
        if (!isReadOnly)
        {
            await source.AdmitWriterAsync().WaitAsync(Limit);
        }

        await AttachHereAsync(new Guest("resident"));
        await AttachHereAsync(new Guest("current", IsIncoming: true, _volume.Serial));
        await _world.Pool.FenceAsync("v", "hv2").WaitAsync(Limit);

        Task arriving = AttachHereAsync(new Guest("stale", IsIncoming: true, _volume.Serial));
        await FailsAsync(ErrorCode.Refused, arriving, "hv2");
    }

    [Fact]
    public async Task An_arriving_guest_cannot_break_the_lock()
    {
        await LockOnOtherHostAsync();
        Guest guest = new("a", IsIncoming: true, _volume.Serial);

        Task arriving = Start().AttachAsync(Name, isReadOnly: false, takeOver: true, CancellationToken.None, guest);

        await FailsAsync(ErrorCode.InvalidArgument, arriving.WaitAsync(Limit), "--break-lock");
        Assert.Equal("hv2", Assert.Single(await _world.GetLockOwnersAsync()).Host);
    }

    [Fact]
    public async Task A_read_only_device_stays_until_its_last_guest_has_stopped()
    {
        DeviceManager devices = Start();
        await AttachAsync(devices, new Guest("a"), isReadOnly: true);
        await AttachAsync(devices, new Guest("b"), isReadOnly: true);
        await devices.ReleaseAsync("a", "");
        Assert.False(_driver.IsDisconnected);
        await devices.ReleaseAsync("b", "");
        Assert.True(_driver.IsDisconnected);
    }

    [Fact]
    public async Task A_guest_starts_only_if_no_other_host_runs_it_and_arrives_only_if_one_does()
    {
        DeviceManager devices = Start();
        await FailsAsync(
            ErrorCode.Refused,
            AttachAsync(devices, new Guest("a", IsIncoming: true, Serial: _volume.Serial))
        );

        await LockOnOtherHostAsync();
        await FailsAsync(ErrorCode.VolumeInUse, AttachAsync(devices, new Guest("a")), "hv2");

        await _otherHost.RestartSlowlyAsync();
        Assert.Equal("", (await AttachAsync(devices, new Guest("a"))).Problem);
    }

    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)]
    [InlineData(true, true)]
    public async Task An_arriving_guest_takes_the_lock_at_its_first_write_but_only_from_its_old_host(
        bool hasIntruder,
        bool areServersRestarted
    )
    {
        Export source = await LockOnOtherHostAsync();
        DeviceManager devices = Start();
        await AttachAsync(devices, new Guest("a", IsIncoming: true, Serial: _volume.Serial));
        if (areServersRestarted)
        {
            await StopAsync(devices);
            await _otherHost.RestartAsync();
            source = await _otherHost.CreateDeviceVolumes().ResumeAsync(CreateBackend(), default).WaitAsync(Limit);
            Start();
        }

        Assert.Equal(NbdError.None, await ReadDeviceAsync());
        await WriteAsync(source);
        Assert.Equal("hv2", Assert.Single(await _world.GetLockOwnersAsync()).Host);
        if (hasIntruder)
        {
            await _world.TakeOverAsync();
        }

        Assert.Equal(hasIntruder ? NbdError.NotPermitted : NbdError.None, await WriteDeviceAsync());
        Assert.Equal(hasIntruder ? "rival" : "host", Assert.Single(await _world.GetLockOwnersAsync()).Host);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task An_idle_arriving_guest_gets_the_lock_that_was_released_while_its_server_was_down(bool hasExpired)
    {
        Export source = await LockOnOtherHostAsync();
        DeviceManager devices = Start();
        await AttachAsync(devices, new Guest("a", IsIncoming: true, Serial: _volume.Serial));
        CairnClient stopped = _server.Client;
        await StopAsync(devices);
        if (hasExpired)
        {
            _world.Expire(stopped);
        }

        await _otherHost.Guests.DisconnectAsync(source);
        Start();

        Assert.Equal(NbdError.None, await ReadDeviceAsync());
        await AssertLockedByThisProcessAsync();
        Assert.Equal(NbdError.None, await WriteDeviceAsync());
    }

    [Fact]
    public async Task A_read_only_device_drops_its_cache_when_a_writer_gets_or_loses_the_lock()
    {
        await AttachReadOnlyAsync(Start());

        Task dropped = _driver.FillCache();
        await using Volume writer = await _world.TakeOverAsync();
        await dropped.WaitAsync(Limit);

        dropped = _driver.FillCache();
        await _world.Pool.BreakLockAsync("v").WaitAsync(Limit);
        await dropped.WaitAsync(Limit);
    }

    [Fact]
    public async Task A_read_only_device_drops_its_cache_when_a_loss_is_accepted()
    {
        await AttachReadOnlyAsync(Start());
        LossRecordUnfound loss = new() { Pg = $"{VolumeTestContext.PoolId}.0", Count = 1 };

        Task dropped = _driver.FillCache();
        _world.Execute(new Command { LossRecordUnfound = loss });

        await dropped.WaitAsync(Limit);
    }

    [Fact]
    public async Task A_read_only_device_drops_its_cache_when_its_server_has_restarted()
    {
        DeviceManager devices = Start();
        await AttachReadOnlyAsync(devices);
        await StopAsync(devices);

        Task dropped = _driver.FillCache();
        Start();

        await dropped.WaitAsync(Limit);
    }

    [Fact]
    public async Task A_read_only_device_drops_its_cache_when_it_is_fenced()
    {
        await AttachReadOnlyAsync(Start());
        DeviceVolumeProvider volumes = _server.CreateDeviceVolumes();
        Export export = await volumes.ResumeAsync(CreateBackend() with { IsReadOnly = true }, default).WaitAsync(Limit);

        Task dropped = _driver.FillCache();
        export.Volume.RequiredHandle.Invalidate("the host was fenced");

        await dropped.WaitAsync(Limit);
        Assert.NotEqual(NbdError.None, await ReadDeviceAsync());
    }

    /// <summary>Attaches the volume, and waits for the drop of the cache with which every read-only device starts.</summary>
    private async Task AttachReadOnlyAsync(DeviceManager devices)
    {
        Task dropped = _driver.FillCache();
        await AttachAsync(devices, isReadOnly: true);
        await dropped.WaitAsync(Limit);
    }

    private static Task<DeviceStatus> AttachAsync(DeviceManager devices, Guest guest, bool isReadOnly = false) =>
        devices.AttachAsync(Name, isReadOnly, takeOver: false, CancellationToken.None, guest).WaitAsync(Limit);

    private static Task<DeviceStatus> AttachAsync(DeviceManager devices, bool isReadOnly = false, bool take = false) =>
        devices.AttachAsync(Name, isReadOnly, take, CancellationToken.None).WaitAsync(Limit);

    private DeviceBackendId CreateBackend() => new(Name, VolumeTestContext.PoolId, _volume.Id, IsReadOnly: false);

    private static async Task<Export> LockAsync(DeviceVolumeProvider volumes, string name)
    {
        ExportRequest request = await volumes.FindAsync(name, isReadOnly: false, guest: null, default).WaitAsync(Limit);
        Export export = await volumes.OpenAsync(request, default).WaitAsync(Limit);
        await export.AdmitWriterAsync().WaitAsync(Limit);
        return export;
    }

    private Task<Export> LockOnOtherHostAsync(string name = Name) => LockAsync(_otherHost.CreateDeviceVolumes(), name);

    private async Task AssertLockedByThisProcessAsync()
    {
        NamespaceLockOwner owner = Assert.Single(await _world.GetLockOwnersAsync());
        Assert.Equal(_server.Client.Id, owner.ClientId);
    }

    private async Task<NbdError> ReadDeviceAsync()
    {
        (NbdError error, _) = await _driver.SendRequestAsync(CommandCode.Read, 0, 512).WaitAsync(Limit);
        return error;
    }

    private async Task<NbdError> WriteDeviceAsync()
    {
        (NbdError error, _) = await _driver.SendRequestAsync(CommandCode.Write, 0, 512, new byte[512]).WaitAsync(Limit);
        return error;
    }

    /// <summary>Holds back the commands that close a volume.</summary>
    /// <returns>A task that completes when the first one has been sent.</returns>
    private Task DelayCloses(Task until)
    {
        TaskCompletionSource sent = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _world.BeforeCommand = async command =>
        {
            if (command.Volume?.Close is not null)
            {
                sent.TrySetResult();
                await until;
            }
        };
        return sent.Task;
    }

    /// <summary>Attaches the volume in a process that then stops.</summary>
    private async Task LeaveDeviceAsync()
    {
        DeviceManager devices = Start();
        await AttachAsync(devices);
        await StopAsync(devices);
    }

    /// <summary>Replaces the process by one that has not started to serve devices yet.</summary>
    private async Task StopAsync(DeviceManager devices)
    {
        await _server.RestartAsync();
        await devices.WhenStoppedAsync();
        _driver.BreakSocket();
    }

    /// <summary>Starts serving devices.</summary>
    /// <param name="cluster">Completes when the cluster responds. By default, it does so at once.</param>
    private DeviceManager Start(TimeProvider? time = null, Task<DeviceVolumeProvider>? cluster = null)
    {
        time ??= TimeProvider.System;
        cluster ??= Task.FromResult(_server.CreateDeviceVolumes());
        DeviceContext host = new(_driver, new RequestBudget(1 << 20), time, NullLogger.Instance, _server.Stopping);
        DeviceSymlinkManager links = new(_directory, "/no-udev", static _ => { }, time, NullLogger.Instance);
        DeviceManager devices = new(host, links, new DeviceMarkers(_directory), cluster);
        devices.Start();
        _started.Add(devices);
        return devices;
    }
}
