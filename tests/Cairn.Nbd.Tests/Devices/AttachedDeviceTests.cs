using System.Net.Sockets;
using Cairn.Client.Tests.Fakes;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Cairn.Volumes.Tests;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests.Devices;

public sealed class AttachedDeviceTests : IAsyncLifetime
{
    private const int Block = 4096;

    private static readonly TimeSpan Limit = VolumeWorld.Limit;
    private static readonly DeviceBackend Backend = new("vms/db", 1, "00ff", IsReadOnly: false);

    private readonly VolumeWorld _world = new();
    private readonly FakeDriver _driver = new();
    private readonly CancellationTokenSource _stopping = new();
    private Volume? _volume;

    public async ValueTask InitializeAsync() => _volume = await _world.CreateAsync(64 * Block);

    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        _driver.Dispose();
        await _volume!.DisposeAsync();
        await _world.DisposeAsync();
    }

    [Fact]
    public async Task The_kernel_gets_another_socket_whenever_the_last_has_ended()
    {
        await ConnectAsync();
        byte[] data = [.. Enumerable.Range(0, Block).Select(static i => (byte)i)];
        Assert.Equal(NbdError.None, (await _driver.AskAsync(CommandCode.Write, Block, Block, data).WaitAsync(Limit)).Error);
        for (int i = 0; i < 3; i++)
        {
            _driver.EndSocket();
            Assert.Equal(data, (await _driver.AskAsync(CommandCode.Read, Block, Block).WaitAsync(Limit)).Data);
        }

        Assert.Equal(4, _driver.Offered);
    }

    [Fact]
    public async Task A_process_that_has_too_many_files_open_serves_on_when_it_has_fewer()
    {
        await ConnectAsync();
        _driver.FailuresToCome = 1;
        _driver.EndSocket();
        Assert.Equal(NbdError.None, (await _driver.AskAsync(CommandCode.Read, 0, Block).WaitAsync(Limit)).Error);
        Assert.Equal(0, _driver.FailuresToCome);
    }

    /// <summary>The kernel drops new sockets without a word while the last one lives.</summary>
    [Fact]
    public async Task After_a_restart_sockets_are_offered_until_the_kernel_keeps_one()
    {
        (Socket left, Socket other) = SocketPair.Create();
        using (other)
        {
            _driver.Begin(Backend.ToString(), left);
            AttachedDevice.Resume(Host, FakeDriver.Device, Backend, Export(), loss: null);
            using CancellationTokenSource limit = new(Limit);
            while (_driver.Offered < 3)
            {
                limit.Token.ThrowIfCancellationRequested();
                await Task.Yield();
            }

            _driver.EndSocket();
        }

        Assert.Equal(new byte[Block], (await _driver.AskAsync(CommandCode.Read, 0, Block).WaitAsync(Limit)).Data);
    }

    [Fact]
    public async Task A_larger_volume_is_a_larger_disk()
    {
        AttachedDevice device = await ConnectAsync();
        Assert.Equal(64 * Block, _driver.Size);
        await device.ResizeAsync();
        Assert.False(_driver.Resized.Task.IsCompleted);

        await _world.Pool.ResizeAsync("v", 100 * Block).WaitAsync(Limit);
        await _world.Pool.UpdateAsync().WaitAsync(Limit);
        await device.ResizeAsync().WaitAsync(Limit);
        Assert.Equal(100 * Block, _driver.Size);
    }

    [Fact]
    public async Task A_volume_that_another_has_taken_fails_and_its_reads_too()
    {
        AttachedDevice device = await ConnectAsync();
        Assert.Equal(NbdError.None, (await _driver.AskAsync(CommandCode.Write, 0, Block, new byte[Block]).WaitAsync(Limit)).Error);
        Assert.Equal("", device.Trouble);
        _world.Writers.Lose();
        await _volume!.Lost.WaitAsync(Limit);
        Assert.Equal(NbdError.NotPermitted, (await _driver.AskAsync(CommandCode.Read, 0, Block).WaitAsync(Limit)).Error);
        Assert.Equal(ErrorCode.VolumeFenced, device.Code);
    }

    [Fact]
    public async Task A_device_that_somebody_has_ended_is_left_alone()
    {
        AttachedDevice device = await ConnectAsync();
        _driver.Disconnect(FakeDriver.Device);
        _driver.EndSocket();
        await device.Ended.WaitAsync(Limit);
        Assert.Equal(1, _driver.Offered);
    }

    /// <summary>Of the same volume, even.</summary>
    [Fact]
    public async Task One_that_gets_no_answers_does_not_hold_up_others()
    {
        Export export = Export();
        DeviceHosting host = Host;
        await AttachedDevice.ConnectAsync(host, Backend, export).WaitAsync(Limit);
        Assert.Equal(NbdError.None, (await _driver.AskAsync(CommandCode.Write, 0, Block, new byte[Block]).WaitAsync(Limit)).Error);
        _world.DecideAll(static op => op.IsWrite ? Fate.Swallow : Fate.Answer);
        int received = _world.Requests;
        Task[] silent = [.. Enumerable.Range(0, 200).Select(i => _driver.AskAsync(CommandCode.Write, i * 512, 512, new byte[512]))];
        using CancellationTokenSource limit = new(Limit);
        while (_world.Requests < received + 128)
        {
            limit.Token.ThrowIfCancellationRequested();
            await Task.Yield();
        }

        using FakeDriver driver = new();
        await AttachedDevice.ConnectAsync(host with { Driver = driver }, Backend, export).WaitAsync(Limit);
        Assert.Equal(NbdError.None, (await driver.AskAsync(CommandCode.Read, 0, Block).WaitAsync(Limit)).Error);
        Assert.DoesNotContain(silent, static s => s.IsCompleted);
        await _world.Cluster.Objecter.DisposeAsync(); // Else the volume would wait for them.
    }

    private DeviceHosting Host => new(
        _driver, new RequestBudget(1 << 20), new LocalWriters(), TimeProvider.System, NullLogger.Instance, _stopping.Token);

    private Export Export() => new(_world.Pool, _volume!);

    private Task<AttachedDevice> ConnectAsync() => AttachedDevice.ConnectAsync(Host, Backend, Export()).WaitAsync(Limit);
}
