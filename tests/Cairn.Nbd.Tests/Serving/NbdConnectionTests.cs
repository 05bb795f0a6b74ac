using System.Buffers.Binary;
using System.Net.Sockets;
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
    private const int OptionReplyHeaderBytes = 20;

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

    [Fact]
    public async Task The_base_of_a_dirty_bitmap_cannot_be_removed_while_its_client_is_connected()
    {
        await _world.Pool.Snapshots.CreateAsync("v", "monday");
        await _world.Pool.Snapshots.CreateAsync("v", "tuesday");
        Assert.Equal(OptionReplyType.Ack, await ReconnectWithDirtyBitmapsAsync(["monday"]));

        await _world.Pool.Snapshots.RemoveAsync("v", ["tuesday"]);
        await Assert.ThrowsAnyAsync<VolumeException>(() => _world.Pool.Snapshots.RemoveAsync("v", ["monday"]));

        await HangUpAsync();
        await _world.Pool.Snapshots.RemoveAsync("v", ["monday"]);
    }

    [Fact]
    public async Task A_client_cannot_select_more_than_eight_dirty_bitmaps()
    {
        string[] snapshots = [.. Enumerable.Range(0, 9).Select(static day => $"day{day}")];
        foreach (string snapshot in snapshots)
        {
            await _world.Pool.Snapshots.CreateAsync("v", snapshot);
        }

        Assert.Equal(OptionReplyType.TooBig, await ReconnectWithDirtyBitmapsAsync(snapshots));
        Assert.Empty(await _world.GetUsersAsync());
        Assert.Equal(OptionReplyType.Ack, await ReconnectWithDirtyBitmapsAsync(snapshots[1..]));
    }

    /// <returns>The final reply to the request to open the export.</returns>
    private async Task<OptionReplyType> ReconnectWithDirtyBitmapsAsync(string[] snapshots)
    {
        await HangUpAsync();
        await BeginHandshakeAsync();

        string[] contexts = [.. snapshots.Select(static snapshot => $"qemu:dirty-bitmap:{snapshot}")];
        await SendOptionAsync(OptionCode.StructuredReply, data: null);
        await SendOptionAsync(OptionCode.SetMetaContext, HandshakeClient.BuildContextData("data/v", contexts));
        return await SendOptionAsync(OptionCode.Go, HandshakeClient.BuildGoData("data/v"));
    }

    /// <returns>The final reply.</returns>
    private async Task<OptionReplyType> SendOptionAsync(OptionCode option, OptionWriter? data)
    {
        await _client.WriteAsync(HandshakeClient.BuildOption(option, data));
        while (true)
        {
            byte[] header = await ReceiveAsync(OptionReplyHeaderBytes);
            var type = (OptionReplyType)BinaryPrimitives.ReadUInt32BigEndian(header.AsSpan(12));
            int length = BinaryPrimitives.ReadInt32BigEndian(header.AsSpan(16));
            await ReceiveAsync(length);
            if (type is not (OptionReplyType.Info or OptionReplyType.MetaContext))
            {
                return type;
            }
        }
    }

    private async Task ConnectAsync()
    {
        await BeginHandshakeAsync();
        await _client.WriteAsync(HandshakeClient.BuildOption(OptionCode.ExportName, new OptionWriter().Add("data/v")));
        await ReceiveAsync(ExportReplyBytes);
    }

    private async Task BeginHandshakeAsync()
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

        byte[] flags = [0, 0, 0, FixedNewstyleWithoutZeroes];
        await _client.WriteAsync(flags);
        await ReceiveAsync(NbdHandshake.Greeting.Length);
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
