using System.Collections.Concurrent;
using Cairn.Client;
using Cairn.Maps.Wire;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests;

/// <summary>An NBD server without sockets. A restart replaces all of its parts, as a new process would.</summary>
internal sealed class TestServer : IAsyncDisposable
{
    public const string Endpoint = "here";

    private readonly VolumeTestContext _world;
    private readonly string _host;
    private CancellationTokenSource _stopping = null!;

    public TestServer(VolumeTestContext world, string host = "host")
    {
        _world = world;
        _host = host;
        Start();
    }

    /// <summary>A client on another host.</summary>
    public static NbdPeer Remote { get; } = new(Endpoint, "10.0.0.1") { IsRemote = true };

    public CairnClient Client { get; private set; } = null!;

    public ExportManager Exports { get; private set; } = null!;

    public GuestTable Guests => Exports.Guests;

    public CancellationToken Stopping => _stopping.Token;

    /// <summary>The local clients whose processes have exited.</summary>
    public ConcurrentBag<NbdPeer> Exited { get; } = [];

    /// <summary>Returns a client on the Unix socket.</summary>
    public static NbdPeer Local(int process) => new(Endpoint, "uid 0") { Process = $"pid {process}/1" };

    /// <summary>Writes one byte at the start of the volume, in the way that a connection does.</summary>
    public static async Task WriteAsync(Export export)
    {
        await export.AdmitWriterAsync().WaitAsync(Hang.Limit);
        await export.Volume.WriteAsync(0, new byte[1]).AsTask().WaitAsync(Hang.Limit);
    }

    public static async Task FailsAsync(ErrorCode code, Task operation, params string[] mentions)
    {
        Exception error = await Assert.ThrowsAnyAsync<Exception>(() => operation);
        ErrorAssert.Is(code, error, mentions);
    }

    /// <summary>Polls until a condition holds.</summary>
    public static async Task UntilAsync(Func<bool> condition)
    {
        using CancellationTokenSource limit = new(Hang.Limit);
        using PeriodicTimer timer = new(TimeSpan.FromMilliseconds(10), TimeProvider.System);
        while (!condition())
        {
            await timer.WaitForNextTickAsync(limit.Token);
        }
    }

    public Task<Export> OpenAsync(string name, NbdPeer peer) =>
        Exports.OpenAsync(name, peer, CancellationToken.None).WaitAsync(Hang.Limit);

    /// <summary>Opens an export for the same guest of this kind in each call.</summary>
    public Task<Export> OpenAsync(string name, GuestKind kind) =>
        kind switch
        {
            GuestKind.Process => OpenAsync(name, Local(1)),
            GuestKind.Named => OpenAsync($"{name}:guest=vm", Remote),
            _ => OpenAsync(name, Remote),
        };

    public async Task<Export> OpenAndWriteAsync(string name, GuestKind kind)
    {
        Export export = await OpenAsync(name, kind);
        await WriteAsync(export);
        return export;
    }

    public async Task<Export> OpenAndWriteAsync(string name, NbdPeer peer)
    {
        Export export = await OpenAsync(name, peer);
        await WriteAsync(export);
        return export;
    }

    public Task WhenAllExportsClosedAsync() => UntilAsync(() => Guests.Exports.Count == 0);

    public DeviceVolumeProvider CreateDeviceVolumes(string bootId = "first boot")
    {
        GuestId devices = new()
        {
            Kind = GuestKind.Device,
            Endpoint = _host,
            Name = bootId,
        };
        return new DeviceVolumeProvider(Exports.Resolver, Guests, devices);
    }

    /// <summary>Restarts the server so quickly that the monitors still count the old process as running.</summary>
    public async Task RestartAsync()
    {
        await DisposeAsync();
        Start();
    }

    /// <summary>Restarts the server after its attachments have become unattended.</summary>
    public async Task RestartSlowlyAsync()
    {
        await DisposeAsync();
        _world.Expire(Client);
        Start();
    }

    /// <summary>Stops the process, which leaves its attachments.</summary>
    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        await Client.DisposeAsync();
    }

    private void Start()
    {
        _stopping = new CancellationTokenSource();
        Client = _world.AddClient(_host);
        ExportResolver resolver = new(Client, [], isReadOnly: false, isShared: false);
        GuestTable guests = new(Client, IsRunning, _stopping.Token);
        Exports = new ExportManager(resolver, guests, NullLogger.Instance);
    }

    private bool IsRunning(GuestId guest) => !Exited.Any(peer => peer.Process == guest.Name);
}
