using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Listening;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Handshake;
using Cairn.Messaging.DataPlane.Transport;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Messaging.Tests.DataPlane;

public class DataConnectionTests : IDisposable
{
    private static readonly EntityName Osd = EntityName.Osd(3);
    private static readonly EntityName Admin = EntityName.Client("admin");
    private readonly TestCluster _cluster;

    public DataConnectionTests()
        : this(localSockets: false) { }

    protected DataConnectionTests(bool localSockets) => _cluster = new TestCluster(localSockets);

    public void Dispose()
    {
        _cluster.Dispose();
        GC.SuppressFinalize(this);
    }

    [Theory]
    [InlineData(DataPlaneMode.Crc)]
    [InlineData(DataPlaneMode.Secure)]
    public async Task Both_ends_learn_the_identity_of_their_peer(DataPlaneMode mode)
    {
        TaskCompletionSource<EntityName> accepted = new();
        await using DataListener listener = Listen(mode, c =>
        {
            accepted.SetResult(c.Peer);
            return new RecordingHandler();
        });
        DataConnection connection = await ConnectAsync(mode, listener.Address, Osd, new RecordingHandler());
        Assert.Equal(Osd, connection.Peer);
        Assert.Equal(Admin, await accepted.Task);
        connection.Close();
        await connection.Closed;
    }

    [Theory]
    [InlineData(DataPlaneMode.Crc)]
    [InlineData(DataPlaneMode.Secure)]
    public async Task Payloads_of_every_size_arrive_intact_and_in_order(DataPlaneMode mode)
    {
        RecordingHandler server = new(
            static (c, f, _) =>
            {
                PgMessageFrame message = (PgMessageFrame)f;
                c.Send(
                    new PgMessageFrame(
                        message.Pg,
                        message.From,
                        message.Epoch,
                        message.Body.ToArray(),
                        [.. message.Data.Select(d => (ReadOnlyMemory<byte>)d.ToArray())]
                    )
                );
            }
        );
        RecordingHandler client = new();
        await using DataListener listener = Listen(mode, _ => server);
        DataConnection connection = await ConnectAsync(mode, listener.Address, Osd, client);
        int[] sizes = [0, 1, 100, 4096, 16383, 16384, 16385, 65536, 300_000, 4 << 20, 17, 0, 9 << 20, 5000];
        foreach (int size in sizes)
        {
            connection.Send(
                new PgMessageFrame(
                    new PgId(1, (uint)size),
                    new OsdId(3),
                    new Epoch(7),
                    Bytes(size % 977),
                    [Bytes(size)]
                )
            );
        }

        foreach (int size in sizes)
        {
            (Frame frame, byte[] payload) = await client.NextAsync();
            PgMessageFrame message = Assert.IsType<PgMessageFrame>(frame);
            Assert.Equal(new PgId(1, (uint)size), message.Pg);
            Assert.Equal(Bytes(size), payload[..size]);
            Assert.Equal(Bytes(size % 977), payload[size..]);
        }

        connection.Close();
    }

    /// <summary>It is sent from its file if the connection supports sendfile, and is otherwise read first.</summary>
    [Theory]
    [InlineData(DataPlaneMode.Crc)]
    [InlineData(DataPlaneMode.Secure)]
    public async Task Data_that_has_not_been_read_from_its_file_arrives_intact(DataPlaneMode mode)
    {
        using UnreadFile file = new(Bytes(9 << 20));
        RecordingHandler client = new();
        DataConnection? accepted = null;
        await using DataListener listener = Listen(mode, c =>
        {
            accepted = c;
            return new RecordingHandler(static (c, _, _) => c.Send(new MapNoticeFrame(default)));
        });
        DataConnection connection = await ConnectAsync(mode, listener.Address, Osd, client);
        connection.Send(new MapNoticeFrame(default));
        await client.NextAsync();

        accepted!.Send(
            new PgMessageFrame(default, default, default, Bytes(100), [Bytes(20_000), file.Memory, Bytes(7)])
        );
        byte[] first = (await client.NextAsync()).Payload;
        Assert.Equal([.. Bytes(20_000), .. Bytes(9 << 20), .. Bytes(7), .. Bytes(100)], first);
        Assert.Equal(!accepted.SupportsSendFile, file.IsRead);

        accepted.Send(new PgMessageFrame(default, default, default, default, [file.Memory[4096..]]));
        Assert.Equal(Bytes(9 << 20)[4096..], (await client.NextAsync()).Payload);
        Assert.True(file.IsRead);
        connection.Close();
    }

    [Fact]
    public async Task Large_payloads_begin_at_a_page_boundary()
    {
        long address = -1;
        RecordingHandler server = new((_, _, payload) => address = GetAddress(payload));
        await using DataListener listener = Listen(DataPlaneMode.Crc, _ => server);
        DataConnection connection = await ConnectAsync(
            DataPlaneMode.Crc,
            listener.Address,
            Osd,
            new RecordingHandler()
        );
        connection.Send(new PgMessageFrame(default, default, default, default, [Bytes(64 << 10)]));
        await server.NextAsync();
        Assert.Equal(0, address % 4096);
        connection.Close();
    }

    [Fact]
    public async Task A_peer_from_another_cluster_is_rejected_with_both_fsids_in_the_message()
    {
        await using DataListener listener = Listen(DataPlaneMode.Crc, _ => new RecordingHandler());
        DataPlaneOptions options = _cluster.CreateOptions(Admin) with { Fsid = Guid.NewGuid() };
        HandshakeException e = await Assert.ThrowsAsync<HandshakeException>(() =>
            new DataConnector(options).ConnectAsync(
                listener.Address,
                Osd,
                new RecordingHandler(),
                CancellationToken.None
            )
        );
        Assert.Equal(HandshakeFailure.WrongFsid, e.Reason);
        Assert.Contains(_cluster.Fsid.ToString(), e.Message, StringComparison.Ordinal);
        Assert.Contains(options.Fsid.ToString(), e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task An_unexpected_entity_is_rejected()
    {
        await using DataListener listener = Listen(DataPlaneMode.Crc, _ => new RecordingHandler());
        HandshakeException e = await Assert.ThrowsAsync<HandshakeException>(() =>
            ConnectAsync(DataPlaneMode.Crc, listener.Address, EntityName.Osd(4), new RecordingHandler())
        );
        Assert.Equal(HandshakeFailure.WrongPeer, e.Reason);
    }

    [Theory]
    [InlineData(DataPlaneMode.Crc)]
    [InlineData(DataPlaneMode.Secure)]
    public async Task A_certificate_from_another_CA_is_rejected(DataPlaneMode mode)
    {
        using TestCluster other = new();
        bool accepted = false;
        await using DataListener listener = Listen(mode, _ =>
        {
            accepted = true;
            return new RecordingHandler();
        });
        DataPlaneOptions options = other.CreateOptions(Admin, mode) with { Fsid = _cluster.Fsid };
        HandshakeException e = await Assert.ThrowsAsync<HandshakeException>(() =>
            new DataConnector(options).ConnectAsync(
                listener.Address,
                Osd,
                new RecordingHandler(),
                CancellationToken.None
            )
        );
        Assert.Equal(HandshakeFailure.NotAuthenticated, e.Reason);
        Assert.False(accepted);
    }

    [Fact]
    public async Task Garbage_instead_of_a_banner_closes_the_connection()
    {
        await using DataListener listener = Listen(DataPlaneMode.Crc, _ => new RecordingHandler());
        using Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(IPAddress.Loopback, listener.Address.Port);
        await socket.SendAsync("GET / HTTP/1.1\r\n\r\n"u8.ToArray());
        byte[] answer = new byte[64];
        using CancellationTokenSource limit = new(Hang.Limit);
        int received;
        try
        {
            received = await socket.ReceiveAsync(answer, limit.Token);
        }
        catch (SocketException)
        {
            received = 0; // A reset also counts as a close.
        }

        Assert.Equal(0, received);
    }

    [Fact]
    public async Task A_refused_connection_fails_with_an_error_that_names_the_address()
    {
        HostPort unusedAddress;
        await using (DataListener listener = Listen(DataPlaneMode.Crc, _ => new RecordingHandler()))
        {
            unusedAddress = listener.Address;
        }

        IOException e = await Assert.ThrowsAsync<IOException>(() =>
            ConnectAsync(DataPlaneMode.Crc, unusedAddress, Osd, new RecordingHandler())
        );
        Assert.Contains(unusedAddress.ToString(), e.Message, StringComparison.Ordinal);
    }

    [Fact]
    public async Task Connecting_to_a_silent_peer_times_out()
    {
        using Socket silent = new(SocketType.Stream, ProtocolType.Tcp);
        silent.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        silent.Listen();
        DataPlaneOptions options = _cluster.CreateOptions(Admin) with
        {
            ConnectTimeout = TimeSpan.FromMilliseconds(200),
        };
        await Assert.ThrowsAsync<TimeoutException>(() =>
            new DataConnector(options).ConnectAsync(
                HostPort.From((IPEndPoint)silent.LocalEndPoint!),
                Osd,
                new RecordingHandler(),
                CancellationToken.None
            )
        );
    }

    [Fact]
    public async Task Closing_one_end_notifies_both_handlers_once()
    {
        RecordingHandler server = new(),
            client = new();
        await using DataListener listener = Listen(DataPlaneMode.Crc, _ => server);
        DataConnection connection = await ConnectAsync(DataPlaneMode.Crc, listener.Address, Osd, client);
        connection.Send(new MapNoticeFrame(new Epoch(1)));
        await server.NextAsync();
        connection.Close();
        Assert.Null(await client.Closed.WaitAsync(Hang.Limit));
        await server.Closed.WaitAsync(Hang.Limit);
        Assert.False(connection.Send(new MapNoticeFrame(new Epoch(2))));
    }

    [Fact]
    public async Task Every_borrowed_buffer_is_released_once_whether_sent_or_dropped()
    {
        RecordingHandler server = new();
        await using DataListener listener = Listen(DataPlaneMode.Crc, _ => server);
        DataConnection connection = await ConnectAsync(
            DataPlaneMode.Crc,
            listener.Address,
            Osd,
            new RecordingHandler()
        );
        ReleaseCounter releaseCounter = new();
        for (int i = 0; i < 100; i++)
        {
            connection.Send(new PgMessageFrame(default, default, default, default, [Bytes(i * 1000)]), releaseCounter);
            if (i == 50)
            {
                connection.Close();
            }
        }

        await connection.Closed.WaitAsync(Hang.Limit);
        Assert.Equal(100, releaseCounter.Count);
        Assert.Equal(0, connection.QueuedBytes);
    }

    [Fact]
    public async Task A_client_is_not_disconnected_for_a_large_send_queue()
    {
        RecordingHandler server = new();
        await using DataListener listener = Listen(DataPlaneMode.Crc, _ => server);
        DataPlaneOptions options = _cluster.CreateOptions(Admin) with { HardMaxSendQueueBytes = 1 << 20 };
        DataConnection connection = await new DataConnector(options).ConnectAsync(
            listener.Address,
            Osd,
            new RecordingHandler(),
            CancellationToken.None
        );
        connection.Send(new PgMessageFrame(default, default, default, default, [Bytes(4 << 20)]));
        await server.NextAsync().WaitAsync(Hang.Limit);
        Assert.False(connection.IsClosed);
        connection.Close();
    }

    [Fact]
    public async Task Requests_beyond_the_budget_wait_until_earlier_ones_are_released()
    {
        System.Collections.Concurrent.ConcurrentQueue<PooledBuffer> held = [];
        ReceiveBudget budget = new(2 * 4096, 100, TimeProvider.System);
        RecordingHandler server = new((_, _, payload) => held.Enqueue(payload.Retain()));
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd),
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => server,
            _ => budget,
            NullLogger.Instance
        );
        DataConnection connection = await ConnectAsync(
            DataPlaneMode.Crc,
            listener.Address,
            Osd,
            new RecordingHandler()
        );
        for (int i = 0; i < 3; i++)
        {
            connection.Send(new PgMessageFrame(default, default, default, Bytes(4096), []));
        }

        await server.NextAsync();
        await server.NextAsync();
        Task third = server.NextAsync();
        await UntilBlockedAsync(budget, third);
        Assert.Equal(8192, budget.Bytes);
        Assert.False(third.IsCompleted);
        Release(held);
        await third;
        Release(held);
        Release(held);
        Assert.Equal((0, 0), (budget.Bytes, budget.Count));
        connection.Close();
    }

    /// <summary>
    /// The client has resent it elsewhere and may have received a reply. Executing it now would undo later operations.
    /// </summary>
    [Theory]
    [InlineData(DataPlaneMode.Crc)]
    [InlineData(DataPlaneMode.Secure)]
    public async Task A_request_is_dropped_if_its_client_disconnects_while_it_waits_for_budget(DataPlaneMode mode)
    {
        System.Collections.Concurrent.ConcurrentQueue<PooledBuffer> held = [];
        ReceiveBudget budget = new(2 * 4096, 100, TimeProvider.System);
        RecordingHandler server = new((_, _, payload) => held.Enqueue(payload.Retain()));
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd, mode),
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => server,
            _ => budget,
            NullLogger.Instance
        );
        DataConnection connection = await ConnectAsync(mode, listener.Address, Osd, new RecordingHandler());
        for (int i = 0; i < 3; i++)
        {
            connection.Send(new PgMessageFrame(default, default, default, Bytes(4096), []));
        }

        await server.NextAsync();
        await server.NextAsync();
        Task third = server.NextAsync();
        await UntilBlockedAsync(budget, third);
        connection.Close();
        await connection.Closed;
        Release(held);
        Assert.Contains(
            "waiting for memory",
            (await server.Closed.WaitAsync(Hang.Limit))!.Message,
            StringComparison.Ordinal
        );
        Assert.False(third.IsCompleted);
        Release(held);
        Assert.Equal((0, 0), (budget.Bytes, budget.Count));
    }

    [Fact]
    public async Task The_budget_includes_the_expected_size_of_replies()
    {
        System.Collections.Concurrent.ConcurrentQueue<PooledBuffer> held = [];
        ReceiveBudget budget = new(100 << 10, 100, TimeProvider.System);
        RecordingHandler server = new((_, _, payload) => held.Enqueue(payload.Retain()));
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd),
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => server,
            _ => budget,
            NullLogger.Instance
        );
        DataConnection connection = await ConnectAsync(
            DataPlaneMode.Crc,
            listener.Address,
            Osd,
            new RecordingHandler()
        );
        for (ulong i = 1; i <= 3; i++)
        {
            connection.Send(
                new OsdOpFrame(
                    new OsdOp(
                        new RequestId(1, i),
                        new PgId(1, 0),
                        new ObjectId(1, "", "o"),
                        new Epoch(1),
                        [new ReadOp(0, 40 << 10)]
                    )
                )
            );
        }

        await server.NextAsync();
        await server.NextAsync();
        Task third = server.NextAsync();
        await UntilBlockedAsync(budget, third);
        Assert.Equal(80 << 10, budget.Bytes);
        Assert.False(third.IsCompleted);
        Release(held);
        await third;
        connection.Close();
    }

    /// <summary>The keys to remove are in the header, up to 224 KiB of them.</summary>
    [Fact]
    public async Task The_budget_includes_the_keys_of_a_request()
    {
        ReceiveBudget budget = new(1 << 20, 100, TimeProvider.System);
        RecordingHandler server = new(static (_, _, payload) => payload.Retain());
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd),
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => server,
            _ => budget,
            NullLogger.Instance
        );
        DataConnection connection = await ConnectAsync(
            DataPlaneMode.Crc,
            listener.Address,
            Osd,
            new RecordingHandler()
        );
        string[] keys = [.. Enumerable.Range(0, 50).Select(static i => $"{i:d4096}")];
        connection.Send(
            new OsdOpFrame(
                new OsdOp(
                    new RequestId(1, 1),
                    new PgId(1, 0),
                    new ObjectId(1, "", "o"),
                    new Epoch(1),
                    [new OmapRemoveKeysOp(keys)]
                )
            )
        );
        await server.NextAsync();
        Assert.InRange(budget.Bytes, 2 * 50 * 4096, 1 << 20);
        connection.Close();
    }

    [Fact]
    public async Task A_frame_that_closes_its_connection_releases_its_budget()
    {
        ReceiveBudget budget = new(4096, 100, TimeProvider.System);
        RecordingHandler server = new();
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd),
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => server,
            _ => budget,
            NullLogger.Instance
        );
        DataConnection connection = await ConnectAsync(
            DataPlaneMode.Crc,
            listener.Address,
            Osd,
            new RecordingHandler()
        );
        connection.Send(new HandshakeFrame(new FrameHeader { AuthProof = new AuthProof() }));
        Assert.IsType<FrameFormatException>(await server.Closed.WaitAsync(Hang.Limit));
        Assert.Equal(0, budget.Count);
    }

    [Fact]
    public async Task A_malformed_frame_is_logged_with_the_reason()
    {
        FirstLineLogger log = new();
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd),
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => new RecordingHandler(),
            _ => null,
            log
        );
        DataConnection connection = await ConnectAsync(
            DataPlaneMode.Crc,
            listener.Address,
            Osd,
            new RecordingHandler()
        );
        connection.Send(new HandshakeFrame(new FrameHeader { AuthProof = new AuthProof() }));
        string line = await log.Line.WaitAsync(Hang.Limit);
        Assert.Contains($"{Admin}", line, StringComparison.Ordinal);
        Assert.Contains("unexpected handshake frame after the handshake", line, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_client_that_stalls_in_the_middle_of_a_frame_is_disconnected_when_others_are_waiting()
    {
        ReceiveBudget budget = new(1 << 20, 100, TimeProvider.System);
        RecordingHandler server = new();
        DataConnection? accepted = null;
        IFrameHandler Accept(DataConnection connection)
        {
            accepted = connection;
            return server;
        }

        await using DataListener listener = new(
            _cluster.CreateOptions(Osd),
            new IPEndPoint(IPAddress.Loopback, 0),
            Accept,
            _ => budget,
            NullLogger.Instance
        );
        using Socket socket = await SendPreludeOnlyAsync(listener, 1 << 20);
        while (budget.Count == 0)
        {
            await Task.Yield();
        }

        listener.CloseStalledConnections();
        listener.CloseStalledConnections();
        Assert.False(accepted!.IsClosed);
        ClientReceiveBudget[] others = [.. Enumerable.Range(0, 3).Select(_ => budget.CreateClientBudget())];
        Assert.True(others[0].TryAcquire(1 << 20) && others[1].TryAcquire(1 << 20));
        _ = others[2].AcquireAsync(1, 0, CancellationToken.None).AsTask();
        while (!server.Closed.IsCompleted)
        {
            listener.CloseStalledConnections();
            await Task.Yield();
        }

        Assert.Contains("in the middle of a frame", (await server.Closed)!.Message, StringComparison.Ordinal);
    }

    /// <summary>Regression test: eighteen bytes from one client once blocked an OSD for all clients.</summary>
    [Fact]
    public async Task Bytes_that_a_client_announces_but_does_not_send_do_not_block_others()
    {
        ReceiveBudget budget = new(1 << 20, 100, TimeProvider.System);
        RecordingHandler server = new();
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd),
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => server,
            _ => budget,
            NullLogger.Instance
        );
        using Socket socket = await SendPreludeOnlyAsync(listener, 64 << 20);
        while (budget.Count == 0)
        {
            await Task.Yield();
        }

        Assert.Equal(0, budget.Bytes);
        Assert.True(budget.CreateClientBudget().TryAcquire(1 << 19));
    }

    [Theory]
    [InlineData(false, 1 << 20)]
    [InlineData(true, ObjectLimits.MaxOperationBytes + 1)]
    public async Task Oversized_payloads_and_payloads_from_clients_without_capabilities_are_discarded(
        bool hasCapabilities,
        int length
    )
    {
        ReceiveBudget budget = new(1 << 20, 100, TimeProvider.System);
        // The request holds a slot for its rejection, but no bytes.
        RecordingHandler server = new(
            (_, frame, _) => Assert.True(frame is PingFrame || budget is { Count: 1, Bytes: 0 })
        );
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd) with
            {
                HasCapabilities = _ => hasCapabilities,
            },
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => server,
            _ => budget,
            NullLogger.Instance
        );
        DataConnection connection = await ConnectAsync(
            DataPlaneMode.Crc,
            listener.Address,
            Osd,
            new RecordingHandler()
        );
        connection.Send(
            new OsdOpFrame(
                new OsdOp(
                    new RequestId(7, 8),
                    new PgId(1, 0),
                    new ObjectId(1, "", "o"),
                    new Epoch(1),
                    [new WriteFullOp(new byte[length])]
                )
            )
        );
        connection.Send(new PingFrame(new OsdId(1), new Epoch(2), 3, dialBack: false));
        DiscardedOpFrame request = Assert.IsType<DiscardedOpFrame>((await server.NextAsync()).Frame);
        Assert.Equal((new RequestId(7, 8), length), (request.Id, request.PayloadLength));
        Assert.IsType<PingFrame>((await server.NextAsync()).Frame);
        connection.Close();
    }

    [Fact]
    public async Task An_entity_that_was_removed_from_the_cluster_is_disconnected_and_rejected()
    {
        string? refusalReason = null;
        RecordingHandler server = new();
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd) with
            {
                RefusalReason = peer => peer.Name == Admin ? refusalReason : null,
            },
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => server,
            _ => null,
            NullLogger.Instance
        );
        DataConnection connection = await ConnectAsync(
            DataPlaneMode.Crc,
            listener.Address,
            Osd,
            new RecordingHandler()
        );
        connection.Send(new PingFrame(new OsdId(1), new Epoch(2), 3, dialBack: false));
        await server.NextAsync();
        listener.CloseUnauthorizedConnections();
        connection.Send(new PingFrame(new OsdId(1), new Epoch(2), 4, dialBack: false));
        await server.NextAsync();
        Assert.False(server.Closed.IsCompleted);
        refusalReason = "it was removed";
        listener.CloseUnauthorizedConnections();
        await connection.Closed;
        HandshakeException refused = await Assert.ThrowsAsync<HandshakeException>(() =>
            ConnectAsync(DataPlaneMode.Crc, listener.Address, Osd, new RecordingHandler())
        );
        Assert.Contains("it was removed", refused.Message, StringComparison.Ordinal);
    }

    /// <summary>Sends only the beginning of a request.</summary>
    private async Task<Socket> SendPreludeOnlyAsync(DataListener listener, int payload)
    {
        Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        await socket.ConnectAsync(IPAddress.Loopback, listener.Address.Port);
        SocketChannel channel = new(socket);
        await new Handshaker(channel, listener.Address, _cluster.CreateOptions(Admin)).InitiateAsync(
            Osd,
            CancellationToken.None
        );
        byte[] frame = new byte[FramePreamble.Bytes];
        FramePreamble.Write(frame, [], payload, 0);
        await channel.SendAsync(frame, CancellationToken.None);
        return socket;
    }

    /// <summary>Waits until the listener has read the next request's header and is blocked on the budget.</summary>
    private static async Task UntilBlockedAsync(ReceiveBudget budget, Task third)
    {
        while (!budget.HasWaiters)
        {
            Assert.False(third.IsCompleted); // The task also completes when it times out.
            await Task.Yield();
        }
    }

    private static void Release(System.Collections.Concurrent.ConcurrentQueue<PooledBuffer> held)
    {
        Assert.True(held.TryDequeue(out PooledBuffer? buffer));
        buffer.Dispose();
    }

    private static unsafe long GetAddress(PooledBuffer buffer)
    {
        using System.Buffers.MemoryHandle handle = buffer.Memory.Pin();
        return (long)handle.Pointer;
    }

    private static byte[] Bytes(int count)
    {
        byte[] bytes = new byte[count];
        new Random(count).NextBytes(bytes);
        return bytes;
    }

    private DataListener Listen(DataPlaneMode mode, Func<DataConnection, IFrameHandler> accept) =>
        new(
            _cluster.CreateOptions(Osd, mode),
            new IPEndPoint(IPAddress.Loopback, 0),
            accept,
            _ => null,
            NullLogger.Instance
        );

    private Task<DataConnection> ConnectAsync(
        DataPlaneMode mode,
        HostPort address,
        EntityName expected,
        IFrameHandler handler
    ) =>
        new DataConnector(_cluster.CreateOptions(Admin, mode)).ConnectAsync(
            address,
            expected,
            handler,
            CancellationToken.None
        );

    private sealed class FirstLineLogger : ILogger
    {
        private readonly TaskCompletionSource<string> _line = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Task<string> Line => _line.Task;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        ) => _line.TrySetResult(formatter(state, exception));
    }

    private sealed class ReleaseCounter : IDisposable
    {
        private int _count;

        public int Count => Volatile.Read(ref _count);

        public void Dispose() => Interlocked.Increment(ref _count);
    }
}
