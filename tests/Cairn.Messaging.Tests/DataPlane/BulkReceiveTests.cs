using System.Net;
using System.Net.Sockets;
using Cairn.Messaging.DataPlane.Loops;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>
/// A bulk receive is not woken for each fragment of a payload, and the next normal receive is woken for a single byte.
/// </summary>
public sealed class BulkReceiveTests : IDisposable
{
    private static readonly TimeSpan Limit = Hang.Limit;
    private readonly Socket _sender = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp)
    {
        NoDelay = true,
    };
    private readonly LoopChannel _channel;

    public BulkReceiveTests()
    {
        using Socket listener = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        listener.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        listener.Listen();
        _sender.Connect(listener.LocalEndPoint!);
        Socket accepted = listener.Accept();
        accepted.Blocking = false;
        _channel = new LoopChannel(accepted, new EventLoop("test-bulk"));
        _channel.MarkEstablished();
    }

    public void Dispose()
    {
        _channel.Dispose();
        _sender.Dispose();
    }

    [Fact]
    public async Task Payloads_in_fragments_of_any_size_and_single_bytes_between_them_all_arrive()
    {
        var random = new Random(1);
        for (int round = 0; round < 100; round++)
        {
            byte[] payload = new byte[random.Next(1, 2 << 20)];
            random.NextBytes(payload);
            byte[] received = new byte[payload.Length];
            Task<int> receiving = FillAsync(received);
            int pieceMax = 1 << random.Next(8, 21);
            for (int at = 0; at < payload.Length; )
            {
                int length = Math.Min(payload.Length - at, random.Next(1, pieceMax + 1));
                at += await _sender.SendAsync(payload.AsMemory(at, length), TestContext.Current.CancellationToken);
            }

            Assert.Equal(payload.Length, await receiving.WaitAsync(Limit, TestContext.Current.CancellationToken));
            Assert.True(payload.AsSpan().SequenceEqual(received));

            Task<int> one = _channel.ReceiveAsync(new byte[16], CancellationToken.None).AsTask();
            await _sender.SendAsync(new byte[1], TestContext.Current.CancellationToken);
            Assert.Equal(1, await one.WaitAsync(Limit, TestContext.Current.CancellationToken));
        }
    }

    [Fact]
    public async Task End_of_stream_in_the_middle_of_a_payload_wakes_the_receiver()
    {
        Task<int> receiving = FillAsync(new byte[1 << 20]);
        await _sender.SendAsync(new byte[1000], TestContext.Current.CancellationToken);
        _sender.Shutdown(SocketShutdown.Send);
        Assert.Equal(1000, await receiving.WaitAsync(Limit, TestContext.Current.CancellationToken));
    }

    /// <summary>
    /// There are more parts than one system call accepts. The remainder must not wait for a writability event that
    /// never comes.
    /// </summary>
    [Fact]
    public async Task Any_number_of_parts_can_be_sent()
    {
        List<ArraySegment<byte>> parts =
        [
            .. Enumerable.Range(0, 1000).Select(static i => new ArraySegment<byte>([(byte)i])),
        ];
        await _channel
            .SendAsync(parts, CancellationToken.None)
            .AsTask()
            .WaitAsync(Limit, TestContext.Current.CancellationToken);
        byte[] received = new byte[1000];
        for (int have = 0; have < received.Length; )
        {
            have += await _sender.ReceiveAsync(received.AsMemory(have), TestContext.Current.CancellationToken);
        }

        Assert.Equal(parts.Select(static p => p[0]), received);
    }

    private async Task<int> FillAsync(Memory<byte> buffer)
    {
        int have = 0;
        while (have < buffer.Length)
        {
            int received = await _channel.ReceiveBulkAsync(buffer[have..], CancellationToken.None);
            if (received == 0)
            {
                break;
            }

            have += received;
        }

        return have;
    }
}
