using Cairn.Client;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Cairn.Volumes.Tests;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests.Devices;

public sealed class AttachedDevicesTests : IAsyncLifetime
{
    private const string Name = "data/v";

    private static readonly TimeSpan Limit = VolumeWorld.Limit;

    private readonly string _folder = Directory.CreateTempSubdirectory("cairn-nbd-").FullName;
    private readonly VolumeWorld _world = new();
    private readonly FakeDriver _driver = new();
    private readonly CancellationTokenSource _stopping = new();
    private readonly LocalWriters _writers = new();
    private Volume? _volume;
    private FakeHostCluster? _cluster;

    public async ValueTask InitializeAsync()
    {
        _volume = await _world.CreateAsync(1 << 20);
        _cluster = new FakeHostCluster(_world.Pool, _volume);
    }

    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        _driver.Dispose();
        await _volume!.DisposeAsync();
        await _world.DisposeAsync();
        Directory.Delete(_folder, recursive: true);
    }

    [Fact]
    public async Task A_volume_is_one_disk_however_often_it_is_attached()
    {
        AttachedDevices devices = Start(_cluster!);
        AttachedState first = await AttachAsync(devices);
        Assert.Equal((Path.Combine(_folder, Name), 1 << 20, ""), (first.Path, first.Size, first.Trouble));
        Assert.Equal(first, await AttachAsync(devices));
        Assert.Equal([first], devices.List());
        Assert.Equal(1, _driver.Offered);
        AttachException refused = await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, isReadOnly: true));
        ErrorAssert.Is(ErrorCode.VolumeAttached, refused);
        Assert.Equal(2, _cluster!.Closed); // Opened three times, and one of them is the disk's.
    }

    [Fact]
    public async Task What_another_writes_is_attached_only_if_it_is_to_be_taken()
    {
        AttachedDevices devices = Start(_cluster!);
        _cluster!.Other = "is written by client.b on b";
        AttachException refused = await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices));
        ErrorAssert.Is(ErrorCode.VolumeInUse, refused, $"{Name}", "client.b", "--take");
        Assert.Equal((0, 1), (_driver.Offered, _cluster.Closed));
        await AttachAsync(devices, take: true);
        Assert.Equal(1, _driver.Offered);
    }

    [Fact]
    public async Task What_is_in_use_is_ended_only_by_force_and_then_for_good()
    {
        AttachedDevices devices = Start(_cluster!);
        await AttachAsync(devices);
        _driver.IsUsed = true;
        AttachException refused = await Assert.ThrowsAsync<AttachException>(() => devices.DetachAsync(Name, force: false).WaitAsync(Limit));
        ErrorAssert.Is(ErrorCode.VolumeMounted, refused);
        Assert.False(_driver.IsEnded);

        await devices.DetachAsync(Name, force: true).WaitAsync(Limit);
        Assert.True(_driver.IsEnded);
        Assert.Equal(ErrorCode.VolumeMounted, Assert.Single(devices.List()).Code);
        await Assert.ThrowsAsync<AttachException>(() => devices.DetachAsync(Name, force: true).WaitAsync(Limit));

        // The next process does not bring it back to life.
        AttachedDevices next = Start(_cluster!);
        Assert.Equal(ErrorCode.VolumeMounted, Assert.Single(next.List()).Code);
        Assert.Equal(1, _driver.Offered);
    }

    [Fact]
    public async Task A_disk_can_be_ended_while_the_cluster_is_dead()
    {
        _driver.Begin(Backend().ToString(), left: null);
        AttachedDevices devices = Start(cluster: null);
        Assert.Equal(ErrorCode.Unavailable, Assert.Single(devices.List()).Code);
        await devices.DetachAsync(Name, force: true).WaitAsync(Limit);
        Assert.True(_driver.IsEnded);
        Assert.Empty(devices.List());
    }

    /// <summary>Each would have a file system of its own in mind, and both would be let in as the same process.</summary>
    [Fact]
    public async Task A_volume_that_clients_write_is_no_disk_until_they_leave_and_the_other_way_round()
    {
        AttachedDevices devices = Start(_cluster!);
        VolumeClient client = new(_volume!, static () => null);
        Assert.True(_writers.TryAddClient(client));
        AttachException refused = await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, take: true));
        ErrorAssert.Is(ErrorCode.VolumeInUse, refused, "NBD");
        await AttachAsync(devices, isReadOnly: true);
        await devices.DetachAsync(Name, force: false).WaitAsync(Limit);

        _writers.RemoveClient(client);
        await AttachAsync(devices);
        await AttachAsync(devices); // To be told again changes nothing.
        Assert.False(_writers.TryAddClient(client));
        await devices.DetachAsync(Name, force: false).WaitAsync(Limit);
        Assert.True(_writers.TryAddClient(client));
    }

    [Fact]
    public void Clients_are_kept_from_the_disks_of_the_process_before_before_the_cluster_answers()
    {
        _driver.Begin(Backend().ToString(), left: null);
        Start(cluster: null);
        Assert.False(_writers.TryAddClient(new VolumeClient(_volume!, static () => null)));
    }

    [Fact]
    public async Task Who_detaches_a_disk_knows_that_others_may_write_the_volume()
    {
        AttachedDevices devices = Start(_cluster!);
        await AttachAsync(devices);
        TaskCompletionSource heard = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _cluster!.Heard = heard.Task;
        Task detached = devices.DetachAsync(Name, force: false);
        await _cluster.Closing.WaitAsync(Limit);
        Assert.False(detached.IsCompleted);
        heard.SetResult();
        await detached.WaitAsync(Limit);
        Assert.Equal(1, _cluster.Closed);
    }

    [Fact]
    public async Task A_disk_whose_volume_was_removed_is_ended_by_the_next_process()
    {
        _driver.Begin(Backend().ToString(), left: null);
        _driver.IsUsed = true;
        _cluster!.IsRemoved = true;
        AttachedDevices devices = Start(_cluster);
        using CancellationTokenSource limit = new(Limit);
        while (!_driver.IsEnded)
        {
            limit.Token.ThrowIfCancellationRequested();
            await Task.Yield();
        }

        Assert.Equal(ErrorCode.VolumeMounted, Assert.Single(devices.List()).Code);
    }

    [Fact]
    public async Task The_next_process_goes_on_with_what_it_finds()
    {
        _driver.Begin(Backend().ToString(), left: null);
        AttachedDevices devices = Start(_cluster!);
        Assert.Equal(NbdError.None, (await _driver.AskAsync(CommandCode.Read, 0, 4096).WaitAsync(Limit)).Error);
        Assert.Equal(FakeDriver.Device, (await AttachAsync(devices)).Number);
    }

    /// <summary>It is tried again, and an export that stayed open each time would never let go of the volume.</summary>
    [Fact]
    public void A_volume_that_can_not_be_taken_yet_is_closed_again()
    {
        _driver.Begin(Backend().ToString(), left: null);
        _cluster!.Outage = new CairnException(CairnStatus.Unreachable, "no monitor answers");
        Start(_cluster);
        Assert.Equal((1, 0), (_cluster.Closed, _driver.Offered));
    }

    [Fact]
    public async Task A_disk_whose_volume_was_taken_meanwhile_fails()
    {
        _driver.Begin(Backend().ToString(), left: null);
        _cluster!.Other = "is written by client.b on b";
        AttachedDevices devices = Start(_cluster);
        Assert.Equal(NbdError.NotPermitted, (await _driver.AskAsync(CommandCode.Read, 0, 4096).WaitAsync(Limit)).Error);
        AttachedState state = Assert.Single(devices.List());
        ErrorAssert.Is(ErrorCode.VolumeFenced, state.Code, state.Trouble, "client.b");
        AttachException refused = await Assert.ThrowsAsync<AttachException>(() => AttachAsync(devices, take: true));
        ErrorAssert.Is(ErrorCode.VolumeFenced, refused);
        Assert.NotNull(_cluster.Other); // Nor was it taken back.
    }

    /// <summary>By then nobody may write the volume, or this very host may, for another.</summary>
    [Fact]
    public async Task A_disk_that_was_lost_once_stays_so_in_the_next_process()
    {
        AttachedDevices devices = Start(_cluster!);
        await AttachAsync(devices);
        await _volume!.TakeAsync().WaitAsync(Limit);
        _world.Writers.Lose();
        string mark = Path.Combine(_folder, "lost", $"nbd{FakeDriver.Device}");
        using (CancellationTokenSource limit = new(Limit))
        {
            while (!File.Exists(mark))
            {
                limit.Token.ThrowIfCancellationRequested();
                await Task.Yield();
            }
        }

        Volume anew = await _world.Pool.OpenAsync("v").WaitAsync(Limit);
        AttachedDevices next = Start(new FakeHostCluster(_world.Pool, anew));
        Assert.Equal(ErrorCode.VolumeFenced, Assert.Single(next.List()).Code);
        await anew.DisposeAsync();
    }

    private static Task<AttachedState> AttachAsync(AttachedDevices devices, bool isReadOnly = false, bool take = false) =>
        devices.AttachAsync(Name, isReadOnly, take, CancellationToken.None).WaitAsync(Limit);

    private DeviceBackend Backend() => new(Name, _world.Pool.Id, _volume!.Info.Id, IsReadOnly: false);

    /// <summary>A process that serves disks.</summary>
    /// <param name="cluster">Null: it does not answer.</param>
    private AttachedDevices Start(IHostCluster? cluster)
    {
        DeviceHosting host = new(_driver, new RequestBudget(1 << 20), _writers, TimeProvider.System, NullLogger.Instance, _stopping.Token);
        Task<IHostCluster> answer = cluster is null ? new TaskCompletionSource<IHostCluster>().Task : Task.FromResult(cluster);
        DeviceMarks ended = new(Path.Combine(_folder, "ended"));
        DeviceMarks lost = new(Path.Combine(_folder, "lost"));
        AttachedDevices devices = new(host, new DeviceLinks(host, _folder, "/no-udev"), ended, lost, answer);
        devices.Start();
        return devices;
    }
}
