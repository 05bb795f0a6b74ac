using Cairn.Client;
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
    private readonly CancellationTokenSource _stopping = new();
    private readonly LocalWriterRegistry _writers = new();
    private Volume? _volume;
    private FakeDeviceVolumeProvider? _cluster;

    public async ValueTask InitializeAsync()
    {
        _volume = await _world.CreateAsync(1 << 20);
        _cluster = new FakeDeviceVolumeProvider(_volume);
    }

    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        _driver.Dispose();
        await _volume!.DisposeAsync();
        await _world.DisposeAsync();
        Directory.Delete(_directory, recursive: true);
    }

    [Fact]
    public async Task Attaching_a_volume_repeatedly_creates_only_one_device()
    {
        DeviceManager devices = Start(_cluster!);
        DeviceStatus first = await AttachAsync(devices);
        Assert.Equal((Path.Combine(_directory, Name), 1 << 20, ""), (first.Path, first.Size, first.Problem));
        Assert.Equal(first, await AttachAsync(devices));
        Assert.Equal([first], devices.List());
        Assert.Equal(1, _driver.SocketsOffered);
        AttachException error = await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, isReadOnly: true));
        ErrorAssert.Is(ErrorCode.VolumeAttached, error);
        Assert.Equal(2, _cluster!.CloseCount); // It was opened three times, and the device keeps one reference.
    }

    [Fact]
    public async Task A_volume_locked_by_another_host_is_attached_only_with_take()
    {
        DeviceManager devices = Start(_cluster!);
        _cluster!.LockConflict = "is locked by client.b on b";
        AttachException error = await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices));
        ErrorAssert.Is(ErrorCode.VolumeInUse, error, $"{Name}", "client.b", "--break-lock");
        Assert.Equal((0, 1), (_driver.SocketsOffered, _cluster.CloseCount));
        await AttachAsync(devices, take: true);
        Assert.Equal(1, _driver.SocketsOffered);
    }

    [Fact]
    public async Task A_device_in_use_is_detached_only_by_force_and_stays_detached()
    {
        DeviceManager devices = Start(_cluster!);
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
        DeviceManager next = Start(_cluster!);
        Assert.Equal(ErrorCode.VolumeMounted, Assert.Single(next.List()).Code);
        Assert.Equal(1, _driver.SocketsOffered);
    }

    [Fact]
    public async Task A_device_stays_attached_if_the_caller_has_given_up()
    {
        DeviceManager devices = Start(_cluster!);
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
        DeviceManager devices = Start(cluster: null);
        Assert.Equal(ErrorCode.Unavailable, Assert.Single(devices.List()).Code);
        await devices.DetachAsync(Name, force: true).WaitAsync(Limit);
        Assert.True(_driver.IsDisconnected);
        Assert.Empty(devices.List());
    }

    /// <summary>Each would run its own file system, and the cluster would admit both as the same process.</summary>
    [Fact]
    public async Task An_attached_device_and_NBD_clients_cannot_write_to_the_same_volume()
    {
        DeviceManager devices = Start(_cluster!);
        VolumeClient client = new(_volume!, static () => null);
        Assert.True(_writers.TryAddClient(client));
        AttachException error = await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, take: true));
        ErrorAssert.Is(ErrorCode.VolumeInUse, error, "NBD");
        await AttachAsync(devices, isReadOnly: true);
        await devices.DetachAsync(Name, force: false).WaitAsync(Limit);

        _writers.RemoveClient(client);
        await AttachAsync(devices);
        await AttachAsync(devices); // Attaching again changes nothing.
        Assert.False(_writers.TryAddClient(client));
        await devices.DetachAsync(Name, force: false).WaitAsync(Limit);
        Assert.True(_writers.TryAddClient(client));
    }

    [Fact]
    public void Devices_of_the_previous_process_exclude_NBD_clients_before_the_cluster_responds()
    {
        _driver.SimulateExistingDevice(CreateBackend().ToString(), staleSocket: null);
        Start(cluster: null);
        Assert.False(_writers.TryAddClient(new VolumeClient(_volume!, static () => null)));
    }

    [Fact]
    public async Task Detach_returns_only_after_the_lock_is_released()
    {
        DeviceManager devices = Start(_cluster!);
        await AttachAsync(devices);
        TaskCompletionSource released = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _cluster!.ReleaseGate = released.Task;
        Task detached = devices.DetachAsync(Name, force: false);
        await _cluster.Closing.WaitAsync(Limit);
        Assert.False(detached.IsCompleted);
        released.SetResult();
        await detached.WaitAsync(Limit);
        Assert.Equal(1, _cluster.CloseCount);
    }

    /// <summary>The clock stands still, so not even a timeout can end a wait for the cluster.</summary>
    [Fact]
    public async Task A_forced_detach_does_not_wait_for_the_lock_to_be_released()
    {
        DeviceManager devices = Start(_cluster!, new FakeTimeProvider());
        await AttachAsync(devices);
        TaskCompletionSource released = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _cluster!.ReleaseGate = released.Task;

        await devices.DetachAsync(Name, force: true).WaitAsync(Limit);

        Assert.True(_driver.IsDisconnected);
        Assert.Equal(0, _cluster.CloseCount);
        released.SetResult();
    }

    [Fact]
    public async Task The_next_process_disconnects_a_device_whose_volume_was_removed()
    {
        _driver.SimulateExistingDevice(CreateBackend().ToString(), staleSocket: null);
        _driver.IsInUse = true;
        _cluster!.IsRemoved = true;
        DeviceManager devices = Start(_cluster);
        using CancellationTokenSource limit = new(Limit);
        while (!_driver.IsDisconnected)
        {
            limit.Token.ThrowIfCancellationRequested();
            await Task.Yield();
        }

        Assert.Equal(ErrorCode.VolumeMounted, Assert.Single(devices.List()).Code);
    }

    [Fact]
    public async Task The_next_process_resumes_existing_devices()
    {
        _driver.SimulateExistingDevice(CreateBackend().ToString(), staleSocket: null);
        DeviceManager devices = Start(_cluster!);
        Assert.Equal(NbdError.None, (await _driver.SendRequestAsync(CommandCode.Read, 0, 4096).WaitAsync(Limit)).Error);
        Assert.Equal(FakeDriver.Device, (await AttachAsync(devices)).Number);
    }

    /// <summary>The attempt is retried, and an export left open each time would never release the volume.</summary>
    [Fact]
    public void The_export_is_closed_if_the_lock_cannot_be_acquired_yet()
    {
        _driver.SimulateExistingDevice(CreateBackend().ToString(), staleSocket: null);
        _cluster!.Outage = new CairnException(CairnStatus.Unreachable, "no monitor is reachable");
        Start(_cluster);
        Assert.Equal((1, 0), (_cluster.CloseCount, _driver.SocketsOffered));
    }

    [Fact]
    public async Task A_device_fails_if_its_volume_was_taken_over_between_processes()
    {
        _driver.SimulateExistingDevice(CreateBackend().ToString(), staleSocket: null);
        _cluster!.LockConflict = "is locked by client.b on b";
        DeviceManager devices = Start(_cluster);
        Assert.Equal(
            NbdError.NotPermitted,
            (await _driver.SendRequestAsync(CommandCode.Read, 0, 4096).WaitAsync(Limit)).Error
        );
        DeviceStatus state = Assert.Single(devices.List());
        ErrorAssert.Is(ErrorCode.VolumeFenced, state.Code, state.Problem, "client.b");
        AttachException error = await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, take: true));
        ErrorAssert.Is(ErrorCode.VolumeFenced, error);
        Assert.NotNull(_cluster.LockConflict); // The lock was not reclaimed.
    }

    /// <summary>By then the volume may be unlocked, or this same host may have locked it for another user.</summary>
    [Fact]
    public async Task A_device_that_lost_its_lock_stays_lost_in_the_next_process()
    {
        DeviceManager devices = Start(_cluster!);
        await AttachAsync(devices);
        await _volume!.AcquireLockAsync().WaitAsync(Limit);
        await _world.TakeOverAsync();
        string mark = Path.Combine(_directory, "lost", $"nbd{FakeDriver.Device}");
        using (CancellationTokenSource limit = new(Limit))
        {
            while (!File.Exists(mark))
            {
                limit.Token.ThrowIfCancellationRequested();
                await Task.Yield();
            }
        }

        Volume reopened = await _world.Pool.OpenAsync("v").WaitAsync(Limit);
        DeviceManager next = Start(new FakeDeviceVolumeProvider(reopened));
        Assert.Equal(ErrorCode.VolumeFenced, Assert.Single(next.List()).Code);
        await reopened.DisposeAsync();
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_snapshot_is_attached_read_only_without_the_lock_and_detached_by_name_or_ID(bool byName)
    {
        VolumeSnapshot created = await _world.Pool.Snapshots.CreateAsync("v", "monday").WaitAsync(Limit);
        await using Volume snapshot = await _world.Pool.Snapshots.OpenAsync("v", "monday").WaitAsync(Limit);
        DeviceManager devices = Start(
            new FakeDeviceVolumeProvider(snapshot) { LockConflict = "is locked by client.b on b" }
        );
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
        DeviceManager devices = Start(_cluster!);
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
        DeviceManager devices = Start(_cluster!);
        Guest guest = new("a", ExpectedId: "ffff");
        ErrorAssert.Is(
            ErrorCode.VolumeNotFound,
            await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, guest, true))
        );
        await AttachAsync(devices, guest with { ExpectedId = _volume!.Info.Id[..20] });
    }

    [Fact]
    public async Task A_read_only_device_stays_until_its_last_guest_has_stopped()
    {
        DeviceManager devices = Start(_cluster!);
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
        DeviceManager devices = Start(_cluster!);
        ErrorAssert.Is(
            ErrorCode.Refused,
            await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, new Guest("a", true)))
        );
        _cluster!.OtherWriters = [new() { Client = new() { Host = "hv2" } }];
        ErrorAssert.Is(
            ErrorCode.VolumeInUse,
            await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, new Guest("a"))),
            "hv2"
        );
        _cluster.OtherWriters = [];
        _cluster.LockConflict = "is locked by a host that has crashed";
        Assert.Equal("", (await AttachAsync(devices, new Guest("a"))).Problem);
    }

    [Theory]
    [InlineData("")]
    [InlineData("third")]
    public async Task An_arriving_guest_takes_the_lock_at_its_first_write_but_only_from_its_old_host(string intruder)
    {
        await using Volume source = await _world.TakeOverAsync("source");
        _cluster!.OtherWriters = [new()];
        await AttachAsync(Start(_cluster), new Guest("a", IsIncoming: true));
        Assert.Equal(NbdError.None, (await _driver.SendRequestAsync(CommandCode.Read, 0, 512)).Error);
        await source.WriteAsync(0, new byte[512]);
        await using Volume owner = intruder == "" ? source : await _world.TakeOverAsync(intruder);

        NbdError error = (await _driver.SendRequestAsync(CommandCode.Write, 0, 512, new byte[512])).Error;
        Assert.Equal(
            (intruder == "", intruder),
            (error == NbdError.None, _world.Pool.GetLockOwners(owner.Info)[0].Endpoint)
        );
    }

    private static Task<DeviceStatus> AttachAsync(DeviceManager devices, Guest guest, bool isReadOnly = false) =>
        devices.AttachAsync(Name, isReadOnly, takeOver: false, CancellationToken.None, guest).WaitAsync(Limit);

    private static Task<DeviceStatus> AttachAsync(DeviceManager devices, bool isReadOnly = false, bool take = false) =>
        devices.AttachAsync(Name, isReadOnly, take, CancellationToken.None).WaitAsync(Limit);

    private DeviceBackendId CreateBackend() => new(Name, VolumeTestContext.PoolId, _volume!.Info.Id, IsReadOnly: false);

    /// <summary>Simulates starting a process that serves devices.</summary>
    /// <param name="cluster">The cluster, or null if it does not respond.</param>
    private DeviceManager Start(IDeviceVolumeProvider? cluster, TimeProvider? time = null)
    {
        time ??= TimeProvider.System;
        DeviceContext host = new(
            _driver,
            new RequestBudget(1 << 20),
            _writers,
            time,
            NullLogger.Instance,
            _stopping.Token
        );
        Task<IDeviceVolumeProvider> answer = cluster is null
            ? new TaskCompletionSource<IDeviceVolumeProvider>().Task
            : Task.FromResult(cluster);
        DeviceManager devices = new(
            host,
            new DeviceSymlinkManager(host, _directory, "/no-udev"),
            new DeviceMarkers(_directory),
            answer
        );
        devices.Start();
        return devices;
    }
}
