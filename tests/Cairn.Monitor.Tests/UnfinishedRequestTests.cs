using System.IO.Pipelines;
using System.Net;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Hosting.Certificates;
using Cairn.Monitor.Raft;
using Cairn.Security;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Monitor.Tests;

/// <summary>Tests a peer that falls silent on a Raft connection that it has opened.</summary>
public sealed class UnfinishedRequestTests : IDisposable
{
    private static readonly TimeSpan MaxSilence = RaftSettings.DefaultRequestTimeout;

    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-unfinished-");
    private readonly IPEndPoint _address = new(IPAddress.Parse(LoopbackAddress.Reserve()), TestQuorum.PortOf("a"));
    private readonly FakeTimeProvider _time = new();
    private readonly EntityIdentity _identity;
    private readonly RaftTransport _transport;

    public UnfinishedRequestTests()
    {
        EntityName entity = EntityName.Monitor("a");
        using ClusterCa ca = ClusterCa.Create(_directory.FullName, Guid.NewGuid(), TimeProvider.System);
        ca.Issue(_directory.FullName, entity, TimeProvider.System);
        _identity = EntityIdentity.Load(_directory.FullName, entity);

        RaftTls tls = new(_identity, static _ => true);
        HandshakeLog log = new("Raft", _time, NullLogger.Instance);
        _transport = new RaftTransport(tls, log, unclaimedLifetime: TimeSpan.Zero, _time);
    }

    public void Dispose()
    {
        _identity.Dispose();
        _directory.Delete(recursive: true);
    }

    [Fact]
    public async Task Silence_in_the_middle_of_a_request_breaks_the_connection()
    {
        await using IConnectionListener listener = await _transport.BindAsync(_address);
        await using ConnectionContext leader = await _transport.ConnectAsync(_address);
        await using ConnectionContext follower = (await listener.AcceptAsync())!;
        await TransferAsync(leader, follower, silence: TimeSpan.Zero);

        Task rest = ReceiveAsync(follower);
        _time.Advance(MaxSilence);

        await Assert.ThrowsAsync<ConnectionResetException>(() => rest.WaitAsync(Hang.Limit));
    }

    [Fact]
    public async Task An_idle_connection_a_slow_request_and_a_slow_reply_are_tolerated()
    {
        TimeSpan longSilence = 2 * MaxSilence;
        await using IConnectionListener listener = await _transport.BindAsync(_address);
        await using ConnectionContext leader = await _transport.ConnectAsync(_address);
        await using ConnectionContext follower = (await listener.AcceptAsync())!;

        for (int request = 0; request < 2; request++)
        {
            await TransferAsync(leader, follower, longSilence);
            for (int part = 0; part < 3; part++)
            {
                await TransferAsync(leader, follower, MaxSilence / 2);
            }

            await TransferAsync(follower, leader, longSilence);
        }
    }

    /// <summary>Sends one byte, after the receiver has waited for some time.</summary>
    private async Task TransferAsync(ConnectionContext sender, ConnectionContext receiver, TimeSpan silence)
    {
        Task receiving = ReceiveAsync(receiver);
        _time.Advance(silence);
        await sender.Transport.Output.WriteAsync(new byte[1]);
        await receiving.WaitAsync(Hang.Limit);
    }

    private static async Task ReceiveAsync(ConnectionContext connection)
    {
        ReadResult result = await connection.Transport.Input.ReadAsync();
        Assert.Equal(1, result.Buffer.Length);
        connection.Transport.Input.AdvanceTo(result.Buffer.End);
    }
}
