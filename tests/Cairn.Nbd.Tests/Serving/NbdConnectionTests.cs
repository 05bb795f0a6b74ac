using System.Buffers.Binary;
using System.Net.Sockets;
using System.Text;
using Cairn.Messaging.DataPlane.Loops;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;
using Cairn.Nbd.Tests.Protocol;
using Cairn.Volumes;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Nbd.Tests.Serving;

/// <summary>This process is the client, and uses "data/v" over a Unix socket.</summary>
public sealed class NbdConnectionTests : IAsyncLifetime
{
    private const uint RequestMagic = 0x25609513;
    private const byte FixedNewstyleWithoutZeroes = 3;
    private const int ExportReplyBytes = 10;
    private const int ReplyHeaderBytes = 16;

    private readonly VolumeTestContext _world = new();
    private TestServer _server = null!;
    private NetworkStream _client = null!;
    private Task _serving = Task.CompletedTask;

    public async ValueTask InitializeAsync()
    {
        await using Volume volume = await _world.CreateAsync(1 << 20);
        _server = new TestServer(_world);
        await ConnectAsync();
        Assert.Equal(NbdError.None, await WriteZeroesAsync());
    }

    public async ValueTask DisposeAsync()
    {
        await HangUpAsync();
        await _server.DisposeAsync();
        await _world.DisposeAsync();
    }

    [Fact]
    public async Task A_local_writer_that_hangs_up_releases_the_lock()
    {
        await HangUpAsync();
        Assert.Empty(await _world.GetLockOwnersAsync());
    }

    [Fact]
    public async Task A_fenced_process_may_write_again_only_after_it_has_disconnected_cleanly()
    {
        await _world.TakeOverAsync();
        await Assert.Single(_server.Guests.Exports).Volume.Lost.WaitAsync(Hang.Limit);
        Assert.Equal(NbdError.NotPermitted, await WriteZeroesAsync());
        Assert.Equal(NbdError.NotPermitted, await WriteZeroesAsync());

        for (int attempt = 0; attempt < 2; attempt++)
        {
            await HangUpAsync();
            await ConnectAsync();
            Assert.Equal(NbdError.NotPermitted, await WriteZeroesAsync());
        }

        await SendAsync(CommandCode.Disconnect, length: 0);
        await _serving.WaitAsync(Hang.Limit);
        await HangUpAsync();
        await ConnectAsync();
        Assert.Equal(NbdError.None, await WriteZeroesAsync());
    }

    private async Task ConnectAsync()
    {
        (Socket serverEnd, Socket clientEnd) = SocketPair.Create();
        ConnectionLimiter limiter = new(static () => 8, static () => 8, new FakeTimeProvider(), NullLogger.Instance);
        ConnectionLimiter.Ticket ticket = limiter.BeginHandshake("client", _server.Stopping);
        ticket.SetAuthenticated(ticket.Client);
        NbdConnection connection = new(
            serverEnd,
            EventLoop.GetNextClientLoop(),
            identity: null,
            _server.Exports,
            Endpoint,
            new RequestBudget(1 << 20),
            ticket,
            NullLogger.Instance
        );
        _serving = connection.RunAsync(_server.Stopping);
        _client = new NetworkStream(clientEnd, ownsSocket: true);

        // The option ends with the length of its data, which is the name.
        byte[] name = Encoding.UTF8.GetBytes("data/v");
        byte[] option = HandshakeClient.BuildOption(OptionCode.ExportName);
        option[^1] = (byte)name.Length;
        byte[] handshake = [0, 0, 0, FixedNewstyleWithoutZeroes, .. option, .. name];
        await _client.WriteAsync(handshake);
        await ReceiveAsync(NbdHandshake.Greeting.Length + ExportReplyBytes);
    }

    private async Task HangUpAsync()
    {
        await _client.DisposeAsync();
        await _serving.WaitAsync(Hang.Limit);
    }

    private async Task<NbdError> WriteZeroesAsync()
    {
        await SendAsync(CommandCode.WriteZeroes, length: 4096);
        byte[] reply = await ReceiveAsync(ReplyHeaderBytes);
        return (NbdError)BinaryPrimitives.ReadUInt32BigEndian(reply.AsSpan(4));
    }

    private ValueTask SendAsync(CommandCode command, int length)
    {
        byte[] request = new byte[NbdRequest.Bytes];
        BinaryPrimitives.WriteUInt32BigEndian(request, RequestMagic);
        BinaryPrimitives.WriteUInt16BigEndian(request.AsSpan(6), (ushort)command);
        BinaryPrimitives.WriteInt32BigEndian(request.AsSpan(24), length);
        return _client.WriteAsync(request);
    }

    private async Task<byte[]> ReceiveAsync(int length)
    {
        byte[] bytes = new byte[length];
        await _client.ReadExactlyAsync(bytes).AsTask().WaitAsync(Hang.Limit);
        return bytes;
    }
}
