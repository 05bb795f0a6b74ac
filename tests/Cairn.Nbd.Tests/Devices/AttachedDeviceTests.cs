using System.Net.Sockets;
using Cairn.Maps.Wire;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests.Devices;

public sealed class AttachedDeviceTests : IAsyncLifetime
{
    private const int Block = 4096;

    private static readonly TimeSpan Limit = VolumeTestContext.Limit;
    private static readonly DeviceBackendId Backend = new("vms/db", 1, "00ff", IsReadOnly: false);

    private readonly VolumeTestContext _world = new();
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
    public async Task The_kernel_gets_a_new_socket_whenever_the_previous_one_closes()
    {
        await ConnectAsync();
        byte[] data = [.. Enumerable.Range(0, Block).Select(static i => (byte)i)];
        Assert.Equal(
            NbdError.None,
            (await _driver.SendRequestAsync(CommandCode.Write, Block, Block, data).WaitAsync(Limit)).Error
        );
        for (int i = 0; i < 3; i++)
        {
            _driver.BreakSocket();
            Assert.Equal(data, (await _driver.SendRequestAsync(CommandCode.Read, Block, Block).WaitAsync(Limit)).Data);
        }

        Assert.Equal(4, _driver.SocketsOffered);
    }

    [Fact]
    public async Task Serving_resumes_after_the_process_runs_out_of_file_descriptors()
    {
        await ConnectAsync();
        _driver.PendingFailures = 1;
        _driver.BreakSocket();
        Assert.Equal(
            NbdError.None,
            (await _driver.SendRequestAsync(CommandCode.Read, 0, Block).WaitAsync(Limit)).Error
        );
        Assert.Equal(0, _driver.PendingFailures);
    }

    /// <summary>The kernel silently drops new sockets while the previous one is alive.</summary>
    [Fact]
    public async Task After_a_restart_sockets_are_offered_until_the_kernel_accepts_one()
    {
        (Socket left, Socket other) = SocketPair.Create();
        using (other)
        {
            _driver.SimulateExistingDevice(Backend.ToString(), left);
            AttachedDevice.Resume(Host, FakeDriver.Device, Backend, CreateExport());
            using CancellationTokenSource limit = new(Limit);
            while (_driver.SocketsOffered < 3)
            {
                limit.Token.ThrowIfCancellationRequested();
                await Task.Yield();
            }

            _driver.BreakSocket();
        }

        Assert.Equal(
            new byte[Block],
            (await _driver.SendRequestAsync(CommandCode.Read, 0, Block).WaitAsync(Limit)).Data
        );
    }

    [Fact]
    public async Task Growing_a_volume_resizes_its_device()
    {
        AttachedDevice device = await ConnectAsync();
        Assert.Equal(64 * Block, _driver.Size);
        await device.UpdateSizeAsync();
        Assert.False(_driver.Resized.Task.IsCompleted);

        await _world.Pool.ResizeAsync("v", 100 * Block).WaitAsync(Limit);
        await _volume!.RefreshAsync().WaitAsync(Limit);
        await device.UpdateSizeAsync().WaitAsync(Limit);
        Assert.Equal(100 * Block, _driver.Size);
    }

    [Fact]
    public async Task Reads_also_fail_after_another_process_takes_over_the_volume()
    {
        AttachedDevice device = await ConnectAsync();
        Assert.Equal(
            NbdError.None,
            (await _driver.SendRequestAsync(CommandCode.Write, 0, Block, new byte[Block]).WaitAsync(Limit)).Error
        );
        Assert.Equal("", device.Problem);
        await _world.TakeOverAsync();
        await _volume!.Lost.WaitAsync(Limit);
        Assert.Equal(
            NbdError.NotPermitted,
            (await _driver.SendRequestAsync(CommandCode.Read, 0, Block).WaitAsync(Limit)).Error
        );
        Assert.Equal(ErrorCode.VolumeFenced, device.Code);
    }

    [Fact]
    public async Task A_device_that_another_process_disconnected_is_not_reconnected()
    {
        AttachedDevice device = await ConnectAsync();
        _driver.Disconnect(FakeDriver.Device);
        _driver.BreakSocket();
        await device.Stopped.WaitAsync(Limit);
        Assert.Equal(1, _driver.SocketsOffered);
    }

    /// <summary>This applies even to devices of the same volume.</summary>
    [Fact]
    public async Task A_stalled_device_does_not_block_others()
    {
        Export export = CreateExport();
        DeviceContext host = Host;
        await AttachedDevice.ConnectAsync(host, Backend, export).WaitAsync(Limit);
        Assert.Equal(
            NbdError.None,
            (await _driver.SendRequestAsync(CommandCode.Write, 0, Block, new byte[Block]).WaitAsync(Limit)).Error
        );
        _world.IsIgnored = static op => op.IsWrite;
        int received = _world.Requests;
        Task[] silent =
        [
            .. Enumerable
                .Range(0, 200)
                .Select(i => _driver.SendRequestAsync(CommandCode.Write, i * 512, 512, new byte[512])),
        ];
        using CancellationTokenSource limit = new(Limit);
        while (_world.Requests < received + 128)
        {
            limit.Token.ThrowIfCancellationRequested();
            await Task.Yield();
        }

        using FakeDriver driver = new();
        await AttachedDevice.ConnectAsync(host with { Driver = driver }, Backend, export).WaitAsync(Limit);
        Assert.Equal(NbdError.None, (await driver.SendRequestAsync(CommandCode.Read, 0, Block).WaitAsync(Limit)).Error);
        Assert.DoesNotContain(silent, static s => s.IsCompleted);
        await _world.Client.DisposeAsync(); // Otherwise closing the volume would wait for the stalled writes.
    }

    private DeviceContext Host =>
        new(_driver, new RequestBudget(1 << 20), TimeProvider.System, NullLogger.Instance, _stopping.Token);

    private Export CreateExport() => new(_volume!, new GuestId { Kind = GuestKind.Device });

    private Task<AttachedDevice> ConnectAsync() =>
        AttachedDevice.ConnectAsync(Host, Backend, CreateExport()).WaitAsync(Limit);
}
