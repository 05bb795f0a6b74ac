using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Hosting.Listening;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Messaging.Tests.DataPlane;

[Collection(nameof(ConnectionLimitTests))]
[CollectionDefinition(nameof(ConnectionLimitTests), DisableParallelization = true)]
public class ConnectionLimitTests : IDisposable
{
    private static readonly EntityName Osd = EntityName.Osd(3);
    private readonly TestCluster _cluster;

    public ConnectionLimitTests()
        : this(localSockets: false) { }

    protected ConnectionLimitTests(bool localSockets) => _cluster = new TestCluster(localSockets);

    public void Dispose()
    {
        _cluster.Dispose();
        GC.SuppressFinalize(this);
    }

    [Fact]
    public async Task Peers_that_connect_and_send_nothing_are_disconnected()
    {
        await using DataListener listener = Listen(
            _cluster.CreateOptions(Osd) with
            {
                ConnectTimeout = TimeSpan.FromMilliseconds(300),
            },
            new RecordingHandler()
        );
        List<Socket> silent = [];
        for (int i = 0; i < 200; i++)
        {
            Socket socket = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
            await socket.ConnectAsync(IPAddress.Loopback, listener.Address.Port);
            silent.Add(socket);
        }

        foreach (Socket socket in silent)
        {
            using CancellationTokenSource limit = new(Hang.Limit);
            Assert.Equal(0, await ReceiveAsync(socket, limit.Token));
            socket.Dispose();
        }
    }

    [Fact]
    public async Task A_quarter_of_the_slots_is_reserved_for_OSDs_and_clients_without_capabilities_are_evicted_first()
    {
        EntityName admin = EntityName.Client("admin"),
            none = EntityName.Client("none");
        await using DataListener listener = Listen(
            _cluster.CreateOptions(Osd) with
            {
                MaxConnections = 16,
                HasCapabilities = peer => peer.Name != none,
            },
            new RecordingHandler()
        );
        Task<DataConnection> ConnectAsync(EntityName entity) =>
            new DataConnector(_cluster.CreateOptions(entity)).ConnectAsync(
                listener.Address,
                Osd,
                new RecordingHandler(),
                TestContext.Current.CancellationToken
            );
        DataConnection unauthorized = await ConnectAsync(none);
        List<DataConnection> clients = [];
        for (int i = 0; i < 12; i++)
        {
            clients.Add(await ConnectAsync(admin));
        }

        await unauthorized.Closed.WaitAsync(Hang.Limit);
        await (await ConnectAsync(admin)).Closed.WaitAsync(Hang.Limit);
        DataConnection osd = await ConnectAsync(EntityName.Osd(4));
        osd.Send(new PingFrame(new OsdId(4), new Epoch(1), 1));
        Assert.All(clients.Append(osd), static c => Assert.False(c.IsClosed));
    }

    [Fact]
    public virtual async Task Thousands_of_connections_work_concurrently_and_idle_ones_use_little_memory()
    {
        const int Count = 2000;
        // Handshakes are CPU-intensive, so running all of them concurrently would only make them wait for each other.
        const int BatchSize = 50;

        // The connections stand for those of many hosts, but all come from one.
        await using DataListener listener = Listen(
            _cluster.CreateOptions(Osd) with
            {
                PacesConnections = false,
            },
            new RecordingHandler(static (c, f, _) => c.Send(f))
        );
        DataConnector connector = new(_cluster.CreateOptions(EntityName.Client("admin")));
        long before = GC.GetTotalMemory(forceFullCollection: true);
        List<(DataConnection Connection, RecordingHandler Handler)> all = [];
        while (all.Count < Count)
        {
            all.AddRange(
                await Task.WhenAll(
                    Enumerable
                        .Range(0, BatchSize)
                        .Select(async _ =>
                        {
                            RecordingHandler handler = new();
                            return (
                                await connector.ConnectAsync(listener.Address, Osd, handler, CancellationToken.None),
                                handler
                            );
                        })
                )
            );
        }

        Assert.Equal(Count, listener.ConnectionCount);
        for (int i = 0; i < Count; i++)
        {
            all[i].Connection.Send(new MapNoticeFrame(new Epoch((uint)i)));
        }

        for (int i = 0; i < Count; i++)
        {
            (Frame frame, _) = await all[i].Handler.NextAsync();
            Assert.Equal((uint)i, Assert.IsType<MapNoticeFrame>(frame).Epoch.Value);
        }

        // Both ends are in this process. Each has a 16 KiB receive buffer and its connection state.
        Assert.InRange((GC.GetTotalMemory(forceFullCollection: true) - before) / Count, 0, 64 << 10);
        foreach ((DataConnection connection, _) in all)
        {
            connection.Close();
        }
    }

    [Fact]
    public async Task Connections_beyond_the_limit_are_rejected_and_existing_ones_keep_working()
    {
        await using DataListener listener = Listen(
            _cluster.CreateOptions(Osd) with
            {
                MaxConnections = 2,
            },
            new RecordingHandler(static (c, f, _) => c.Send(f))
        );
        DataConnector connector = new(_cluster.CreateOptions(EntityName.Client("admin")));
        RecordingHandler first = new();
        DataConnection one = await connector.ConnectAsync(listener.Address, Osd, first, CancellationToken.None);
        DataConnection two = await connector.ConnectAsync(
            listener.Address,
            Osd,
            new RecordingHandler(),
            CancellationToken.None
        );
        await Assert.ThrowsAnyAsync<IOException>(() =>
            connector.ConnectAsync(listener.Address, Osd, new RecordingHandler(), CancellationToken.None)
        );
        one.Send(new MapNoticeFrame(new Epoch(5)));
        await first.NextAsync();
        one.Close();
        two.Close();
    }

    [Fact]
    public async Task Reading_pauses_for_a_client_that_does_not_read_its_replies()
    {
        int handled = 0;
        TaskCompletionSource paused = new();
        byte[] answer = new byte[1 << 20];
        DataPlaneOptions options = _cluster.CreateOptions(Osd) with { MaxSendQueueBytes = 8 << 20 };
        await using DataListener listener = new(
            options,
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => new RecordingHandler(
                (c, _, _) =>
                {
                    Interlocked.Increment(ref handled);
                    c.Send(new PgMessageFrame(default, default, default, answer, []));
                    if (c.QueuedBytes > 8 << 20)
                    {
                        paused.TrySetResult();
                    }
                }
            ),
            _ => null,
            NullLogger.Instance
        );
        using ManualResetEventSlim resume = new();
        // This blocks the loop that all connections of this process share, so no other test may run in parallel.
        RecordingHandler stuck = new((_, _, _) => resume.Wait(Hang.Limit));
        DataConnection connection = await new DataConnector(
            _cluster.CreateOptions(EntityName.Client("admin"))
        ).ConnectAsync(listener.Address, Osd, stuck, CancellationToken.None);
        for (int i = 0; i < 200; i++)
        {
            connection.Send(new MapNoticeFrame(new Epoch((uint)i)));
        }

        await paused.Task.WaitAsync(Hang.Limit);
        int whenPaused = Volatile.Read(ref handled);
        Assert.InRange(whenPaused, 8, 60);
        resume.Set();
        for (int i = 0; i < 200; i++)
        {
            await stuck.NextAsync();
        }

        connection.Close();
    }

    [Fact]
    public async Task A_steady_stream_of_writes_allocates_no_payload_buffers()
    {
        const int Ops = 2000;
        const int Size = 64 << 10;
        await using DataListener listener = Listen(_cluster.CreateOptions(Osd), new AcknowledgingHandler());
        WriteLoadGenerator writeLoadGenerator = new(Size);
        DataConnection connection = await new DataConnector(
            _cluster.CreateOptions(EntityName.Client("admin"))
        ).ConnectAsync(listener.Address, Osd, writeLoadGenerator, CancellationToken.None);
        await writeLoadGenerator.RunAsync(connection, Ops);
        long before = GC.GetTotalAllocatedBytes(precise: true);
        await writeLoadGenerator.RunAsync(connection, Ops);
        long perOp = (GC.GetTotalAllocatedBytes(precise: true) - before) / Ops;
        connection.Close();
        // The total for both ends covers requests, replies and their frames, but no payloads.
        Assert.InRange(perOp, 0, 4096);
    }

    private static DataListener Listen(DataPlaneOptions options, IFrameHandler handler) =>
        new(options, new IPEndPoint(IPAddress.Loopback, 0), _ => handler, _ => null, NullLogger.Instance);

    private static async Task<int> ReceiveAsync(Socket socket, CancellationToken cancellationToken)
    {
        try
        {
            return await socket.ReceiveAsync(new byte[16], cancellationToken);
        }
        catch (SocketException)
        {
            return 0; // A reset also counts as a close.
        }
    }

    private sealed class AcknowledgingHandler : IFrameHandler
    {
        public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
        {
            connection.Send(
                new OsdOpReplyFrame(new OsdOpReply(((OsdOpFrame)frame).Op.Id, OpStatus.Ok, default, [StepResult.Done]))
            );
            payload.Dispose();
        }

        public void OnClosed(DataConnection connection, Exception? reason) { }
    }

    private sealed class WriteLoadGenerator(int size) : IFrameHandler
    {
        private const int InFlight = 16;
        private readonly ObjectId _object = new(1, "", "o");
        private readonly byte[] _data = new byte[size];
        private TaskCompletionSource _done = new();
        private int _toSend;
        private int _open;

        public Task RunAsync(DataConnection connection, int ops)
        {
            _done = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            _open = ops;
            _toSend = ops - InFlight;
            for (int i = 0; i < InFlight; i++)
            {
                Send(connection);
            }

            return _done.Task;
        }

        public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload)
        {
            payload.Dispose();
            if (_toSend-- > 0)
            {
                Send(connection);
            }

            if (--_open == 0)
            {
                _done.SetResult();
            }
        }

        public void OnClosed(DataConnection connection, Exception? reason) =>
            _done.TrySetException(reason ?? new IOException("closed"));

        private void Send(DataConnection connection) =>
            connection.Send(
                new OsdOpFrame(
                    new OsdOp(new RequestId(1, 2), new PgId(1, 0), _object, new Epoch(1), [new WriteFullOp(_data)])
                )
            );
    }
}
