using System.Collections.Concurrent;
using System.Net;
using Cairn.Common;
using Cairn.Hosting.Listening;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>The limits on what other OSDs can make an OSD hold in memory.</summary>
public sealed class OsdPeerLimitTests : IDisposable
{
    private const int BudgetBytes = 64 << 10;

    private static readonly EntityName Receiver = EntityName.Osd(3);

    private readonly TestCluster _cluster = new();
    private readonly ReceiveBudget _budget = new(BudgetBytes, 100, TimeProvider.System)
    {
        ChargesAnnouncedBytes = true,
    };

    private readonly DataConnector _sender;

    public OsdPeerLimitTests() => _sender = new DataConnector(_cluster.CreateOptions(EntityName.Osd(1)));

    public void Dispose() => _cluster.Dispose();

    [Fact]
    public async Task Heartbeats_arrive_while_PG_messages_wait_for_memory()
    {
        ConcurrentQueue<PooledBuffer> held = [];
        RecordingHandler server = new((_, _, payload) => held.Enqueue(payload.Retain()));
        await using DataListener listener = Listen(() => server);
        DataConnection messages = await ConnectAsync(listener);
        DataConnection heartbeats = await ConnectAsync(listener);
        messages.Send(new PgMessageFrame(default, default, default, new byte[BudgetBytes], []));
        Assert.IsType<PgMessageFrame>((await server.NextAsync()).Frame);

        messages.Send(new PgMessageFrame(default, default, default, new byte[BudgetBytes], []));
        Task<(Frame Frame, byte[] Payload)> next = server.NextAsync();
        while (!_budget.HasWaiters)
        {
            Assert.False(next.IsCompleted); // The task also completes when it times out.
            await Task.Yield();
        }

        heartbeats.Send(new PingFrame(new OsdId(1), Epoch.None, stamp: 0));
        Assert.IsType<PingFrame>((await next).Frame);

        held.First().Dispose();
        Assert.IsType<PgMessageFrame>((await server.NextAsync()).Frame);
        messages.Close();
        heartbeats.Close();
    }

    [Fact]
    public void Many_OSDs_cannot_each_begin_a_large_message_at_once()
    {
        int admitted = 0;
        for (int sender = 0; sender < 10; sender++)
        {
            if (_budget.CreateClientBudget().TryAcquire(BudgetBytes, pendingBytes: BudgetBytes))
            {
                admitted++;
            }
        }

        // Each is charged two thirds of the budget, so the third is the first to find it full.
        Assert.Equal(2, admitted);
    }

    [Fact]
    public async Task An_OSD_with_too_many_connections_loses_one_that_is_idle()
    {
        RecordingHandler server = new();
        await using DataListener listener = Listen(() => server);
        List<DataConnection> connections = [];
        for (int i = 0; i < 32; i++)
        {
            connections.Add(await ConnectAsync(listener));
        }

        DataConnection oldest = connections[0];
        oldest.Send(new PingFrame(new OsdId(1), Epoch.None, stamp: 0));
        await server.NextAsync();
        connections.Add(await ConnectAsync(listener));

        await Task.WhenAny(connections.Select(static connection => connection.Closed)).WaitAsync(Hang.Limit);
        Assert.Single(connections, static connection => connection.IsClosed);
        Assert.False(oldest.IsClosed);
        foreach (DataConnection connection in connections)
        {
            connection.Close();
        }
    }

    private DataListener Listen(Func<IFrameHandler> createHandler) =>
        new(
            _cluster.CreateOptions(Receiver),
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => createHandler(),
            _ => _budget,
            NullLogger.Instance
        );

    private Task<DataConnection> ConnectAsync(DataListener listener) =>
        _sender.ConnectAsync(listener.Address, Receiver, new RecordingHandler(), CancellationToken.None);
}
