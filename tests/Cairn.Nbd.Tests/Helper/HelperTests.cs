using System.Net.Sockets;
using Cairn.Linux;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Devices.Freezing;
using Cairn.Nbd.Helper;
using Cairn.Nbd.Tests.Devices;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Win32.SafeHandles;

namespace Cairn.Nbd.Tests.Helper;

/// <summary>Runs the device helper and its client over a real socket.</summary>
public sealed class HelperTests : IAsyncDisposable
{
    private const int Device = FakeDriver.Device;

    private static readonly DeviceBackendId Backend = new("vms/db", 1, "00ff", IsReadOnly: false);
    private static readonly NbdDeviceConfig Setup = new($"{Backend}", 1 << 20, IsReadOnly: false);

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-nbd-").FullName;
    private readonly CancellationTokenSource _stopping = new();
    private readonly FakeDriver _driver = new();
    private readonly HelperClient _client;
    private readonly Socket _serverEnd;
    private readonly Socket _kernelEnd;
    private Socket? _listening;
    private Task _helper = Task.CompletedTask;

    public HelperTests()
    {
        _client = new HelperClient(SocketPath, _driver, TimeProvider.System, NullLogger.Instance, _stopping.Token);
        (_serverEnd, _kernelEnd) = SocketPair.Create();
    }

    private string SocketPath => Path.Combine(_directory, "helper");

    private string LinkPath => Path.Combine(_directory, "vms/db");

    [Fact]
    public async Task A_device_is_attached_resized_claimed_and_detached()
    {
        StartHelper();

        Assert.Equal(Device, _client.Connect(Setup, _kernelEnd));
        _kernelEnd.Dispose();
        await _client.AddAsync(Device, Backend);
        _client.Resize(Device, Setup.Backend, 2 << 20);
        Assert.Equal("/dev/nbd7", new FileInfo(LinkPath).LinkTarget);
        Assert.Equal(2 << 20, _driver.Size);

        _driver.IsInUse = true;
        Assert.Null(_client.OpenExclusive(Device, flush: true));
        _driver.IsInUse = false;
        using SafeFileHandle? claim = _client.OpenExclusive(Device, flush: true);
        Assert.NotNull(claim);

        // The second request stands for one that is repeated after a restart of the helper.
        _client.Disconnect(Device);
        _client.Disconnect(Device);
        _client.Remove(Device, Backend);
        Assert.Empty(_driver.ListDevices());
        Assert.Null(new FileInfo(LinkPath).LinkTarget);

        // The end of the stream shows that the kernel had this socket, and that the helper has not kept it open.
        _driver.BreakSocket();
        Assert.Equal(0, await _serverEnd.ReceiveAsync(new byte[1]).WaitAsync(Hang.Limit));
    }

    [Fact]
    public void The_device_of_another_program_is_left_alone()
    {
        StartHelper();
        _driver.SimulateExistingDevice("rbd images/db", staleSocket: null);

        Assert.Throws<IOException>(() => _client.Reconnect(Device, "rbd images/db", _kernelEnd));
        Assert.Throws<IOException>(() => _client.Resize(Device, "rbd images/db", 512));
        Assert.Throws<IOException>(() => _client.Disconnect(Device));
        Assert.Throws<IOException>(() => _client.OpenExclusive(Device, flush: false));
        Assert.Throws<IOException>(() => _client.DropCache(Device));
        AttachException refusal = Assert.Throws<AttachException>(() => _client.Freeze([Device]));

        Assert.Equal(ErrorCode.VolumeNotAttached, refusal.Code);
        Assert.Equal(0, _driver.SocketsOffered);
        Assert.False(_driver.IsDisconnected);
    }

    [Theory]
    [InlineData("rbd images/db")]
    [InlineData("cairn ../sda 1 00ff rw")]
    [InlineData("cairn vms/db 1 00ff\n rw")]
    [InlineData("cairn vms/db 1 00ff rw guest guest")]
    public void A_device_is_created_only_for_a_well_formed_volume(string backend)
    {
        StartHelper();

        Assert.Throws<IOException>(() => _client.Connect(Setup with { Backend = backend }, _kernelEnd));
        Assert.Empty(_driver.ListDevices());
    }

    [Fact]
    public void A_device_is_not_connected_to_the_network()
    {
        StartHelper();
        using Socket tcp = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);

        Assert.Throws<IOException>(() => _client.Connect(Setup, tcp));
        Assert.Empty(_driver.ListDevices());
    }

    [Fact]
    public void Requests_of_other_users_are_ignored()
    {
        StartHelper(serverUser: Libc.geteuid() + 1);

        Assert.Throws<IOException>(() => _client.Connect(Setup, _kernelEnd));
        Assert.Empty(_driver.ListDevices());
    }

    [Fact]
    public void Every_random_request_is_answered()
    {
        StartHelper();
        using SafeFileHandle file = File.OpenHandle("/dev/null");
        Random random = new(1);
        for (int round = 0; round < 300; round++)
        {
            var operation = (HelperOperation)random.Next(12);
            byte[] request = new HelperRequest(operation, Device, Text: Setup.Backend).ToArray();
            request[random.Next(request.Length)] = (byte)random.Next(256);

            using HelperConnection connection = HelperConnection.TryOpen(SocketPath)!;
            connection.Send(request, random.Next(2) == 0 ? file : null);
            using ReceivedMessage reply = connection.Receive(HelperReply.MaxBytes);
            Assert.NotEmpty(reply.Bytes);
        }

        Assert.Empty(_driver.ListDevices());
    }

    [Fact]
    public async Task A_request_is_repeated_if_the_helper_dies_before_its_reply()
    {
        _driver.SimulateExistingDevice(Setup.Backend, staleSocket: null);
        using Socket dying = CreateHelper(Libc.geteuid()).Listen(SocketPath);

        Task reconnecting = Task.Run(() => _client.Reconnect(Device, Setup.Backend, _kernelEnd));
        Socket connection = await dying.AcceptAsync().WaitAsync(Hang.Limit);
        dying.Dispose();
        connection.Dispose();
        StartHelper();

        await reconnecting.WaitAsync(Hang.Limit);
        Assert.Equal(1, _driver.SocketsOffered);
    }

    [Fact]
    public async Task A_device_is_found_if_the_helper_dies_after_creating_it()
    {
        using Socket dying = CreateHelper(Libc.geteuid()).Listen(SocketPath);

        Task<int> connecting = Task.Run(() => _client.Connect(Setup, _kernelEnd));
        Socket connection = await dying.AcceptAsync().WaitAsync(Hang.Limit);
        _driver.Connect(Setup, _kernelEnd);
        connection.Dispose();

        Assert.Equal(Device, await connecting.WaitAsync(Hang.Limit));
    }

    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        await _helper.WaitAsync(Hang.Limit);
        _listening?.Dispose();
        _stopping.Dispose();
        _serverEnd.Dispose();
        _kernelEnd.Dispose();
        _driver.Dispose();
        Directory.Delete(_directory, recursive: true);
    }

    private void StartHelper(uint? serverUser = null)
    {
        HelperServer helper = CreateHelper(serverUser ?? Libc.geteuid());
        _listening = helper.Listen(SocketPath);
        _helper = Task.Run(() => helper.RunAsync(_listening, _stopping.Token));
    }

    private HelperServer CreateHelper(uint serverUser)
    {
        // This ID leaves the socket's group unchanged, so the test needs no privileges.
        SystemUser server = new("server", serverUser, Group: uint.MaxValue);
        TimeProvider time = TimeProvider.System;
        DeviceSymlinkManager links = new(_directory, "/no-udev", static _ => { }, time, NullLogger.Instance);
        HostFreezer freezer = new(_driver, Path.Combine(_directory, "frozen"), time);
        return new HelperServer(new DeviceHost(_driver, links, freezer), server, NullLogger.Instance);
    }
}
